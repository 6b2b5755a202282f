//! Tests of backups to a volume and to an S3 bucket, of backup schedules and their retention, and of
//! new clusters that restore a backup.

mod lost_cluster;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use mainstay_harness::stage::{Case, Stage};
use mainstay_operator_api::quantity;
use mainstay_pki::Authority;
use serde_json::{Value, json};

use super::cluster::{Cluster, condition, is_ready};
use super::content::{self, Content};
use super::install::Metrics;
use super::{s3, times};
use crate::kubectl::wait_output;
use crate::objects::custom_resource;
use crate::provisioner;

/// The claim of the volume for backups.
pub const CLAIM: &str = "backups";
const MANUAL_BACKUP: &str = "by-hand";
const BUCKET_BACKUP: &str = "to-bucket";
const SCHEDULE: &str = "often";
/// The volume in [`restore_on_small_volume`] is larger than the backup by this number of bytes. The server
/// needs more space than that to restore the backup.
const EXTRA_BYTES: u64 = 64 << 10;
/// How many backups the schedule keeps.
const KEEP: usize = 2;
/// The schedule starts a backup every minute. This is the time limit for three backups.
const SCHEDULE_LIMIT: Duration = Duration::from_secs(420);

struct BackupTest {
    /// The cluster to back up. Nothing may write to it after `content` was read.
    cluster: Cluster,
    content: Content,
    /// The node's folder with the directories of persistent volumes.
    volumes: PathBuf,
}

/// Adds all test cases. The last one deletes everything that they create.
pub fn add_cases(cluster: &Stage<Cluster>, volumes: PathBuf) {
    let test = cluster.step("create a backup schedule", |cluster| {
        content::fill(cluster)?;
        let content = Content::read(cluster)?;
        cluster.kubectl.apply(&[s3::claim(CLAIM), schedule()])?;
        Ok(BackupTest {
            cluster: cluster.clone(),
            content,
            volumes,
        })
    });
    test.cases(CASES);
    test.step("delete all backups", |test| {
        let kubectl = &test.cluster.kubectl;
        kubectl.run("delete mbs,mbk --all --timeout=120s")?;
        kubectl.run(&format!("delete pvc {CLAIM} --timeout=60s"))?;
        s3::stop(kubectl)
    });
}

/// The short form of [`add_cases`]: one backup to a volume, and a cluster that restores it.
pub fn restore_once(cluster: &Cluster, volumes: PathBuf) -> Result<()> {
    content::fill(cluster)?;
    cluster.kubectl.apply(&[s3::claim(CLAIM)])?;
    restore_from_volume(&BackupTest {
        cluster: cluster.clone(),
        content: Content::read(cluster)?,
        volumes,
    })?;
    cluster.kubectl.run("delete mbk --all --timeout=120s")?;
    cluster
        .kubectl
        .run(&format!("delete pvc {CLAIM} --timeout=60s"))
}

const CASES: &[(&str, Case<BackupTest>)] = &[
    ("a cluster waits for its backup", restore_from_volume),
    ("a volume grows for a restore", restore_on_small_volume),
    ("a missing file is reported", check_missing_snapshot),
    ("a backup in a bucket is restored", restore_from_bucket),
    ("deletion removes or retains files", delete_backups),
    ("a schedule deletes old backups", check_retention),
    ("a metric shows the last backup", check_metric),
    (
        "a cluster starts empty beside its backups only with consent, and leaves them alone",
        lost_cluster::create_again_empty,
    ),
    (
        "a schedule that comes late shows the backups of a former cluster",
        lost_cluster::apply_schedule_late,
    ),
    (
        "a backup that is applied again keeps its file",
        lost_cluster::apply_backup_again,
    ),
    (
        "a recovery refuses a survivor that is older than a backup",
        lost_cluster::recover_from_older_survivor,
    ),
];

/// The `destination` of a backup to a folder of the volume.
pub fn on_volume(folder: &str) -> Value {
    json!({"volume": {"claimName": CLAIM, "path": folder}})
}

fn schedule() -> Value {
    let spec = json!({
        "cluster": "db", "schedule": "* * * * *", "keep": KEEP,
        "destination": on_volume(SCHEDULE),
        "restoreDrill": {"schedule": "* * * * *"},
    });
    custom_resource("MainstayBackupSchedule", SCHEDULE, &spec)
}

/// The `bootstrap` of a cluster that restores [`MANUAL_BACKUP`].
fn from_manual_backup() -> Value {
    json!({"restoreFrom": {"backup": MANUAL_BACKUP}})
}

/// The `bootstrap` of a cluster that restores a file without a MainstayBackup.
fn from_file(destination: Value, path: &Value) -> Value {
    json!({"restoreFrom": {"from": {"at": destination, "path": path}}})
}

/// Creates a backup, waits until it is complete and returns its status.
pub fn back_up(
    cluster: &Cluster,
    name: &str,
    destination: Value,
    when_deleted: &str,
) -> Result<Value> {
    let kubectl = &cluster.kubectl;
    let spec = json!({
        "cluster": cluster.name, "destination": destination, "whenDeleted": when_deleted,
    });
    kubectl.apply(&[custom_resource("MainstayBackup", name, &spec)])?;
    let describe = || {
        let pods = "describe pods,jobs -l app.kubernetes.io/name=mainstay-backup";
        kubectl.output(pods).unwrap_or_default()
    };
    let backup = format!("mbk {name}");
    let backup = kubectl.wait_json("the backup has ended", &backup, |backup| {
        let phase = backup["status"]["phase"].as_str();
        matches!(phase, Some("Complete" | "Failed"))
    });
    let status = backup.with_context(describe)?["status"].clone();
    ensure!(status["phase"] == "Complete", "{status:#}\n{}", describe());
    Ok(status)
}

/// Returns an error if the backup's status does not match the content of the cluster.
fn check_status(status: &Value, content: &Content) -> Result<()> {
    // The row that has raised the revision counts as a key.
    let is_raised = content.revision > 1_000_000_000;
    let expected = (
        content.keys.len() + usize::from(is_raised),
        content.revision,
    );
    ensure!(
        status["keys"] == expected.0 && status["revision"] == expected.1,
        "expected the key count and the revision {expected:?} in the status: {status:#}"
    );
    Ok(())
}

/// A new cluster refers to a backup that does not exist yet. The cluster is formed when the backup
/// is complete.
fn restore_from_volume(test: &BackupTest) -> Result<()> {
    let cluster = Cluster::new(&test.cluster.kubectl, "from-volume");
    cluster.apply(3, &json!({"bootstrap": from_manual_backup()}))?;
    let message = format!("MainstayBackup {MANUAL_BACKUP} does not exist");
    wait_not_ready(&cluster, "BackupMissing", &message)?;
    expect_not_formed(&cluster)?;
    let since = Instant::now();
    let destination = on_volume(MANUAL_BACKUP);
    let status = back_up(&test.cluster, MANUAL_BACKUP, destination, "Retain")?;
    times::record("complete a backup to a volume", since.elapsed());
    check_status(&status, &test.content)?;
    let took = cluster.wait_ready(3)?;
    times::record("restore from a volume, until 3/3 are ready", took);
    test.content.compare(&Content::read(&cluster)?)?;
    content::expect_compacted(&cluster, test.content.revision)?;
    content::put(&cluster, "new key", "after the restore")?;
    // New pods must not need the backup any more.
    let path = "{.spec.template.spec}";
    let template = cluster.field("statefulset", cluster.name, path)?;
    ensure!(
        !template.contains("initContainers") && !template.contains(CLAIM),
        "the pod template still refers to the backup: {template}"
    );
    for ordinal in 0..3 {
        let pod = cluster.field("pod", &cluster.pod(ordinal), "{.spec}")?;
        ensure!(!pod.contains(CLAIM), "a pod mounts the backup: {pod}");
    }
    let first_member_files = files(test, &format!("data-{}", cluster.pod(0)), "")?;
    ensure!(
        first_member_files == ["data"],
        "the volume of the first member contains other files: {first_member_files:?}"
    );
    ensure!(
        Content::read(&test.cluster)? == test.content,
        "the content of the original cluster has changed"
    );
    cluster.delete()
}

/// The volume has space for the file of the backup, but not for the restored data.
fn restore_on_small_volume(test: &BackupTest) -> Result<()> {
    let kubectl = &test.cluster.kubectl;
    let backup = kubectl.json(&format!("mbk {MANUAL_BACKUP}"))?;
    let bytes = backup["status"]["bytes"].as_u64();
    let bytes = bytes.context("the status has no size")?;
    let cluster = Cluster::new(kubectl, "from-small");
    let storage = json!({
        "storageClassName": provisioner::SIZED_CLASS,
        "size": (bytes + EXTRA_BYTES).to_string(),
        "maxSize": "512Mi",
    });
    let spec = json!({"storage": storage, "bootstrap": from_manual_backup()});
    let took = cluster.apply_and_wait(1, &spec)?;
    times::record("restore on a volume that grows", took);
    test.content.compare(&Content::read(&cluster)?)?;
    let claim = format!("data-{}", cluster.pod(0));
    let size = cluster.field("pvc", &claim, "{.status.capacity.storage}")?;
    let bytes = quantity::bytes(&size);
    ensure!(bytes == Some(512 << 20), "expected 512Mi, found {size}");
    cluster.delete()
}

/// Waits until the cluster is not ready and at least one condition has this reason and has `expected`
/// in its message.
fn wait_not_ready(cluster: &Cluster, reason: &str, expected: &str) -> Result<()> {
    let what = format!("a condition has the reason {reason}");
    let result = cluster.wait_until(&what, |object| {
        let conditions = object["status"]["conditions"].as_array();
        conditions.into_iter().flatten().any(|condition| {
            let message = condition["message"].as_str().unwrap_or_default();
            condition["reason"] == *reason && message.contains(expected)
        }) && condition(object, "Ready")["status"] == "False"
    });
    result.map(drop)
}

/// Returns an error if the cluster has pods, claims or a StatefulSet.
fn expect_not_formed(cluster: &Cluster) -> Result<()> {
    let objects = cluster.all("pods,persistentvolumeclaims,statefulsets");
    let names = cluster.kubectl.output(&format!("get {objects} -o=name"))?;
    ensure!(
        names.trim().is_empty(),
        "the cluster was formed without its backup: {names}"
    );
    Ok(())
}

/// The volume exists, but the snapshot file does not.
fn check_missing_snapshot(test: &BackupTest) -> Result<()> {
    let cluster = Cluster::new(&test.cluster.kubectl, "from-nowhere");
    let source = from_file(on_volume(MANUAL_BACKUP), &json!("nowhere.db"));
    cluster.apply(1, &json!({"bootstrap": source}))?;
    wait_not_ready(&cluster, "RestoreFailed", "nowhere.db")?;
    cluster.delete()
}

fn restore_from_bucket(test: &BackupTest) -> Result<()> {
    let kubectl = &test.cluster.kubectl;
    let authority = Authority::new("CA of the S3 server")?;
    s3::start(kubectl, &authority)?;
    kubectl.apply(&[s3::secret(&authority)])?;
    // Large backups are verified on a temporary volume. If `scratchStorageClassName` is set, small backups
    // like this one also use such a volume.
    let set_scratch_class = |class: Value| {
        let storage = json!({"scratchStorageClassName": class});
        test.cluster.patch(&json!({"storage": storage}))
    };
    set_scratch_class(json!(provisioner::CLASS))?;
    let since = Instant::now();
    let status = back_up(&test.cluster, BUCKET_BACKUP, s3::destination(), "Delete")?;
    times::record("complete a backup to a bucket", since.elapsed());
    set_scratch_class(Value::Null)?;
    let claims = kubectl.output("get pvc -o=name")?;
    ensure!(
        claims.lines().any(|claim| claim.ends_with("-scratch")),
        "the backup has no temporary volume: {claims}"
    );
    check_status(&status, &test.content)?;
    // The new cluster refers to the file instead of the MainstayBackup. At first the credentials for
    // the bucket are missing.
    kubectl.run(&format!("delete secret {}", s3::SECRET))?;
    let cluster = Cluster::new(kubectl, "from-bucket");
    let source = from_file(s3::destination(), &status["path"]);
    cluster.apply(1, &json!({"bootstrap": source}))?;
    wait_not_ready(&cluster, "BackupMissing", s3::SECRET)?;
    expect_not_formed(&cluster)?;
    kubectl.apply(&[s3::secret(&authority)])?;
    let took = cluster.wait_ready(1)?;
    times::record("restore from a bucket, until 1/1 are ready", took);
    test.content.compare(&Content::read(&cluster)?)?;
    cluster.delete()
}

/// The names of the files in a folder of a claim's volume, sorted.
fn files(test: &BackupTest, claim: &str, folder: &str) -> Result<Vec<String>> {
    let volume = test.cluster.field("pvc", claim, "{.spec.volumeName}")?;
    let folder = test.volumes.join(volume).join(folder);
    let entries = match std::fs::read_dir(&folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error).context(folder.display().to_string()),
    };
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names: Vec<String> = names.collect::<Result<_>>()?;
    names.sort();
    Ok(names)
}

/// The file of a deleted backup remains if `whenDeleted` is `Retain`. With `Delete`, the file is deleted too.
fn delete_backups(test: &BackupTest) -> Result<()> {
    let read_files = || {
        let in_bucket = files(test, s3::CLAIM, s3::PREFIX)?;
        anyhow::Ok((files(test, CLAIM, MANUAL_BACKUP)?, in_bucket))
    };
    let (retained_files, _) = read_files()?;
    ensure!(
        retained_files.len() == 1,
        "expected one file on the volume: {retained_files:?}"
    );
    let destination = on_volume(MANUAL_BACKUP);
    back_up(&test.cluster, "temporary", destination, "Delete")?;
    let found = read_files()?;
    let counts = (found.0.len(), found.1.len());
    ensure!(
        counts == (2, 1),
        "expected two files on the volume and one in the bucket: {found:?}"
    );
    let backups = format!("temporary {MANUAL_BACKUP} {BUCKET_BACKUP}");
    let delete = format!("delete mbk {backups} --timeout=120s");
    test.cluster.kubectl.run(&delete)?;
    let remaining_files = read_files()?;
    ensure!(
        remaining_files == (retained_files, Vec::new()),
        "expected only the retained file on the volume, and an empty bucket: {remaining_files:?}"
    );
    Ok(())
}

/// When the schedule has created a third backup, the operator deletes the oldest one and its file.
fn check_retention(test: &BackupTest) -> Result<()> {
    let kubectl = &test.cluster.kubectl;
    let backups = format!("mbk -l mainstay.dev/schedule={SCHEDULE}");
    let read_names = || kubectl.field(&backups, "{.items[*].metadata.name}");
    let names = read_names()?;
    let first = names.split_whitespace().next();
    let first = first.context("the schedule has not created a backup yet")?;
    let is_first_deleted = |names: &str| {
        let names: Vec<&str> = names.split_whitespace().collect();
        names.len() >= KEEP && !names.contains(&first)
    };
    let what = "the first backup is deleted";
    wait_output(what, SCHEDULE_LIMIT, read_names, is_first_deleted)?;
    let schedule = format!("mbs {SCHEDULE}");
    kubectl.patch(&schedule, &json!({"spec": {"suspend": true}}))?;
    let what = "the schedule is suspended and ready";
    test.cluster.wait_resource(&schedule, what, |object| {
        let status = &object["status"];
        status["nextAt"].is_null()
            && status["backups"].as_array().map_or(0, Vec::len) == KEEP
            && is_ready(object)
            && condition(object, "Restorable")["status"] == "True"
    })?;
    let items = |list: &Value| list["items"].as_array().cloned().unwrap_or_default();
    let list = kubectl.wait_json("old backups are deleted", &backups, |list| {
        let backups = items(list);
        let is_complete = |backup: &Value| backup["status"]["phase"] == "Complete";
        backups.len() == KEEP && backups.iter().all(is_complete)
    })?;
    let mut expected: Vec<String> = Vec::new();
    for backup in items(&list) {
        let path = backup["status"]["path"].as_str();
        let path = path.with_context(|| format!("the backup has no path: {backup:#}"))?;
        expected.push(path.to_owned());
    }
    expected.sort();
    let found = files(test, CLAIM, SCHEDULE)?;
    ensure!(found == expected, "found {found:?}, not {expected:?}");
    Ok(())
}

/// A metric has the time of the schedule's last verified backup. The alert for old backups needs this metric.
fn check_metric(test: &BackupTest) -> Result<()> {
    let metrics = Metrics::read(&Metrics::url(&test.cluster.kubectl)?)?;
    let labels = format!(
        "namespace=\"{}\",name=\"{SCHEDULE}\"",
        test.cluster.namespace
    );
    let series = format!("mainstay_operator_backup_last_success_timestamp_seconds{{{labels}}}");
    let age = jiff::Timestamp::now().as_second() as f64 - metrics.value(&series)?;
    let is_recent = (0.0..SCHEDULE_LIMIT.as_secs_f64()).contains(&age);
    ensure!(is_recent, "the last backup is {age} s old");
    Ok(())
}
