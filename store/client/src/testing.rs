//! A real member for the integration tests of your program. For unit tests, see [`Object::new`](crate::resource::Object::new).
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let member = mainstay_client::testing::Member::start().await?;
//! member.client().put("greeting", "hello").await?;
//! # Ok(()) }
//! ```

mod link;

use std::ffi::OsString;
use std::fmt::Debug;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::client::Client;
pub use link::Link;

/// The path of the program. The default is `mainstay` in `PATH`.
const PROGRAM_VARIABLE: &str = "MAINSTAY_TEST_PROGRAM";
/// Another test can take a free port before the member listens on it.
const ATTEMPTS: u32 = 3;
const START_LIMIT: Duration = Duration::from_secs(60);
/// How long [`eventually`] waits.
const WAIT_LIMIT: Duration = Duration::from_secs(30);
const PROBE_LIMIT: Duration = Duration::from_secs(2);
const PROBE_PAUSE: Duration = Duration::from_millis(10);
/// How much of the log an error shows.
const LOG_LINES: usize = 5;

/// Repeats `read` until `is_wanted` accepts its result, and returns that result. Failed reads are repeated too.
///
/// ```no_run
/// # use mainstay_client::{resource::{Resource, Resources}, testing::eventually};
/// # async fn example<R: Resource + std::fmt::Debug>(sites: Resources<R>) where R::Status: std::fmt::Debug {
/// eventually(|| sites.list(), |sites| sites.len() == 2).await;
/// eventually(|| sites.reported_error("shop"), Option::is_some).await;
/// # }
/// ```
///
/// # Panics
/// After 30 seconds, with the last result.
pub async fn eventually<T: Debug, E: Debug, F>(
    mut read: impl FnMut() -> F,
    is_wanted: impl Fn(&T) -> bool,
) -> T
where
    F: IntoFuture<Output = Result<T, E>>,
{
    let deadline = tokio::time::Instant::now() + WAIT_LIMIT;
    loop {
        match read().await {
            Ok(value) if is_wanted(&value) => return value,
            last => assert!(
                tokio::time::Instant::now() < deadline,
                "after {WAIT_LIMIT:?}, the result is still {last:#?}"
            ),
        }
        tokio::time::sleep(PROBE_PAUSE).await;
    }
}

/// A cluster of one member, with free ports on the loopback address and a temporary directory. Tests can run many at once.
/// Dropping it kills the member and deletes its data.
#[derive(Debug)]
pub struct Member {
    program: OsString,
    name: String,
    endpoint: String,
    peer_url: String,
    client: Client,
    process: Option<Child>,
    folder: TempDir,
}

impl Member {
    /// Starts the program in the variable `MAINSTAY_TEST_PROGRAM`, or else `mainstay` from `PATH`, and waits until it serves.
    pub async fn start() -> io::Result<Member> {
        Member::start_program(
            std::env::var_os(PROGRAM_VARIABLE).unwrap_or_else(|| "mainstay".into()),
        )
        .await
    }

    /// Like [`Member::start`], with this program. It may also be `etcd`.
    pub async fn start_program(program: impl Into<OsString>) -> io::Result<Member> {
        let program = program.into();
        let mut attempt = 1;
        loop {
            let mut member = Member::new(program.clone())?;
            match member.restart().await {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof && attempt < ATTEMPTS => {
                    attempt += 1
                }
                result => return result.map(|()| member),
            }
        }
    }

    fn new(program: OsString) -> io::Result<Member> {
        let (for_clients, for_peers) = (
            TcpListener::bind("127.0.0.1:0")?,
            TcpListener::bind("127.0.0.1:0")?,
        );
        let endpoint = format!("http://{}", for_clients.local_addr()?);
        Ok(Member {
            program,
            name: format!("test-{:016x}", rand::random::<u64>()),
            client: Client::builder()
                .endpoint(&endpoint)
                .build()
                .map_err(io::Error::other)?,
            endpoint,
            peer_url: format!("http://{}", for_peers.local_addr()?),
            process: None,
            folder: tempfile::Builder::new()
                .prefix("mainstay-test-")
                .tempdir()?,
        })
    }

    /// A client of this member. All results are clones of one client. For several replicas that share nothing, see [`Member::link`].
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// A new way to this member, which you can cut.
    pub async fn link(&self) -> io::Result<Link> {
        Link::to(self.endpoint.trim_start_matches("http://").to_owned()).await
    }

    /// The URL for clients, such as for the variable `MAINSTAY_ENDPOINTS` of a process that your test starts.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Kills the member, as in an outage. Its data stays.
    pub fn stop(&mut self) -> io::Result<()> {
        let Some(mut process) = self.process.take() else {
            return Ok(());
        };
        process.kill()?;
        process.wait().map(drop)
    }

    /// Kills the member if it runs, and starts it again with its data and its endpoint.
    pub async fn restart(&mut self) -> io::Result<()> {
        self.stop()?;
        let log = File::create(self.path("log"))?;
        let mut command = self.command();
        command.args(self.identity_flags());
        command.args([
            "--listen-client-urls",
            &self.endpoint,
            "--advertise-client-urls",
            &self.endpoint,
        ]);
        command.args(["--listen-peer-urls", &self.peer_url]);
        let process = command.stdout(log.try_clone()?).stderr(log).spawn();
        self.process = Some(process.map_err(|error| self.cannot_run(&error))?);
        match tokio::time::timeout(START_LIMIT, self.wait_until_serving()).await {
            Ok(result) => result,
            Err(_) => Err(self.failure(
                ErrorKind::TimedOut,
                &format!("does not serve after {START_LIMIT:?}"),
            )),
        }
    }

    /// Saves a backup, which replaces the last one.
    pub async fn back_up(&self) -> io::Result<()> {
        let mut command = self.command();
        command
            .args(["snapshot", "save", "--endpoints", &self.endpoint])
            .arg(self.path("backup.db"));
        self.run(command).await
    }

    /// Replaces the member by one that was restored from the last [backup](Member::back_up).
    pub async fn restore(&mut self) -> io::Result<()> {
        self.stop()?;
        fs::remove_dir_all(self.path("data"))?;
        let mut command = self.command();
        command
            .args(["snapshot", "restore"])
            .arg(self.path("backup.db"))
            .args(self.identity_flags());
        self.run(command).await?;
        self.restart().await
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The variables of the caller may name a real cluster.
    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .stdin(Stdio::null());
        command
    }

    fn identity_flags(&self) -> [OsString; 5] {
        [
            format!("--name={}", self.name).into(),
            format!("--initial-advertise-peer-urls={}", self.peer_url).into(),
            format!("--initial-cluster={}={}", self.name, self.peer_url).into(),
            "--data-dir".into(),
            self.path("data").into(),
        ]
    }

    async fn run(&self, command: Command) -> io::Result<()> {
        let output = tokio::process::Command::from(command)
            .kill_on_drop(true)
            .output()
            .await;
        let output = output.map_err(|error| self.cannot_run(&error))?;
        match output.status.success() {
            true => Ok(()),
            false => Err(io::Error::other(
                String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            )),
        }
    }

    async fn wait_until_serving(&mut self) -> io::Result<()> {
        loop {
            if let Some(status) = self
                .process
                .as_mut()
                .map(Child::try_wait)
                .transpose()?
                .flatten()
            {
                return Err(self.failure(
                    ErrorKind::UnexpectedEof,
                    &format!("has ended with {status}"),
                ));
            }
            if self.serves().await {
                return Ok(());
            }
            tokio::time::sleep(PROBE_PAUSE).await;
        }
    }

    /// The name shows that no member of another test has taken the port.
    async fn serves(&self) -> bool {
        let builder = Client::builder()
            .endpoint(&self.endpoint)
            .deadline(PROBE_LIMIT);
        let Ok(client) = builder.connect_to_first().await else {
            return false;
        };
        match client.cluster().members().await {
            Ok(list) => list.members.iter().any(|member| member.name == self.name),
            // The test has enabled authentication, and restarted the member.
            Err(error) => error.is_denied(),
        }
    }

    fn cannot_run(&self, error: &io::Error) -> io::Error {
        let advice =
            format!("install Mainstay, or set {PROGRAM_VARIABLE} to the path of its program");
        io::Error::new(
            error.kind(),
            format!("cannot run {}: {error}; {advice}", self.program.display()),
        )
    }

    fn failure(&self, kind: ErrorKind, what: &str) -> io::Error {
        let log = fs::read_to_string(self.path("log"))
            .unwrap_or_else(|error| format!("cannot read the log: {error}"));
        let lines = Vec::from_iter(log.lines());
        let last = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
        io::Error::new(kind, format!("{} {what}:\n{last}", self.program.display()))
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Err(error) = self.stop() {
            tracing::warn!(%error, "cannot kill the member of a test");
        }
    }
}
