//! Machines for the commands of the manual. Each is a folder, two ports and a set of variables.

use std::fs;
use std::ops::Range;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::background::last_lines;
use mainstay_harness::ports::free_port;
use mainstay_harness::process;
use tempfile::TempDir;
use tokio::process::Command;

use crate::support::command;
use crate::support::options::Options;

const SYSTEMCTL: &str = include_str!("systemctl.sh");
const SCRIPT_LIMIT: Duration = Duration::from_secs(120);
/// The first machines form the cluster.
pub const FOUNDERS: usize = 3;

pub struct Machines {
    dir: TempDir,
    /// For each machine, shell code that sets its variables.
    variables: Vec<String>,
}

impl Machines {
    /// The service of each machine runs `installed`. The command `mainstay` is always the subject.
    pub fn new(options: &Options, scheme: &str, installed: &Path) -> Result<Machines> {
        Machines::with_spares(options, scheme, installed, 0)
    }

    /// Like [`Machines::new`], with further machines that `CLUSTER` and `ENDPOINTS` do not name.
    pub fn with_spares(
        options: &Options,
        scheme: &str,
        installed: &Path,
        spares: usize,
    ) -> Result<Machines> {
        let count = FOUNDERS + spares;
        let dir = tempfile::tempdir()?;
        let root = dir.path();
        fs::create_dir(root.join("bin"))?;
        let subject = std::path::absolute(options.subject())?;
        symlink(&subject, root.join("bin/mainstay"))?;
        for name in ["etcd", "etcdctl", "etcdutl"] {
            symlink(options.program(name)?, root.join("bin").join(name))?;
        }
        let url = |_| anyhow::Ok(format!("{scheme}://127.0.0.1:{}", free_port()?));
        let client_urls = (0..count).map(url).collect::<Result<Vec<_>>>()?;
        let peer_urls = (0..count).map(url).collect::<Result<Vec<_>>>()?;
        let members = (1..)
            .zip(&peer_urls[..FOUNDERS])
            .map(|(number, url)| format!("m{number}={url}"));
        let cluster = Vec::from_iter(members).join(",");
        let (endpoints, mut variables) = (client_urls[..FOUNDERS].join(","), Vec::new());
        for (index, (client_url, peer_url)) in client_urls.iter().zip(&peer_urls).enumerate() {
            let name = format!("m{}", index + 1);
            fs::create_dir_all(root.join(&name).join("etc"))?;
            fs::copy(installed, root.join(&name).join("mainstay"))?;
            variables.push(format!(
                "PATH=\"$PWD/bin:$PATH\" MACHINE=\"$PWD/{name}\" OWNER=$(id -un) NEW_PROGRAM={subject:?}
                 PROGRAM=\"$MACHINE/mainstay\" CONFIG_DIR=\"$MACHINE/etc\" DATA_DIR=\"$MACHINE/data\"
                 NAME={name} CLIENT_URL={client_url} PEER_URL={peer_url} CLUSTER={cluster} ENDPOINTS={endpoints}
                 HOST1=127.0.0.1 HOST2=127.0.0.1 HOST3=127.0.0.1 TOKEN=restored BUMP=31760000000000 BACKUP=\"$PWD/backup.db\"
                 export ETCDCTL_ENDPOINTS={client_url} ETCDCTL_DIAL_TIMEOUT=15s ETCDCTL_COMMAND_TIMEOUT=15s\n"
            ));
        }
        Ok(Machines { dir, variables })
    }

    /// Runs a script, whose commands must all succeed, and returns its standard output.
    pub async fn run(&self, machine: usize, script: &str) -> Result<String> {
        let whole = [&self.variables[machine], SYSTEMCTL, script].concat();
        let mut bash = Command::new("bash");
        bash.args(["-euo", "pipefail", "-c", &whole])
            .current_dir(self.dir.path());
        let output = command::run(&mut bash, "", SCRIPT_LIMIT).await;
        let log = || last_lines(&self.folder(machine).join("log"), 10);
        let output = output.with_context(log)?;
        anyhow::ensure!(output.success(), "{script}\n{}\n{}", output.stderr, log());
        Ok(output.stdout)
    }

    /// Runs a script on one founder after the other.
    pub async fn run_on_all(&self, script: &str) -> Result<()> {
        self.run_on(0..FOUNDERS, script).await
    }

    pub async fn run_on(&self, machines: Range<usize>, script: &str) -> Result<()> {
        for machine in machines {
            self.run(machine, script).await?;
        }
        Ok(())
    }

    fn folder(&self, machine: usize) -> PathBuf {
        self.dir.path().join(format!("m{}", machine + 1))
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for machine in 0..self.variables.len() {
            let pid = fs::read_to_string(self.folder(machine).join("pid")).unwrap_or_default();
            if let Ok(pid) = pid.trim().parse() {
                process::kill(pid);
            }
        }
    }
}
