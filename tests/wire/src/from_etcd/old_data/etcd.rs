//! A cluster of etcd, and the tools of its administrator.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::cluster::initial_cluster;
use mainstay_harness::member::Member;
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;
use tokio::process::Command;
use tokio::time::sleep;
use xtask::peers;

use super::{Past, Step};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command::{self, ETCDCTL_TIMEOUTS};
use crate::support::options::Options;
use crate::support::plain_http;

/// In the order of upgrades. `3.5` is a late release, which etcd requires before 3.6.
pub const VERSIONS: [&str; 5] = ["3.4", "3.5.16", "3.5", "3.6", "3.7"];
pub const WAIT: Duration = Duration::from_secs(60);

pub struct Etcd<'a> {
    pub options: &'a Options,
    /// The voters.
    pub cluster: Cluster,
    pub version: &'static str,
    /// The id of a learner that was added, but never started.
    pub absent_learner: Option<String>,
    pub has_auth: bool,
    flags: Vec<String>,
}

impl<'a> Etcd<'a> {
    pub async fn start(options: &'a Options, past: &Past) -> Result<Etcd<'a>> {
        let plan = Plan::new(
            &folder(options, past.version)?.join("etcd"),
            "etcd",
            past.founders,
        )
        .flag("--bcrypt-cost=4")
        // Otherwise each change of members waits five seconds.
        .flag("--strict-reconfig-check=false")
        .flag("--pre-vote=true")
        .flag(format!("--snapshot-count={}", past.snapshot_count));
        let mut etcd = Etcd {
            options,
            cluster: Cluster::start(&plan).await?,
            version: past.version,
            absent_learner: None,
            has_auth: false,
            flags: plan.flags,
        };
        // This version keeps the storage version of the backup, and 3.6 would refuse that.
        if past.has_come_back
            && past.version == "3.5.16"
            && !past.steps.iter().any(|step| matches!(step, Step::Upgrade))
        {
            etcd.restore_from_mainstay().await?;
        }
        etcd.wait_for_version().await?;
        etcd.ctl("user add root:secret").await?;
        Ok(etcd)
    }

    async fn restore_from_mainstay(&mut self) -> Result<()> {
        let mainstay = Cluster::start(&Plan::new(self.options.subject(), "subject", 1)).await?;
        let file = mainstay.dir().join("backup.db");
        self.ctl_at(
            &mainstay.members[0],
            &format!("snapshot save {}", file.display()),
        )
        .await?;
        let etcdutl = self.program("etcdutl")?;
        fill_and_start(&mut self.cluster, &etcdutl, "snapshot restore", &file).await
    }

    pub fn program(&self, name: &str) -> Result<PathBuf> {
        Ok(folder(self.options, self.version)?.join(name))
    }

    /// Runs etcdctl at the oldest member.
    pub async fn ctl(&self, line: &str) -> Result<String> {
        self.ctl_at(&self.cluster.members[0], line).await
    }

    pub async fn ctl_at(&self, member: &Member, line: &str) -> Result<String> {
        let mut etcdctl = Command::new(self.options.program("etcdctl")?);
        etcdctl
            .args(ETCDCTL_TIMEOUTS)
            .args(["--endpoints", &member.client_url()]);
        etcdctl.args(self.has_auth.then_some("--user=root:secret"));
        command::output(etcdctl.args(line.split(' '))).await
    }

    /// Repeats a command that etcd refuses until it is ready for it.
    pub async fn ctl_when_ready(&self, line: &str) -> Result<()> {
        let succeeds = async || Ok(self.ctl(line).await.is_ok());
        wait_async(line, WAIT, |poll| sleep(10 * poll), succeeds)
            .await
            .map(drop)
    }

    pub async fn enable_auth(&mut self) -> Result<()> {
        for line in ["role add root", "user grant-role root root", "auth enable"] {
            self.ctl(line).await?;
        }
        self.has_auth = true;
        Ok(())
    }

    pub async fn id_of(&self, member: &Member) -> Result<String> {
        let list = self.ctl("member list").await?;
        let line = list
            .lines()
            .find(|line| line.contains(&format!(" {},", member.peer_url())));
        let id = line.and_then(|line| line.split(',').next());
        Ok(id
            .with_context(|| format!("{} is not in\n{list}", member.name))?
            .to_owned())
    }

    /// Adds a member to the list, and does not start it.
    pub async fn add(&mut self, name: String, as_learner: bool) -> Result<Member> {
        if let Some(id) = self.absent_learner.take() {
            self.ctl(&format!("member remove {id}")).await?;
        }
        let ports = (free_port()?, free_port()?);
        let mut new = Member::local(
            &self.program("etcd")?,
            name.clone(),
            ports,
            self.cluster.dir(),
        );
        let url = new.peer_url();
        self.ctl(&format!(
            "member add {name} --peer-urls={url} --learner={as_learner}"
        ))
        .await?;
        new.set_cluster_flags(&format!(
            "{},{name}={url}",
            initial_cluster(&self.cluster.members)
        ));
        new.set_flags(
            self.flags
                .iter()
                .cloned()
                .chain(["--initial-cluster-state=existing".to_owned()]),
        );
        Ok(new)
    }

    pub async fn save(&self) -> Result<PathBuf> {
        let file = self.cluster.dir().join("backup.db");
        self.ctl(&format!("snapshot save {}", file.display()))
            .await?;
        Ok(file)
    }

    /// Only then may the next upgrade begin.
    pub async fn wait_for_version(&self) -> Result<()> {
        let minor = &self.version[..3];
        let fields = if minor < "3.6" {
            &["etcdcluster"][..]
        } else {
            &["etcdcluster", "storage"]
        };
        for at in 0..self.cluster.members.len() {
            let has_version = async || {
                let page = plain_http::call(self.cluster.http_endpoint(at), "GET", "/version")
                    .await?
                    .body;
                Ok(fields
                    .iter()
                    .all(|field| page.contains(&format!(r#""{field}":"{minor}"#))))
            };
            wait_async(
                "the cluster has its version",
                WAIT,
                |poll| sleep(5 * poll),
                has_version,
            )
            .await?;
        }
        Ok(())
    }
}

pub fn folder(options: &Options, version: &str) -> Result<PathBuf> {
    match VERSIONS.last() == Some(&version) {
        true => Ok(options.peers.clone()),
        false => peers::ensure_etcd(version),
    }
}

/// Gives each member a new directory with `PROGRAM WORDS SOURCE`, and starts them.
pub async fn fill_and_start(
    cluster: &mut Cluster,
    program: &Path,
    words: &str,
    source: &Path,
) -> Result<()> {
    for at in 0..cluster.members.len() {
        cluster
            .fill(at, Command::new(program).args(words.split(' ')).arg(source))
            .await?;
    }
    cluster.start_all().await
}
