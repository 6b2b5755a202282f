//! `kubectl mainstay restore`: finds the backup and the spec of the restored cluster, and creates the cluster.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use kube::api::{Api, ListParams};
use mainstay_operator_act::labels;
use mainstay_operator_api::annotation::{IGNORE_BACKUPS, ignore_backups_at_start};
use mainstay_operator_api::backup::BackupPhase;
use mainstay_operator_api::bootstrap::{BootstrapSpec, RestoreSource};
use mainstay_operator_api::quantity::{self, Bytes};
use mainstay_operator_api::storage::{BackupSize, StorageSpec};
use mainstay_operator_api::{MainstayBackup, MainstayCluster, MainstayClusterSpec};
use serde::Deserialize;
use serde_json::{Value, json};

use super::archive::{self, ArchiveTarget};
use super::{authority, create, outcome, replace, separate};
use crate::{Target, request};

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("spec").args(["like", "filename", "default_spec"]))]
pub struct Restore {
    /// Name of the restored cluster. It can be the name of the cluster that was backed up.
    cluster: String,
    /// The MainstayBackup to restore.
    #[arg(long, required_unless_present = "archive")]
    backup: Option<String>,
    /// The MainstayBackupSchedule whose continuous backup is restored.
    #[arg(long, value_name = "SCHEDULE", conflicts_with = "backup")]
    archive: Option<String>,
    #[command(flatten)]
    state: ArchiveTarget,
    /// Existing cluster whose spec is copied. Default: the cluster from which the backup was taken.
    #[arg(long)]
    like: Option<String>,
    /// Manifest with the MainstayCluster whose spec is used, or `-` for the standard input.
    #[arg(long, short)]
    filename: Option<PathBuf>,
    /// Manifest with the Secret `<cluster>-ca` of the lost cluster, or `-` for the standard input. With it, the certificates of
    /// its clients keep working.
    #[arg(long, value_name = "FILE", conflicts_with = "dry_run")]
    ca: Option<PathBuf>,
    /// Use the default spec, with the default quota and without authentication.
    #[arg(long)]
    default_spec: bool,
    /// Replace all data of the cluster with this name, or of its volumes if the cluster was deleted. A cluster that exists keeps
    /// its spec.
    #[arg(long)]
    replace_data: bool,
    /// Do not ask for confirmation.
    #[arg(long, short, requires = "replace_data", conflicts_with = "dry_run")]
    yes: bool,
    /// Prints the resource instead of creating it.
    #[arg(long, conflicts_with = "replace_data")]
    dry_run: bool,
}

/// What the command knows about the data to restore.
pub(super) struct Source {
    pub restore_from: RestoreSource,
    /// For messages, such as `the backup nightly`.
    pub description: String,
    /// The cluster from which the data comes.
    pub cluster: String,
    /// `None` until the backup is complete.
    pub size: Option<BackupSize>,
}

async fn source(target: &Target, arguments: &Restore) -> Result<Source> {
    let Some(name) = &arguments.backup else {
        let schedule = arguments.archive.as_deref().unwrap_or_default();
        return archive::source(target, schedule, &arguments.state).await;
    };
    let backup: MainstayBackup = target.get(name).await?;
    let status = backup.status.unwrap_or_default();
    match status.phase {
        Some(BackupPhase::Complete) => {}
        // For a failed backup, `outcome` returns an error with the reason.
        Some(BackupPhase::Failed) => _ = outcome(name, &status)?,
        _ if arguments.replace_data => bail!("the backup {name} is not complete yet"),
        _ => eprintln!(
            "The backup is not complete yet: the cluster waits for it. If the volumes are too small for the backup, the \
             status of the cluster says so."
        ),
    }
    Ok(Source {
        restore_from: RestoreSource {
            backup: Some(name.clone()),
            ..RestoreSource::default()
        },
        description: format!("the backup {name}"),
        cluster: backup.spec.cluster,
        size: status.size(),
    })
}

pub async fn restore(target: &Target, arguments: &Restore) -> Result<()> {
    let (name, source) = (&arguments.cluster, source(target, arguments).await?);
    let existing = target
        .clusters()
        .get_opt(name)
        .await?
        .filter(|_| !arguments.dry_run);
    let has_data = existing.is_some() || !arguments.dry_run && has_volumes(target, name).await?;
    if has_data && !arguments.replace_data {
        bail!(
            "the cluster {name} or its volumes exist: choose another name, or add --replace-data to replace all their data by {}",
            source.description
        );
    }
    let new_cluster = match existing {
        Some(_) => None,
        None => Some(new_cluster(target, arguments, &source).await?),
    };
    let ca = match (&arguments.ca, &new_cluster) {
        (Some(path), Some(cluster)) => Some(authority::read(path, cluster)?),
        (Some(_), None) => bail!(
            "the cluster {name} exists and keeps its CA: delete the cluster first, or leave --ca out"
        ),
        (None, _) => None,
    };
    if has_data && !arguments.yes {
        replace::confirm(name, &source)?;
    }
    if let Some(secret) = &ca {
        authority::create(target, secret).await?;
    }
    if let Some(cluster) = new_cluster
        && !create(target, &cluster, arguments.dry_run).await?
    {
        return Ok(());
    }
    if let Some(secret) = &ca {
        authority::hand_over(target, secret, name).await?;
    }
    match has_data {
        true => replace::request(target, name, &source).await?,
        false => confirm_choice(target, name).await?,
    }
    println!(
        "To wait for the cluster: kubectl -n {} wait mainstaycluster/{name} --for=condition=Ready --timeout=15m",
        target.namespace
    );
    Ok(())
}

/// A person has just chosen this backup, so it is restored although the cluster may have newer ones.
async fn confirm_choice(target: &Target, name: &str) -> Result<()> {
    const FIRST_GENERATION: i64 = 1;
    let uid = target.cluster(name).await?.uid().unwrap_or_default();
    let annotations = json!({IGNORE_BACKUPS: ignore_backups_at_start(&uid, FIRST_GENERATION)});
    request::patch(
        target,
        name,
        json!({"metadata": {"annotations": annotations}}),
    )
    .await
}

/// False if the user may not list claims. The operator then reports the volumes, and leaves them alone.
async fn has_volumes(target: &Target, cluster: &str) -> Result<bool> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(target.client.clone(), &target.namespace);
    let params = ListParams::default().labels(&labels::selector(cluster));
    match api.list_metadata(&params).await {
        Ok(claims) => Ok(claims
            .iter()
            .any(|claim| claim.metadata.deletion_timestamp.is_none())),
        Err(kube::Error::Api(status)) if status.code == 403 => Ok(false),
        Err(error) => Err(error).context("cannot list the volumes"),
    }
}

async fn new_cluster(
    target: &Target,
    arguments: &Restore,
    source: &Source,
) -> Result<MainstayCluster> {
    let name = &arguments.cluster;
    let original = match (&arguments.filename, &arguments.like) {
        (Some(path), _) => read_manifest(path, &[name, &source.cluster])?,
        (None, Some(like)) => target.cluster(like).await?,
        _ if arguments.default_spec => MainstayCluster::new(name, MainstayClusterSpec::default()),
        _ => target.clusters().get_opt(&source.cluster).await?.with_context(|| {
            format!(
                "the cluster {} no longer exists, so its spec and quota are unknown: give its manifest with --filename, \
                 copy another cluster with --like, or use --default-spec",
                source.cluster
            )
        })?,
    };
    let (original_name, mut spec) = (original.name_any(), original.spec);
    let mut cluster = MainstayCluster::new(name, MainstayClusterSpec::default());
    let mut notes = Vec::new();
    if original_name != *name {
        if !arguments.dry_run {
            separate::check_certificates(spec.tls.source)?;
        }
        // Both clusters can run at the same time, so the new one must not use the DNS names of the original.
        notes = separate::separate(&mut spec, &original_name, name);
    } else if arguments.filename.is_some() {
        cluster.metadata.labels = original.metadata.labels;
    }
    cluster.spec = restored_spec(spec, source.restore_from.clone());
    notes.extend(
        source
            .size
            .and_then(|size| enlarge_volumes(&mut cluster.spec.storage, size)),
    );
    for note in notes {
        // With `--dry-run`, the standard output contains only the resource.
        eprintln!("{note}");
    }
    Ok(cluster)
}

fn read_manifest(path: &Path, names: &[&str]) -> Result<MainstayCluster> {
    let text = super::read_text(path, "--filename");
    let cluster = text.and_then(|text| find_cluster(&text, names));
    cluster.with_context(|| format!("cannot use {}", path.display()))
}

/// The MainstayCluster in these YAML documents. If there are several, the one with the first of `names` that occurs.
pub(super) fn find_cluster(text: &str, names: &[&str]) -> Result<MainstayCluster> {
    let mut clusters = Vec::new();
    for document in serde_yaml::Deserializer::from_str(text) {
        let object = Value::deserialize(document)?;
        if object["kind"] == "MainstayCluster" {
            clusters.push(object);
        }
    }
    let with_name = |name: &&str| {
        clusters
            .iter()
            .find(|cluster| cluster["metadata"]["name"] == *name)
    };
    let found = names
        .iter()
        .find_map(with_name)
        .or(clusters.first().filter(|_| clusters.len() == 1));
    let found = found.with_context(|| {
        format!(
            "it has no MainstayCluster with the name {}",
            names.join(" or ")
        )
    })?;
    let cluster: MainstayCluster = serde_json::from_value(found.clone())?;
    if let Some(field) = unknown_field(&found["spec"], &serde_json::to_value(&cluster.spec)?) {
        bail!("the field spec{field} is unknown");
    }
    Ok(cluster)
}

/// The path of a field of `given` that was dropped when it was parsed. A typing error must not lead to a default value.
fn unknown_field(given: &Value, parsed: &Value) -> Option<String> {
    given.as_object()?.iter().find_map(|(key, value)| {
        let is_empty = value.is_null()
            || value.as_array().is_some_and(Vec::is_empty)
            || value.as_object().is_some_and(|map| map.is_empty());
        match parsed.get(key) {
            Some(parsed) => Some(format!(".{key}{}", unknown_field(value, parsed)?)),
            None => (!is_empty).then(|| format!(".{key}")),
        }
    })
}

/// The spec of the restored cluster. This cluster starts immediately, even if the original is paused or hibernated.
pub(super) fn restored_spec(
    spec: MainstayClusterSpec,
    source: RestoreSource,
) -> MainstayClusterSpec {
    MainstayClusterSpec {
        paused: false,
        hibernated: false,
        bootstrap: Some(BootstrapSpec {
            restore_from: Some(source),
            ..BootstrapSpec::default()
        }),
        ..spec
    }
}

/// Makes the volumes large enough to restore a backup of this size. Returns an explanation if they were too small.
pub(super) fn enlarge_volumes(storage: &mut StorageSpec, size: BackupSize) -> Option<String> {
    let needed = size.space();
    if storage.bytes() >= needed {
        return None;
    }
    let old_size = std::mem::replace(&mut storage.size, quantity::gibibytes(needed));
    // The API server refuses a `max_size` that is smaller than `size`.
    let limit = storage.max_size.as_deref().and_then(quantity::bytes);
    if limit.is_some_and(|limit| limit < storage.bytes()) {
        storage.max_size = Some(storage.size.clone());
    }
    Some(format!(
        "storage.size is {}, not {old_size}: the volumes need space for the backup ({}) and for the restored data",
        storage.size,
        Bytes(size.file)
    ))
}
