//! Real members, and a shell in which `mainstay` connects to them.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use mainstay_harness::background::Background;
use mainstay_harness::command::{CommandOutput, remove_etcd_variables};
use mainstay_harness::ports::free_port;
use tokio::process::Command;
use xtask::paths;

use crate::operations::replicas;
use crate::operations::stores::hosting::{self, Hosting};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Member,
    ThreeMembers,
    /// A member with a quota of 4 MB.
    SmallQuota,
    /// Two members with TLS and authentication.
    Stores,
    /// The voter m0, the replicas m1 and m3, and the learner m2.
    Replicas,
    /// A member, and an etcd.
    EtcdToCluster,
    /// Like `Stores`, with an etcd.
    EtcdToStore,
}

pub struct Scene {
    pub cluster: Cluster,
    _etcd: Option<Cluster>,
    /// Runs before each line. It sets the endpoints, so that no command uses the default address.
    prelude: String,
    /// Addresses and paths in the examples, with those of this scene.
    replacements: Vec<(&'static str, String)>,
}

impl Scene {
    pub async fn start(options: &Options, kind: Kind) -> Result<Scene> {
        let plain = |size| Plan::new(options.subject(), "subject", size);
        let cluster = match kind {
            Kind::Member | Kind::EtcdToCluster => Cluster::start(&plain(1)).await?,
            Kind::SmallQuota => {
                Cluster::start(&plain(1).flag("--quota-backend-bytes=4000000")).await?
            }
            Kind::ThreeMembers => Cluster::start(&plain(3)).await?,
            Kind::Replicas => {
                let mut scene = replicas::scene::Scene::start(options, &plain(4), 1).await?;
                scene.add_replica().await?;
                scene.add_learner().await?;
                scene.add_replica().await?;
                scene.cluster
            }
            Kind::Stores | Kind::EtcdToStore => {
                Hosting::start(&hosting::plan(options, 2), &[])
                    .await?
                    .cluster
            }
        };
        let etcd = match kind {
            Kind::EtcdToCluster | Kind::EtcdToStore => {
                Some(Cluster::start(&Plan::new(&options.etcd(), "etcd", 1)).await?)
            }
            _ => None,
        };
        let programs = cluster.dir().join("bin");
        std::fs::create_dir(&programs)?;
        let link = |program: &Path, name| {
            std::os::unix::fs::symlink(std::path::absolute(program)?, programs.join(name))
        };
        link(options.subject(), "mainstay")?;
        link(&options.program("etcdctl")?, "etcdctl")?;

        let url = cluster.members[0].client_url();
        let free_url = || free_port().map(|port| format!("http://127.0.0.1:{port}"));
        let (spare, peer) = (free_url()?, free_url()?);
        let frozen = paths::checkout()?.join("tests/chaos/data");
        let mut prelude = format!(
            "unset \"${{!MAINSTAY_@}}\"; PATH={programs:?}:$PATH URL={url} SPARE_URL={spare} FOLDER=unsaved\n\
             FROZEN={frozen:?}\n\
             export VISUAL= EDITOR='echo edited >' ETCDCTL_ENDPOINTS={}\n",
            cluster.endpoints()
        );
        if let Some(it) = &cluster.certificates {
            let (ca, cert, key) = (&it.ca, &it.client.cert, &it.client.key);
            writeln!(
                prelude,
                "export ETCDCTL_CACERT={ca:?} ETCDCTL_CERT={cert:?} ETCDCTL_KEY={key:?}"
            )?;
        }
        let mut replacements = vec![
            ("http://db-1:2379", url),
            ("http://db-4:2380", peer.clone()),
            (
                "mainstay --data-dir data",
                format!(
                    "mainstay --data-dir data --listen-client-urls {spare} --advertise-client-urls {spare} --listen-peer-urls {peer}"
                ),
            ),
            (
                "archive run",
                "archive run --interval 200ms --scratch-dir .".to_owned(),
            ),
        ];
        if let Some(etcd) = &etcd {
            let pid = etcd.members[0].pid().context("etcd does not run")?;
            writeln!(prelude, "ETCD={} ETCD_PID={pid}", etcd.endpoints())?;
            replacements.push(("http://etcd-1:2379", etcd.endpoints()));
            replacements.push(("/var/lib/etcd", etcd.data_dir(0).display().to_string()));
        }
        Ok(Scene {
            cluster,
            _etcd: etcd,
            prelude,
            replacements,
        })
    }

    fn shell(&self, line: &str) -> Result<Command> {
        let replace = |line: String, (from, to): &(&str, String)| line.replace(from, to);
        let line = self.replacements.iter().fold(line.to_owned(), replace);
        let has_foreign_host = line
            .split(' ')
            .any(|word| word.ends_with(":2379") || word.ends_with(":2380"));
        ensure!(
            !has_foreign_host,
            "`{line}` names a host that the scene does not have"
        );
        let mut bash = Command::new("bash");
        bash.args([
            "-e",
            "-o",
            "pipefail",
            "-c",
            &format!("{}{line}", self.prelude),
        ]);
        bash.current_dir(self.cluster.dir());
        Ok(bash)
    }

    pub async fn run(&self, line: &str) -> Result<CommandOutput> {
        command::run(&mut self.shell(line)?, "", command::LIMIT).await
    }

    /// The line must exit with `code`, and print `text` on one of its outputs.
    pub async fn expect(&self, line: &str, code: i32, text: &str) -> Result<()> {
        let output = self.run(line).await?;
        ensure!(
            output.code() == Some(code)
                && (output.stdout.contains(text) || output.stderr.contains(text)),
            "`{line}` must exit with {code} and print {text:?}: {output:?}"
        );
        Ok(())
    }

    /// Starts a single command. Its output goes to the file `log`.
    pub fn spawn(&self, line: &str) -> Result<Background> {
        let mut shell = self.shell(&format!("exec {line}"))?.into_std();
        remove_etcd_variables(&mut shell);
        Background::start(&mut shell, &self.cluster.dir().join("log"))
    }
}
