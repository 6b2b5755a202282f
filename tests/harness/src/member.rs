//! A server process: a member of a cluster of etcd or Mainstay.

mod log;

use std::fs::OpenOptions;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::command::remove_etcd_variables;
use crate::process::{self, POLL};

/// A member must exit within this time after SIGTERM.
pub const STOP_LIMIT: Duration = Duration::from_secs(15);
/// How long the threads of a process may take to stop after SIGSTOP. A running fdatasync cannot be
/// interrupted.
const PAUSE_LIMIT: Duration = Duration::from_secs(20);
/// When a member has exited, the report contains this many lines of its log.
pub(crate) const REPORTED_LINES: usize = 15;

/// A member, which can be started again with the same flags and data. Dropping it kills the process.
#[derive(Debug)]
pub struct Member {
    pub name: String,
    pub program: PathBuf,
    /// In the form `--flag=value`.
    pub flags: Vec<String>,
    pub environment: Vec<(String, String)>,
    /// Empty, or a command that starts the program. The command must exec the program without a fork.
    pub wrapper: Vec<String>,
    /// The host on which the member listens for clients.
    pub host: String,
    pub client_port: u16,
    pub peer_port: u16,
    /// The URL that other members use, if it is not [`Member::peer_url`]: a relay, or a host name.
    pub advertised_peer_url: Option<String>,
    /// Whether the client URL is https.
    pub secure: bool,
    /// The file that gets stdout and stderr of the process. Each start appends to this file.
    pub log: PathBuf,
    /// Start the process in a process group of its own, so that it does not get the signal of Ctrl-C.
    pub own_group: bool,
    /// The length of the log file before the last start.
    log_start: u64,
    child: Option<Child>,
    is_paused: bool,
}

impl Member {
    /// A member that is not started yet. `ports` are the client port and the peer port. The log file is in
    /// `folder`.
    pub fn new(
        program: &Path,
        name: String,
        ports: (u16, u16),
        flags: Vec<String>,
        folder: &Path,
    ) -> Member {
        let url = flags
            .iter()
            .find_map(|flag| flag.strip_prefix("--listen-client-urls="))
            .unwrap_or_default();
        // There may be several URLs, separated by commas.
        let first = url.split(',').next().unwrap_or_default();
        let host = first
            .split_once("://")
            .and_then(|(_, authority)| authority.rsplit_once(':'));
        Member {
            host: host.map_or("127.0.0.1", |(host, _)| host).to_owned(),
            client_port: ports.0,
            peer_port: ports.1,
            advertised_peer_url: None,
            secure: url.starts_with("https"),
            log: folder.join(format!("{name}.log")),
            name,
            program: program.to_owned(),
            flags,
            environment: Vec::new(),
            wrapper: Vec::new(),
            own_group: false,
            log_start: 0,
            child: None,
            is_paused: false,
        }
    }

    /// A member on loopback, with its data directory and its log file in `folder`. It gets the flags for its URLs
    /// from [`crate::cluster::form`].
    pub fn local(program: &Path, name: String, ports: (u16, u16), folder: &Path) -> Member {
        let data = folder.join(format!("{name}.data"));
        let flags = vec![
            format!("--name={name}"),
            format!("--data-dir={}", data.display()),
        ];
        Member::new(program, name, ports, flags, folder)
    }

    /// Sets the flags for the URLs of the member, and for the new cluster that it belongs to.
    pub fn set_cluster_flags(&mut self, initial_cluster: &str) {
        self.set_client_urls(self.secure);
        self.set_flags([
            format!("--listen-peer-urls={}", self.peer_url()),
            format!("--initial-advertise-peer-urls={}", self.url_for_peers()),
            format!("--initial-cluster={initial_cluster}"),
            "--initial-cluster-state=new".to_owned(),
        ]);
    }

    /// Sets the flags for the client URL, with or without TLS. The flags for peers stay as they are.
    pub fn set_client_urls(&mut self, secure: bool) {
        self.secure = secure;
        let url = self.client_url();
        self.set_flags(["listen", "advertise"].map(|kind| format!("--{kind}-client-urls={url}")));
    }

    pub fn set_data(&mut self, data: &Path) {
        self.set_flags([format!("--data-dir={}", data.display())]);
    }

    pub(crate) fn url_for_peers(&self) -> String {
        let advertised = self.advertised_peer_url.clone();
        advertised.unwrap_or_else(|| self.peer_url())
    }

    pub fn client_url(&self) -> String {
        let scheme = if self.secure { "https" } else { "http" };
        format!("{scheme}://{}", self.endpoint())
    }

    /// `host:port` for clients.
    pub fn endpoint(&self) -> String {
        format!("{}:{}", self.host, self.client_port)
    }

    /// The URL on which the member listens for other members.
    pub fn peer_url(&self) -> String {
        let scheme = if self.secure { "https" } else { "http" };
        format!("{scheme}://{}:{}", self.host, self.peer_port)
    }

    /// The data directory.
    pub fn data(&self) -> PathBuf {
        let data = self
            .flags
            .iter()
            .find_map(|flag| flag.strip_prefix("--data-dir="));
        PathBuf::from(data.unwrap_or_default())
    }

    /// Sets flags for the next start. A flag that already exists gets the new value.
    pub fn set_flags(&mut self, flags: impl IntoIterator<Item = String>) {
        for flag in flags {
            self.drop_flag(flag.split('=').next().unwrap_or_default());
            self.flags.push(flag);
        }
    }

    pub fn drop_flag(&mut self, name: &str) {
        self.flags
            .retain(|flag| flag.split('=').next() != Some(name));
    }

    /// Starts the process unless it is running.
    pub fn start(&mut self) -> Result<()> {
        if self.child.is_some() && self.exit_status().is_none() {
            return Ok(());
        }
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.with_context(|| format!("cannot write {}", self.log.display()))?;
        self.log_start = log.metadata()?.len();
        let mut command = match self.wrapper.as_slice() {
            [] => Command::new(&self.program),
            [wrapper, arguments @ ..] => {
                let mut command = Command::new(wrapper);
                command.args(arguments).arg(&self.program);
                command
            }
        };
        // etcd and Mainstay read ETCD_* variables, and they refuse a flag whose variable is also set.
        remove_etcd_variables(&mut command);
        command
            .args(&self.flags)
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        if self.own_group {
            command.process_group(0);
        }
        let child = command.spawn();
        self.child = Some(child.with_context(|| format!("start {}", self.program.display()))?);
        self.is_paused = false;
        Ok(())
    }

    /// The process id. `None` before the first start, and after `kill`, `stop` or `wait_exit` has ended the process.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// The exit status, if the process has exited. `None` after `kill`, `stop` or `wait_exit` has ended it.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.as_mut()?.try_wait().ok().flatten()
    }

    /// If the process has exited by itself, its status and the end of its log.
    pub fn exit_report(&mut self) -> Option<String> {
        let status = self.exit_status()?;
        let (name, log) = (&self.name, self.log.display());
        let tail = self.log_tail(REPORTED_LINES);
        Some(format!(
            "{name} exited with {status}; last lines of {log}:\n{tail}"
        ))
    }

    /// Sends SIGKILL and waits for the exit. Works for paused processes too.
    pub fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        self.is_paused = false;
        Ok(())
    }

    /// Sends SIGTERM without waiting.
    pub fn terminate(&self) -> Result<()> {
        self.signal(Signal::TERM)
    }

    /// Sends SIGTERM and waits for the exit. If the process does not exit in time, kills it and returns an error.
    pub fn stop(&mut self) -> Result<()> {
        if self.child.is_none() || self.exit_status().is_some() {
            return Ok(());
        }
        self.terminate()?;
        let what = format!("{} exits after SIGTERM", self.name);
        let has_exited = || Ok(self.exit_status().is_some());
        let result = process::wait_uninterrupted(&what, STOP_LIMIT, has_exited);
        self.kill()?;
        result.map(drop)
    }

    /// Waits until the process exits. `sleep` is the sleep function of the caller's runtime.
    pub async fn wait_exit<F: Future>(
        &mut self,
        limit: Duration,
        sleep: impl Fn(Duration) -> F,
    ) -> Result<ExitStatus> {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(status) = self.exit_status() {
                self.child = None;
                return Ok(status);
            }
            if Instant::now() > deadline {
                bail!("{} is still running after {limit:?}", self.name);
            }
            sleep(POLL).await;
        }
    }

    /// Sends SIGSTOP and waits until all threads have stopped.
    pub fn pause(&mut self) -> Result<()> {
        self.signal(Signal::STOP)?;
        self.is_paused = true;
        let pid = self.pid().unwrap_or_default();
        let what = format!("all threads of {} stop", self.name);
        process::wait_uninterrupted(&what, PAUSE_LIMIT, || process::is_stopped(pid)).map(drop)
    }

    /// Resumes a paused process.
    pub fn resume(&mut self) -> Result<()> {
        if self.is_paused {
            self.signal(Signal::CONT)?;
            self.is_paused = false;
        }
        Ok(())
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid = self.pid().and_then(|pid| i32::try_from(pid).ok());
        let pid = pid.and_then(Pid::from_raw);
        let pid = pid.with_context(|| format!("{} is not running", self.name))?;
        kill_process(pid, signal)?;
        Ok(())
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            eprintln!("cannot kill {}: {error:#}", self.name);
        }
    }
}
