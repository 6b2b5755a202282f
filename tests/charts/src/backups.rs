//! What people do to backups and schedules, with the real operator and API server. `world.rs` plays the cluster and the pods.

mod world;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::kubernetes::Kubernetes;
use crate::running::condition;
use crate::samples::resource;
pub use world::prepare;
use world::{World, message, on_claim};

const SCHEDULE: &str = "mainstay.dev/schedule";

fn schedule(claim: &str) -> Value {
    // The tests create the backups of the schedule, so that they need not wait for its times.
    let spec = json!({"cluster": "db", "schedule": "0 0 29 2 *", "keep": 1, "destination": on_claim(claim)});
    resource("MainstayBackupSchedule", "nightly", spec)
}

fn backup(name: &str, claim: &str) -> Value {
    resource(
        "MainstayBackup",
        name,
        json!({"cluster": "db", "destination": on_claim(claim)}),
    )
}

fn scheduled_backup(name: &str, claim: &str) -> Value {
    let mut backup = backup(name, claim);
    backup["metadata"]["labels"] = json!({SCHEDULE: "nightly"});
    backup
}

pub fn replace_cluster(server: &Kubernetes) -> Result<()> {
    let world = World::start(server, "replaced")?;
    let take = |name: &str| world.complete(&scheduled_backup(name, "files"));
    world.apply(&schedule("files"))?;
    let good = take("nightly-1")?;
    let source = &good["status"]["source"];
    ensure!(
        source["clusterID"] == "a" && source["storageSize"].is_string(),
        "{good}"
    );
    world.set_cluster_status(&json!({"clusterID": "b"}))?;
    take("nightly-2")?;
    take("nightly-3")?;
    world.wait_deleted("mbk/nightly-2")?;
    let has_both = |schedule: &Value| {
        let status = &schedule["status"];
        status["backups"] == json!(["nightly-3", "nightly-1"])
            && status["formerBackups"] == json!(["nightly-1"])
    };
    let before = world.wait("mbs/nightly", has_both)?;
    // The schedule is deleted and applied again.
    world.delete("mbs/nightly")?;
    world.apply(&schedule("files"))?;
    let after = world.wait("mbs/nightly", has_both)?;
    let same = after["status"]["lastSuccessAt"] == before["status"]["lastSuccessAt"];
    ensure!(same && after["status"]["lastAt"].is_string(), "{after}");
    Ok(())
}

pub fn correct_typo(server: &Kubernetes) -> Result<()> {
    let world = World::start(server, "typo")?;
    world.apply(&schedule("flies"))?;
    let mut stuck = scheduled_backup("nightly-1", "flies");
    stuck["spec"]["whenDeleted"] = json!("Delete");
    world.apply(&stuck)?;
    world.wait("mbs/nightly", |schedule| {
        condition(schedule, "Ready")["status"] == "False" && message(schedule).contains("flies")
    })?;
    let series = r#"mainstay_operator_backup_stuck{namespace="typo",name="nightly-1"} 1"#;
    world.wait_metrics(|metrics| metrics.contains(series))?;
    let diagnosis = world.doctor()?;
    for text in [
        "BackupStuck: MainstayBackup nightly-1",
        "PersistentVolumeClaim flies",
    ] {
        ensure!(diagnosis.contains(text), "{diagnosis}");
    }
    world.apply(&schedule("files"))?;
    world.wait_deleted("mbk/nightly-1")?;
    world.wait("mbk", |list| {
        list["items"][0]["status"]["phase"] == "Running" && list["items"][1].is_null()
    })?;
    world.wait("mbs/nightly", |schedule| {
        condition(schedule, "Ready")["reason"] == "OnTime"
    })?;
    world.wait_metrics(|metrics| !metrics.contains(series))
}

/// Velero keeps the annotations of a resource, but not its status.
pub fn restore_resource(server: &Kubernetes) -> Result<()> {
    let world = World::start(server, "velero")?;
    for (name, has_file) in [("kept", true), ("erased", false)] {
        let mut manifest = backup(name, "files");
        let original = world.complete(&manifest)?;
        let (object, check) = (format!("mbk/{name}"), format!("{name}-check"));
        world.delete(&object)?;
        world.delete(&format!("job/{name}-take"))?;
        manifest["metadata"]["annotations"] = original["metadata"]["annotations"].clone();
        world.apply(&manifest)?;
        let restored = world.wait(&object, |backup| backup["status"]["phase"] == "Complete")?;
        for field in [
            "path",
            "sha256",
            "bytes",
            "source",
            "startedAt",
            "finishedAt",
        ] {
            ensure!(
                restored["status"][field] == original["status"][field],
                "{field}: {restored}"
            );
        }
        let (code, text, phase) = match has_file {
            true => (0, "", "Complete"),
            false => (3, "in other words: the file is gone", "Failed"),
        };
        world.end_pod(&check, code, text)?;
        world.wait_deleted(&format!("job/{check}"))?;
        world.wait(&object, |backup| backup["status"]["phase"] == phase)?;
        ensure!(
            world.get(&format!("job/{name}-take")).is_err(),
            "{name} is taken again"
        );
    }
    Ok(())
}

/// A manifest from Git has nothing but its name and spec, and its cluster may not exist yet.
pub fn apply_from_git(server: &Kubernetes) -> Result<()> {
    let world = World::start(server, "git")?;
    world.set_cluster_status(&json!({"conditions": []}))?;
    world.apply(&backup("old", "files"))?;
    let path = "old-0a1b2c3d.4e5f6a7b.db";
    let found = json!({"bytes": 9, "sha256": "ab", "path": path, "foundFrom": 1_767_225_600});
    world.end_pod("old-find", 0, &found.to_string())?;
    let status =
        &world.wait("mbk/old", |backup| backup["status"]["phase"] == "Complete")?["status"];
    ensure!(
        status["path"] == path && status["finishedAt"] == "2026-01-01T00:00:00Z",
        "{status}"
    );
    world.apply(&backup("new", "files"))?;
    world.end_pod("new-find", 3, "there is no such file")?;
    world.wait_deleted("job/new-find")?;
    world.wait("mbk/new", |backup| {
        message(backup) == "MainstayCluster db is not available"
    })?;
    Ok(())
}

/// The pods of [`World`] always have a sidecar that never ends.
pub fn follow_cluster_settings(server: &Kubernetes) -> Result<()> {
    let world = World::start(server, "settings")?;
    world.change_cluster(&json!({"version": "9.9.9"}))?;
    world.set_cluster_status(&json!({"version": "0.3.0"}))?;
    world.apply(&backup("one", "files"))?;
    world.wait("mbk/one", |backup| {
        message(backup).contains("0.3.0 are too old")
    })?;
    ensure!(world.get("job/one-take").is_err(), "the backup has begun");
    world.set_cluster_status(&json!({"version": "0.4.0"}))?;
    let job = world.wait("job/one-take", |_| true)?;
    let image = job["spec"]["template"]["spec"]["containers"][0]["image"].to_string();
    ensure!(
        image.ends_with(":0.4.0\""),
        "a refused version has reached the job: {image}"
    );
    world.refuse_pods(&job, "a policy demands the label team")?;
    world.wait("mbk/one", |backup| {
        message(backup).contains("demands the label")
    })?;
    world.change_cluster(&json!({"podTemplate": {"labels": {"team": "a"}}}))?;
    world.wait("job/one-take", |job| {
        job["spec"]["template"]["metadata"]["labels"]["team"] == "a"
    })?;
    world.complete(&backup("one", "files"))?;
    world.apply(&backup("two", "files"))?;
    world.end_pod("two-take", 1, "the file is damaged")?;
    world.wait("mbk/two", |backup| backup["status"]["phase"] == "Failed")?;
    world.wait_deleted("job/one-take")?;
    world.wait_deleted("job/two-take")
}

pub fn exceed_quota(server: &Kubernetes) -> Result<()> {
    let world = World::start(server, "quota")?;
    world.forbid_jobs()?;
    world.apply(&backup("one", "files"))?;
    world.wait("mbk/one", |backup| {
        message(backup).contains("exceeded quota")
    })?;
    world.delete("quota/jobs")?;
    world.complete(&backup("one", "files")).map(drop)
}

/// This case must be the last one.
pub fn delete_definition(server: &Kubernetes) -> Result<()> {
    let world = World::start(server, "definition")?;
    for name in ["asked", "unasked"] {
        let mut backup = backup(name, "files");
        backup["spec"]["whenDeleted"] = json!("Delete");
        world.complete(&backup)?;
        world.delete(&format!("job/{name}-take"))?;
    }
    world.delete("mbk/asked")?;
    world.end_pod("asked-erase", 0, "")?;
    world.wait_deleted("mbk/asked")?;
    let definition = "crd/mainstaybackups.mainstay.dev";
    world.delete(definition)?;
    world.wait_deleted(definition)?;
    ensure!(
        world.get("job/unasked-erase").is_err(),
        "the file is erased"
    );
    Ok(())
}
