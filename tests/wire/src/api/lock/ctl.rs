use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use mainstay_harness::command::remove_etcd_variables;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::service::compare;
use crate::support::cluster::Cluster;
use crate::support::options::Options;

/// How long to wait until a command prints a line or exits. It is long enough for a lease of two
/// seconds to expire.
const WAIT: Duration = Duration::from_secs(20);
/// How long to observe a command that must keep waiting.
const SILENCE: Duration = Duration::from_millis(500);

/// A running etcdctl.
struct Etcdctl {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Etcdctl {
    fn start(options: &Options, cluster: &Cluster, arguments: &[&str]) -> Result<Etcdctl> {
        let mut command = Command::new(options.program("etcdctl")?);
        remove_etcd_variables(command.as_std_mut());
        command
            .args(cluster.command_flags())
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true);
        let mut child = command.spawn().context("start etcdctl")?;
        let stdout = child.stdout.take().context("etcdctl has no stdout")?;
        let lines = BufReader::new(stdout).lines();
        Ok(Etcdctl { child, lines })
    }

    async fn line(&mut self) -> Result<String> {
        let line = tokio::time::timeout(WAIT, self.lines.next_line()).await;
        line.context("no line was printed")??
            .context("etcdctl closed its output")
    }

    /// Checks that the command keeps waiting.
    async fn expect_waiting(&mut self) -> Result<()> {
        match tokio::time::timeout(SILENCE, self.lines.next_line()).await {
            Err(_) => Ok(()),
            Ok(line) => bail!("expected etcdctl to wait, but it printed {line:?}"),
        }
    }

    /// Sends SIGINT, as Ctrl-C does, and returns the exit code.
    async fn interrupt(mut self) -> Result<Option<i32>> {
        let pid = self
            .child
            .id()
            .and_then(|id| Pid::from_raw(id.try_into().ok()?));
        kill_process(pid.context("etcdctl has exited")?, Signal::INT)?;
        self.exit_code().await
    }

    async fn exit_code(&mut self) -> Result<Option<i32>> {
        let status = tokio::time::timeout(WAIT, self.child.wait()).await;
        Ok(status.context("etcdctl did not exit")??.code())
    }

    /// Kills etcdctl, so that it cannot release its lock.
    async fn kill(mut self) -> Result<()> {
        Ok(self.child.kill().await?)
    }
}

/// The name of the lock or election in a key of the form `<name>/<lease id>`.
fn name(key: &str) -> String {
    key.split('/').next().unwrap_or_default().to_owned()
}

pub async fn lock(options: &Options) -> Result<()> {
    compare(options, 3, async |side| {
        let start = |arguments: &[&str]| Etcdctl::start(options, &side.cluster, arguments);
        let mut steps = Vec::new();
        let mut first = start(&["lock", "l"])?;
        steps.push(name(&first.line().await?));
        let mut second = start(&["lock", "l"])?;
        second.expect_waiting().await?;
        steps.push(format!("{:?}", first.interrupt().await?));
        steps.push(name(&second.line().await?));
        let script = "echo guarded; exit 7";
        let mut third = start(&["lock", "--ttl=2", "l", "--", "sh", "-c", script])?;
        third.expect_waiting().await?;
        second.interrupt().await?;
        steps.push(third.line().await?);
        steps.push(format!("{:?}", third.exit_code().await?));
        // Kill the owner of the lock: its lease expires, and the next command gets the lock.
        let mut owner = start(&["lock", "--ttl=2", "l"])?;
        owner.line().await?;
        owner.kill().await?;
        let mut successor = start(&["lock", "l", "echo", "locked"])?;
        steps.push(successor.line().await?);
        steps.push(format!("{:?}", successor.exit_code().await?));
        Ok(steps)
    })
    .await
}

pub async fn elect(options: &Options) -> Result<()> {
    compare(options, 3, async |side| {
        let start = |arguments: &[&str]| Etcdctl::start(options, &side.cluster, arguments);
        let mut steps = Vec::new();
        let mut observer = start(&["elect", "-l", "e"])?;
        let mut first = start(&["elect", "e", "one"])?;
        steps.push(name(&first.line().await?));
        steps.push(first.line().await?);
        steps.push(name(&observer.line().await?));
        steps.push(observer.line().await?);
        let mut second = start(&["elect", "e", "two"])?;
        second.expect_waiting().await?;
        steps.push(format!("{:?}", first.interrupt().await?));
        steps.push(name(&second.line().await?));
        steps.push(second.line().await?);
        steps.push(name(&observer.line().await?));
        steps.push(observer.line().await?);
        steps.push(format!("{:?}", second.interrupt().await?));
        Ok(steps)
    })
    .await
}
