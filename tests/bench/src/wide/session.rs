//! The measured member, a connection to it, and the CPU time of the current row.

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_proto::etcdserverpb::kv_client::KvClient;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use super::cpu_clock::CpuClock;
use super::data::{Data, Size};
use crate::product::RunningCluster;

/// After this time without work, a member has finished what a request has left behind, such as a garbage collection.
const SHORT_QUIET: Duration = Duration::from_millis(30);
/// The same for flushes and compactions, which have pauses.
const LONG_QUIET: Duration = Duration::from_millis(500);
/// Spreads the repetitions of a row over keys or revisions.
const SCATTERING_PRIME: usize = 7919;

pub type Connection = InterceptedService<Channel, Token>;

/// The token of a user, if authentication is enabled.
#[derive(Clone, Default)]
pub struct Token(pub Option<AsciiMetadataValue>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

pub struct Session {
    cluster: RunningCluster,
    clock: CpuClock,
    pub connection: Connection,
    /// The program that has our commands.
    pub commands: PathBuf,
    pub size: Size,
    pub data: Data,
    /// How many repetitions of the current row are complete.
    pub repetition: usize,
    /// The CPU time of the current row until its last pause.
    used: Duration,
    /// The reading of the clock at the end of the last pause. `None` during a pause.
    resumed_at: Option<Duration>,
}

impl Session {
    pub async fn open(
        cluster: RunningCluster,
        clock: CpuClock,
        commands: &Path,
        size: Size,
    ) -> Result<Session> {
        Ok(Session {
            connection: connect(&cluster, Token::default()).await?,
            cluster,
            clock,
            commands: commands.to_owned(),
            size,
            data: Data::default(),
            repetition: 0,
            used: Duration::ZERO,
            resumed_at: None,
        })
    }

    /// Kills the member, whose data nobody needs.
    pub fn close(mut self) -> Result<()> {
        let mut members = self.cluster.cluster.members.iter_mut();
        members.try_for_each(|member| member.kill())
    }

    pub fn endpoint(&self) -> String {
        self.cluster.client.endpoints.join(",")
    }

    /// Opens a further connection.
    pub async fn connect(&self, token: Token) -> Result<Connection> {
        connect(&self.cluster, token).await
    }

    pub fn kv(&self) -> KvClient<Connection> {
        KvClient::new(self.connection.clone()).max_decoding_message_size(usize::MAX)
    }

    /// A number below `count` that is different in each repetition.
    pub fn pick(&self, count: usize) -> usize {
        scatter(self.repetition, count)
    }

    /// Restarts the member. The start does not count for the row.
    pub async fn restart(&mut self) -> Result<()> {
        self.pause().await?;
        self.cluster.restart()?;
        self.connection = self.connect(Token::default()).await?;
        self.wait_for_background_work().await?;
        self.resume().await
    }

    pub fn begin_row(&mut self) -> Result<()> {
        (self.repetition, self.used) = (0, Duration::ZERO);
        self.resumed_at = Some(self.clock.read(self.pid()?)?);
        Ok(())
    }

    /// The work of the member from now until [`Session::resume`] does not count for the row.
    pub async fn pause(&mut self) -> Result<()> {
        let resumed_at = self.resumed_at.take().context("the row is paused twice")?;
        self.used += self.clock.read_when_idle(self.pid()?, SHORT_QUIET).await? - resumed_at;
        Ok(())
    }

    pub async fn resume(&mut self) -> Result<()> {
        self.clock.read_when_idle(self.pid()?, SHORT_QUIET).await?;
        self.resumed_at = Some(self.clock.read(self.pid()?)?);
        Ok(())
    }

    /// Drops a value, such as open streams. The member's work for that does not count for the row.
    pub async fn release<T>(&mut self, value: T) -> Result<()> {
        self.pause().await?;
        drop(value);
        self.resume().await
    }

    pub async fn wait_for_background_work(&self) -> Result<()> {
        self.clock.read_when_idle(self.pid()?, LONG_QUIET).await?;
        Ok(())
    }

    /// The CPU time that counts for the current row.
    pub fn used_cpu(&self) -> Result<Duration> {
        Ok(match self.resumed_at {
            Some(resumed_at) => self.used + self.clock.read(self.pid()?)? - resumed_at,
            None => self.used,
        })
    }

    fn pid(&self) -> Result<u32> {
        self.cluster.pids().pop().context("the member has ended")
    }
}

async fn connect(cluster: &RunningCluster, token: Token) -> Result<Connection> {
    let member = cluster.cluster.members.first().context("no member")?;
    let channel = Endpoint::from_shared(member.client_url())?
        .connect()
        .await?;
    Ok(InterceptedService::new(channel, token))
}

/// Maps consecutive numbers to numbers below `count` that are far apart.
pub fn scatter(number: usize, count: usize) -> usize {
    number * SCATTERING_PRIME % count
}

/// Fails if an answer is wrong, because its cost would mean nothing.
pub fn check<T: PartialEq + Debug>(what: &str, found: T, expected: T) -> Result<()> {
    ensure!(
        found == expected,
        "wrong answer: {what}: expected {expected:?}, found {found:?}"
    );
    Ok(())
}
