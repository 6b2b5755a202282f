//! Slow and interrupted starts of a member that has an intent file.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use mainstay_harness::member::STOP_LIMIT;
use mainstay_harness::ports::free_port;
use rustix::fs::{CWD, Mode, mkfifoat};
use serde_json::json;
use tempfile::TempDir;

use crate::support::cluster::{Cluster, Plan, stop};
use crate::support::options::Options;
use crate::support::probes::wait_until_not_ready;

/// For each step of the start: the mode of the intent, a file that the step reads, and the text of `/readyz` during the step.
const STEPS: [(&str, &str, &str); 3] = [
    ("bootstrap", "identity", "checking its data directory"),
    ("bootstrap", "store/CURRENT_DB", "opening its data"),
    ("hold", "wal/0000000000000001.wal", "reading its log"),
];

/// A cluster of one member, which has run once and is now stopped.
struct Fixture {
    cluster: Cluster,
    probe_port: u16,
    intent_dir: TempDir,
}

impl Fixture {
    async fn create(options: &Options) -> Result<Fixture> {
        let (intent_dir, probe_port) = (TempDir::new()?, free_port()?);
        let intent = write_intent(&intent_dir, "bootstrap")?;
        let plan = Plan::new(options.subject(), "subject", 1)
            .flag(format!(
                "--listen-metrics-urls=http://127.0.0.1:{probe_port}"
            ))
            .flag(format!("--membership-intent-file={}", intent.display()));
        let mut cluster = Cluster::start(&plan).await?;
        stop(&mut cluster.members[0]).await?;
        Ok(Fixture {
            cluster,
            probe_port,
            intent_dir,
        })
    }

    fn member_dir(&self) -> PathBuf {
        self.cluster.data_dir(0).join("member")
    }
}

/// Writes the intent file and returns its path.
fn write_intent(dir: &TempDir, mode: &str) -> Result<PathBuf> {
    let path = dir.path().join("intent.json");
    fs::write(&path, json!({"mode": mode, "incarnation": 1}).to_string())?;
    Ok(path)
}

/// `/livez` must succeed during each slow step. Otherwise Kubernetes would restart the member before the step has ended.
pub async fn slow_start(options: &Options) -> Result<()> {
    for (mode, file, reason) in STEPS {
        let mut fixture = Fixture::create(options).await?;
        // Replace the file with a named pipe. Nobody writes to the pipe, so the step never ends.
        let file = fixture.member_dir().join(file);
        fs::remove_file(&file)?;
        mkfifoat(CWD, &file, Mode::RUSR | Mode::WUSR)?;
        write_intent(&fixture.intent_dir, mode)?;
        fixture.cluster.members[0].start()?;
        wait_until_not_ready(fixture.probe_port, reason).await?;
    }
    Ok(())
}

/// The first start fails while the member saves its incarnation. The second start must form the cluster.
pub async fn interrupted_first_start(options: &Options) -> Result<()> {
    let mut fixture = Fixture::create(options).await?;
    fs::remove_dir_all(fixture.member_dir())?;
    // The member cannot create its temporary file, because a directory has this name.
    let obstacle = fixture.member_dir().join("incarnation.tmp");
    fs::create_dir_all(&obstacle)?;
    let member = &mut fixture.cluster.members[0];
    member.start()?;
    let status = member.wait_exit(STOP_LIMIT, tokio::time::sleep).await?;
    ensure!(!status.success(), "the first start did not fail");
    fs::remove_dir(&obstacle)?;
    fixture.cluster.start_all().await
}
