//! A source, a target, and a shell with the variables of the manual's pages.
//!
//! In the shell, `old` and `new` are etcdctl at the source and at the target, and `move` is `mainstay migrate` with the flags for both.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{self, Path};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_client::Client;
use mainstay_harness::background::{Background, last_lines};
use mainstay_harness::cluster::initial_cluster;
use mainstay_harness::member::Member;
use mainstay_harness::process::wait_async;
use tempfile::{NamedTempFile, TempDir};
use tokio::process::Command;
use tokio::time::sleep;

use crate::operations::stores::hosting::{self, Hosting, ROOT};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command::{self, ETCDCTL_TIMEOUTS};
use crate::support::options::Options;

pub const WAIT: Duration = Duration::from_secs(120);
pub const READY: &str = "ready for `migrate switch`";
pub const OPENED: &str = "the standby has opened";
pub const LIFTED: &str = "the fence is lifted";
pub const CLOSED: &str = "there is no connection available";
pub const MEMBER_FLAGS: &str = "--name $NAME --data-dir $DATA_DIR --initial-cluster $CLUSTER --initial-advertise-peer-urls $PEER_URL";

pub struct Scene {
    pub source: Cluster,
    pub target: Cluster,
    /// More flags for the source and for the target.
    pub logins: [Option<&'static str>; 2],
    dir: TempDir,
}

/// A command in the background.
pub struct Running {
    pub process: Background,
    log: NamedTempFile,
}

pub fn etcd_plan(folder: &Path, size: usize) -> Plan {
    Plan::new(&folder.join("etcd"), "etcd", size).flag("--bcrypt-cost=4")
}

/// A client of a cluster without TLS.
pub fn plain_client(cluster: &Cluster) -> Result<Client> {
    Ok(Client::builder()
        .endpoints(cluster.endpoints().split(','))
        .deadline(WAIT)
        .build()?)
}

/// A client with this common name. The shell stays root.
pub fn client_of(cluster: &mut Cluster, name: &str) -> Result<Client> {
    let client = hosting::client(cluster, name)?;
    hosting::client(cluster, ROOT)?;
    Ok(client)
}

/// Like [`client_of`], for calls that a standby must refuse. A client with retries would repeat them until its deadline, and
/// would report a timeout if the last attempt is still under way.
pub async fn client_without_retries(cluster: &mut Cluster, name: &str) -> Result<Client> {
    let client = hosting::builder(cluster, name)?.connect_to_first().await?;
    hosting::client(cluster, ROOT)?;
    Ok(client)
}

impl Scene {
    /// `etcd` is the folder with `etcdutl`.
    pub fn new(options: &Options, etcd: &Path, source: Cluster, target: Cluster) -> Result<Scene> {
        let dir = TempDir::with_prefix("mainstay-migrate-")?;
        let quoted =
            |program: &Path| anyhow::Ok(format!("'{}'", path::absolute(program)?.display()));
        let etcdctl = format!(
            "{} {}",
            quoted(&options.program("etcdctl")?)?,
            ETCDCTL_TIMEOUTS.join(" ")
        );
        for (name, line) in [
            ("mainstay", quoted(options.subject())? + " \"$@\""),
            ("etcdutl", quoted(&etcd.join("etcdutl"))? + " \"$@\""),
            ("old", format!("{etcdctl} $TO_OLD \"$@\"")),
            ("new", format!("{etcdctl} $TO \"$@\"")),
            ("move", "mainstay migrate \"$@\" $FROM $TO".to_owned()),
        ] {
            fs::write(dir.path().join(name), format!("#!/bin/sh\nexec {line}\n"))?;
            fs::set_permissions(dir.path().join(name), Permissions::from_mode(0o755))?;
        }
        Ok(Scene {
            source,
            target,
            logins: [None; 2],
            dir,
        })
    }

    /// One member of etcd, and a cluster of this size that has not started. Neither has TLS.
    pub async fn of_cluster(options: &Options, etcd: &Path, size: usize) -> Result<Scene> {
        let target = Cluster::new(&Plan::new(options.subject(), "subject", size))?;
        Scene::new(
            options,
            etcd,
            Cluster::start(&etcd_plan(etcd, 1)).await?,
            target,
        )
    }

    /// This source, and one member that can have stores.
    pub async fn of_host(options: &Options, etcd: &Path, source: &Plan) -> Result<Scene> {
        let plan = hosting::plan(options, 1);
        let (source, host) = tokio::try_join!(Cluster::start(source), Hosting::start(&plan, &[]))?;
        Scene::new(options, etcd, source, host.cluster)
    }

    pub fn shell(&self, script: &str) -> Command {
        let [source, target] = [
            (&self.source, self.logins[0]),
            (&self.target, self.logins[1]),
        ]
        .map(|(cluster, login)| {
            format!(
                " {} {}",
                cluster.command_flags().join(" "),
                login.unwrap_or_default()
            )
        });
        let pids = Vec::from_iter(
            self.source
                .members
                .iter()
                .filter_map(Member::pid)
                .map(|pid| pid.to_string()),
        )
        .join(" ");
        let mut bash = Command::new("bash");
        bash.args(["-euc", script])
            .current_dir(self.dir.path())
            .envs([
                (
                    "PATH",
                    format!("{}:/usr/bin:/bin", self.dir.path().display()),
                ),
                ("FROM", source.replace(" --", " --from-")),
                ("FROM_NEW", target.replace(" --", " --from-")),
                (
                    "ETCD",
                    source.replace(
                        &self.source.endpoints(),
                        &self.source.members[0].client_url(),
                    ),
                ),
                ("TO_OLD", source),
                ("TO", target),
                ("STOP", format!("kill -KILL {pids}")),
                ("PIDS", pids),
            ]);
        bash
    }

    pub async fn run(&self, script: &str) -> Result<String> {
        command::output(&mut self.shell(script)).await
    }

    /// The script must succeed, and print this text.
    pub async fn expect(&self, script: &str, text: &str) -> Result<()> {
        let output = self.run(script).await?;
        ensure!(
            output.contains(text),
            "{script}: expected {text:?} in\n{output}"
        );
        Ok(())
    }

    /// The script must fail with this text.
    pub async fn refused(&self, script: &str, text: &str) -> Result<()> {
        let output = command::run(&mut self.shell(script), "", WAIT).await?;
        ensure!(
            !output.success() && output.stderr.contains(text),
            "{script}: expected {text:?}, got {output:?}"
        );
        Ok(())
    }

    /// Kills this switch in step 4, so that the source stays fenced.
    pub async fn abandon(&self, switch: &str) -> Result<()> {
        self.expect(
            &format!("{switch} --stop-command 'kill -KILL $PPID' || true"),
            "step 4",
        )
        .await
    }

    /// Repeats the script until it succeeds.
    pub async fn until(&self, script: &str) -> Result<()> {
        wait_async(
            script,
            WAIT,
            |poll| sleep(10 * poll),
            async || Ok(self.run(script).await.is_ok()),
        )
        .await
        .map(drop)
    }

    /// Starts one command, and waits until it has printed this text.
    pub async fn start(&self, line: &str, text: &str) -> Result<Running> {
        let log = NamedTempFile::new_in(self.dir.path())?;
        let process =
            Background::start(self.shell(&format!("exec {line}")).as_std_mut(), log.path())?;
        let mut running = Running { process, log };
        running.wait_for(text).await?;
        Ok(running)
    }

    /// Deletes the directory of each member, and runs the script with the variables of that member.
    pub async fn restore(&self, cluster: &Cluster, script: &str) -> Result<()> {
        for member in &cluster.members {
            let mut shell = self.shell(&format!("rm -rf \"$DATA_DIR\"\n{script}"));
            shell
                .env("NAME", &member.name)
                .env("DATA_DIR", member.data())
                .env("PEER_URL", member.peer_url());
            command::output(shell.env("CLUSTER", initial_cluster(&cluster.members))).await?;
        }
        Ok(())
    }

    /// Restores each member of the source from `file` with etcdutl, and starts them.
    pub async fn restore_source(&mut self, file: &str) -> Result<()> {
        self.source.kill_all()?;
        let script = format!("etcdutl snapshot restore {file} {MEMBER_FLAGS}");
        self.restore(&self.source, &script).await?;
        self.source.start_all().await
    }

    /// Starts the members of a standby, which answer no read of a client.
    pub async fn start_standby(&mut self) -> Result<()> {
        self.target.members.iter_mut().try_for_each(Member::start)?;
        let all_serve = async || {
            self.target
                .members
                .iter()
                .try_fold(true, |all, member| Ok(all && member.is_serving()?))
        };
        wait_async("the standby starts", WAIT, sleep, all_serve)
            .await
            .map(drop)
    }

    /// Replaces the target with a standby from a new backup of the source.
    pub async fn make_standby(&mut self) -> Result<()> {
        self.target.kill_all()?;
        self.run("mainstay snapshot save etcd.db $ETCD").await?;
        self.restore(
            &self.target,
            &format!("mainstay snapshot restore etcd.db --standby {MEMBER_FLAGS}"),
        )
        .await?;
        self.start_standby().await
    }
}

impl Running {
    pub async fn wait_for(&mut self, text: &str) -> Result<()> {
        let waited = wait_async(text, WAIT, sleep, async || {
            let is_running = self.process.check_running();
            let is_printed = last_lines(self.log.path(), usize::MAX).contains(text);
            if is_printed {
                Ok(true)
            } else {
                is_running.map(|()| false)
            }
        });
        waited
            .await
            .map(drop)
            .with_context(|| format!("expected {text:?} in\n{}", self.process.log_tail()))
    }
}
