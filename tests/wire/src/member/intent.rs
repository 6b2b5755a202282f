//! With an intent file, a member must answer `/livez` during each slow step of its start. Otherwise Kubernetes would
//! restart it before the step has ended.
//!
//! To make a step slow, the test replaces one of its files with a named pipe. A read of the pipe blocks for ever.

use std::fs;

use anyhow::Result;
use mainstay_harness::ports::free_port;
use rustix::fs::{CWD, Mode, mkfifoat};
use serde_json::json;

use crate::cluster::{Cluster, Plan, stop};
use crate::options::Options;
use crate::probes::wait_until_not_ready;

/// The mode of the intent, the file that blocks, and the reason that `/readyz` must report.
const STEPS: [(&str, &str, &str); 3] = [
    ("bootstrap", "identity", "checking its data directory"),
    ("bootstrap", "store/CURRENT_DB", "opening its data"),
    ("hold", "wal/0000000000000001.wal", "reading its log"),
];

pub async fn run(options: &Options) -> Result<()> {
    for (mode, file, reason) in STEPS {
        let dir = tempfile::tempdir()?;
        let (intent, port) = (dir.path().join("intent.json"), free_port()?);
        let write_intent = |mode| {
            let content = json!({"mode": mode, "incarnation": 1});
            fs::write(&intent, content.to_string())
        };
        write_intent("bootstrap")?;
        let plan = Plan::new(options.subject(), "subject", 1)
            .flag(format!("--listen-metrics-urls=http://127.0.0.1:{port}"))
            .flag(format!("--membership-intent-file={}", intent.display()));
        let mut cluster = Cluster::start(&plan).await?;
        stop(&mut cluster.members[0]).await?;

        let file = cluster.data_dir(0).join("member").join(file);
        fs::remove_file(&file)?;
        mkfifoat(CWD, &file, Mode::RUSR | Mode::WUSR)?;
        write_intent(mode)?;
        cluster.members[0].start()?;
        wait_until_not_ready(port, reason).await?;
    }
    Ok(())
}
