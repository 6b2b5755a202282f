//! Starts members of etcd or of the subject in one working directory and records what they do.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::member::Member;
use mainstay_harness::process::wait_async;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::support::cluster::stop;
use crate::support::command;
use crate::support::options::Options;

/// How long members may take until they answer a linearizable read.
const READY_WAIT: Duration = Duration::from_secs(40);
const READY_POLL: Duration = Duration::from_millis(100);
/// After this time without an exit, a started member counts as running.
const STABLE_TIME: Duration = Duration::from_secs(1);
/// Maximum duration of one command.
const COMMAND_WAIT: Duration = Duration::from_secs(30);
/// The arguments of etcdctl for a linearizable read.
const GET: &str = "--command-timeout=2s get ready";

pub struct Scenario {
    binary: PathBuf,
    etcdctl: PathBuf,
    label: &'static str,
    members: Vec<Member>,
    record: Vec<String>,
    start_count: usize,
    /// Maximum number of open files of a member. `None`: the limit of this process.
    pub open_files: Option<usize>,
    dir: TempDir,
}

impl Scenario {
    pub fn new(options: &Options, binary: &Path, label: &'static str) -> Result<Scenario> {
        Ok(Scenario {
            binary: binary.to_owned(),
            etcdctl: options.program("etcdctl")?,
            label,
            members: Vec::new(),
            record: Vec::new(),
            start_count: 0,
            open_files: None,
            dir: tempfile::Builder::new().prefix("wire-").tempdir()?,
        })
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub fn note(&mut self, text: &str) {
        self.record.push(text.to_owned());
    }

    pub fn into_record(self) -> Vec<String> {
        self.record
    }

    /// Starts a member with a new data directory. Relative paths in the flags are relative to [`Scenario::dir`].
    pub fn start(&mut self, name: &str, mut flags: Vec<String>) -> Result<()> {
        self.start_count += 1;
        flags.push(format!("--data-dir=data-{}", self.start_count));
        flags.push("--log-level=warn".to_owned());
        let dir = self.dir.path();
        let mut peer = Member::new(&self.binary, name.to_owned(), (0, 0), flags, dir);
        peer.wrapper = ["env", "-C", &dir.display().to_string()]
            .map(str::to_owned)
            .to_vec();
        if let Some(files) = self.open_files {
            let limit = ["prlimit".to_owned(), format!("--nofile={files}")];
            peer.wrapper.extend(limit);
        }
        peer.start()?;
        self.members.push(peer);
        Ok(())
    }

    pub async fn stop(&mut self) -> Result<()> {
        for mut peer in self.members.drain(..) {
            stop(&mut peer).await?;
        }
        Ok(())
    }

    pub async fn kill_and_restart(&mut self, name: &str) -> Result<()> {
        let peer = self.members.iter_mut().find(|peer| peer.name == name);
        let peer = peer.with_context(|| format!("{name} was not started"))?;
        peer.kill()?;
        peer.start()
    }

    /// Waits until a member answers at this URL.
    pub async fn wait_ready(&mut self, url: &str) -> Result<()> {
        let what = format!("{} answers at {url}", self.label);
        wait_async(&what, READY_WAIT, sleep, async || {
            for peer in &mut self.members {
                if let Some(report) = peer.exit_report() {
                    bail!(report);
                }
            }
            Ok(self.run(url, GET).await?.0)
        })
        .await
        .map(drop)
    }

    /// Runs etcdctl, which must succeed, and records its output.
    pub async fn ctl(&mut self, url: &str, line: &str) -> Result<()> {
        let (succeeded, text) = self.run(url, line).await?;
        ensure!(succeeded, "{}: etcdctl {line}: {text}", self.label);
        self.record.push(text);
        Ok(())
    }

    /// Runs etcdctl and returns the word "succeeds" or "fails".
    pub async fn outcome(&self, url: &str, line: &str) -> Result<&'static str> {
        let (succeeded, _) = self.run(url, line).await?;
        Ok(if succeeded { "succeeds" } else { "fails" })
    }

    /// Records the client URLs of the members.
    pub async fn record_members(&mut self, url: &str) -> Result<()> {
        let (_, text) = self.run(url, "member list").await?;
        let urls = text.lines().map(|line| line.split(", ").nth(4));
        let urls: Vec<&str> = urls.map(Option::unwrap_or_default).collect();
        let dir = self.dir.path().display().to_string();
        self.record.push(urls.join("\n").replace(&dir, "DIR"));
        Ok(())
    }

    /// Runs etcdctl against the member at `url`. Spaces separate the arguments in `line`.
    async fn run(&self, url: &str, line: &str) -> Result<(bool, String)> {
        let mut command = Command::new(&self.etcdctl);
        command
            .arg(format!("--endpoints={url}"))
            .args(line.split(' '))
            .current_dir(self.dir.path());
        run_to_exit(command).await
    }

    /// Records the status line of an HTTP response.
    pub async fn record_http_status(&mut self, host: &str, port: u16, path: &str) -> Result<()> {
        let exchange = async {
            let mut socket = TcpStream::connect(format!("{host}:{port}")).await?;
            let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
            socket.write_all(request.as_bytes()).await?;
            let mut response = String::new();
            socket.read_to_string(&mut response).await?;
            anyhow::Ok(response)
        };
        let response = timeout(COMMAND_WAIT, exchange).await;
        let server = || format!("{} at {host}:{port}", self.label);
        let response = response.with_context(server)?.with_context(server)?;
        self.note(response.lines().next().unwrap_or_default());
        Ok(())
    }

    /// Starts a member with these flags. Returns "serves" if it serves clients at `url`, and "exits"
    /// if it exits.
    pub async fn start_outcome(&mut self, flags: Vec<String>, url: &str) -> Result<&'static str> {
        self.start("m0", flags)?;
        let mut peer = self.members.pop().context("the member was started above")?;
        let since = Instant::now();
        while since.elapsed() < READY_WAIT {
            if peer.exit_status().is_some() {
                return Ok("exits");
            }
            if self.run(url, GET).await?.0 {
                // etcd serves clients before it listens on its metrics URLs, and exits if that
                // fails.
                if peer.wait_exit(STABLE_TIME, sleep).await.is_ok() {
                    return Ok("exits");
                }
                stop(&mut peer).await?;
                return Ok("serves");
            }
            sleep(READY_POLL).await;
        }
        bail!("the member neither served nor exited\n{}", peer.log_tail(5))
    }

    /// Whether this user may create network namespaces.
    pub async fn can_create_network_namespace(&self) -> bool {
        let mut command = Command::new("unshare");
        command.args(["--net", "true"]);
        matches!(run_to_exit(command).await, Ok((true, _)))
    }

    /// Starts a member in a network without IPv6 and records the output of a put over IPv4.
    pub async fn put_without_ipv6(&mut self, flags: Vec<String>) -> Result<()> {
        const SCRIPT: &str = r#"
            ip link set lo up
            echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6
            etcdctl=$1; shift
            "$@" > isolated.log 2>&1 &
            server=$!
            for _ in $(seq 100); do
                "$etcdctl" --endpoints=http://127.0.0.1:2379 --command-timeout=2s put key value && break
                sleep 0.1
            done 2> /dev/null
            kill $server
        "#;
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-c", SCRIPT, "sh"]);
        command.arg(&self.etcdctl).arg(&self.binary).args(flags);
        command
            .arg("--data-dir=isolated")
            .current_dir(self.dir.path());
        let (_, text) = run_to_exit(command).await?;
        self.record.push(text);
        Ok(())
    }
}

/// Returns whether the command succeeded, and its output.
async fn run_to_exit(mut command: Command) -> Result<(bool, String)> {
    let output = command::run(&mut command, "", COMMAND_WAIT).await?;
    Ok(match output.success() {
        true => (true, output.stdout),
        false => (false, output.stdout + &output.stderr),
    })
}
