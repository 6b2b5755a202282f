//! Three members with authentication enabled. They restart before each case.

use std::{
    fs, mem,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, bail};
use mainstay_harness::member::Member;
use mainstay_pki::{Authority, Leaf};
use mainstay_proto::etcdserverpb::{self as pb, auth_client::AuthClient};
use rustix::{
    fs::{Advice, fadvise},
    process::{Pid, Resource, Rlimit, prlimit},
};
use tokio::time::{Instant, sleep};
use tonic::metadata::{Ascii, MetadataValue};

use super::{
    raft_health::{ELECTION_MILLIS, Heartbeats},
    wire::tls,
};
use crate::{
    cluster::{Cluster, HEAL_TIMEOUT, Setup},
    connection::Connection,
    convert,
    options::Options,
};

const QUOTA_BYTES: u64 = 32 << 30;
/// The default follows the memory of the machine, but the budgets of the cases are fixed.
const CACHE_BYTES: u64 = 64 << 20;

/// Each member also listens on these loopback addresses, with the same port as on 127.0.0.1.
pub const TLS_ADDRESS: [u8; 4] = [127, 0, 0, 2];
pub const METRICS_ADDRESS: [u8; 4] = [127, 0, 0, 3];

/// The limit of a member's address space, to protect the machine. The limit is not set for etcd,
/// which maps more memory than this when it starts.
const ADDRESS_SPACE_MAX: u64 = 8 << 30;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(50);

pub const USER: &str = "root";
pub const PASSWORD: &str = "the password of the ordinary client";

/// A running cluster, and the settings that its clients need.
pub struct TestCluster {
    pub cluster: Cluster,
    pub heartbeats: Heartbeats,
    tls: Arc<rustls::ClientConfig>,
    is_long: bool,
    is_etcd: bool,
    directory: PathBuf,
    /// Whether the data and logs are kept, for example because a case failed.
    keeps_directory: bool,
}

/// What a client needs to connect to the members.
#[derive(Clone)]
pub struct Target {
    pub ports: Vec<u16>,
    pub token: MetadataValue<Ascii>,
    pub tls: Arc<rustls::ClientConfig>,
    /// Whether the user set `--long`.
    pub is_long: bool,
}

impl Target {
    /// Opens a new connection to each member.
    pub fn connect(&self) -> anyhow::Result<Vec<Connection>> {
        let members = (0..).zip(&self.ports);
        members
            .map(|(index, port)| Connection::new(index, *port))
            .collect()
    }

    /// The port of the member that a client uses. Clients are distributed over the members.
    pub fn port(&self, client: usize) -> u16 {
        self.ports[client % self.ports.len()]
    }

    /// Adds the token of a logged-in client to a request.
    pub fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.metadata_mut().insert("token", self.token.clone());
        request
    }

    /// Returns `long` if the user set `--long`, otherwise `short`.
    pub fn scale(&self, short: usize, long: usize) -> usize {
        if self.is_long { long } else { short }
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        let killed = self.cluster.members.iter_mut().try_for_each(Member::kill);
        if killed.is_ok() && !self.keeps_directory {
            let _ = fs::remove_dir_all(&self.directory);
            let _ = self.directory.parent().map(fs::remove_dir);
        }
    }
}

impl TestCluster {
    /// Starts the members with their data in `folder` below `options.directory`, and enables authentication.
    pub async fn start(options: &Options, folder: &str) -> anyhow::Result<TestCluster> {
        let directory = options.directory.join(folder);
        fs::create_dir_all(&directory)?;
        let authority = Authority::new("abuse")?;
        let leaf = Leaf {
            names: vec!["127.0.0.2".into()],
            ..Leaf::default()
        };
        let pair = authority.write(&directory, "member", &leaf)?;
        let (cert, key) = (pair.cert.display(), pair.key.display());
        let setup = Setup {
            flags: vec![format!("--cert-file={cert}"), format!("--key-file={key}")],
            ..Setup::without_mounts(3)
        };
        let mut cluster = Cluster::prepare(options, &setup, &directory)?;
        let heartbeats = Heartbeats::new(&options.flags);
        for member in &mut cluster.members {
            configure(member, heartbeats);
        }
        let started = cluster.recover().await;
        started.context("the cluster did not start")?;
        enable_authentication(cluster.probe(0)).await?;
        Ok(TestCluster {
            cluster,
            heartbeats,
            tls: tls::client_config(&authority.pem())?,
            is_long: options.flags.long,
            is_etcd: options.is_etcd(),
            directory,
            keeps_directory: options.flags.keep,
        })
    }

    /// Runs a check. If it fails or panics, the data and logs are kept.
    pub fn run_check(
        &mut self,
        check: impl FnOnce(&mut TestCluster) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let previous_value = mem::replace(&mut self.keeps_directory, true);
        check(self)?;
        self.keeps_directory = previous_value;
        Ok(())
    }

    /// Restarts all members and waits until a client can log in to each. With `drop_cache`, the
    /// members' files are no longer in the page cache when the members start.
    pub async fn restart(&mut self, drop_cache: bool) -> anyhow::Result<Target> {
        for member in &mut self.cluster.members {
            member.kill()?;
            if drop_cache {
                drop_page_cache(&member.data())?;
            }
        }
        for member in &mut self.cluster.members {
            member.start()?;
            if !self.is_etcd {
                limit_address_space(member)?;
            }
        }
        let mut token = String::new();
        for member in 0..self.cluster.members.len() {
            token = self.log_in_with_retries(member).await?;
        }
        let members = self.cluster.members.iter();
        Ok(Target {
            ports: members.map(|member| member.client_port).collect(),
            token: token.parse()?,
            tls: self.tls.clone(),
            is_long: self.is_long,
        })
    }

    pub fn pids(&self) -> anyhow::Result<Vec<u32>> {
        let pids = self.cluster.members.iter().map(Member::pid);
        let pids: Option<Vec<u32>> = pids.collect();
        pids.context("a member is not running")
    }

    async fn log_in_with_retries(&mut self, index: usize) -> anyhow::Result<String> {
        let deadline = Instant::now() + HEAL_TIMEOUT;
        let connection = self.cluster.connect()?.swap_remove(index);
        loop {
            let member = &mut self.cluster.members[index];
            if let Some(report) = member.exit_report() {
                bail!(report);
            }
            let reason = match tokio::time::timeout(LOGIN_TIMEOUT, log_in(&connection)).await {
                Ok(Ok(token)) => return Ok(token),
                Ok(Err(error)) => format!("{error:#}"),
                Err(_) => "no response".to_owned(),
            };
            if Instant::now() > deadline {
                bail!("cannot log in to member {index} after {HEAL_TIMEOUT:?}: {reason}");
            }
            sleep(PAUSE).await;
        }
    }
}

/// Logs in, reads a key with the token and returns the token.
pub async fn log_in(connection: &Connection) -> anyhow::Result<String> {
    let (name, password) = (USER.into(), PASSWORD.into());
    let request = pb::AuthenticateRequest { name, password };
    let mut auth = AuthClient::new(connection.channel());
    let token = auth.authenticate(request).await?.into_inner().token;
    let mut read = tonic::Request::new(convert::range("health", "", 0, 0, false));
    read.metadata_mut().insert("token", token.parse()?);
    connection.kv().range(read).await?;
    Ok(token)
}

async fn enable_authentication(connection: &Connection) -> anyhow::Result<()> {
    let mut auth = AuthClient::new(connection.channel());
    let user = pb::AuthUserAddRequest {
        name: USER.into(),
        password: PASSWORD.into(),
        ..Default::default()
    };
    auth.user_add(user).await?;
    let role = "root".to_owned();
    let add = pb::AuthRoleAddRequest { name: role.clone() };
    auth.role_add(add).await?;
    let user = USER.into();
    let grant = pb::AuthUserGrantRoleRequest { user, role };
    auth.user_grant_role(grant).await?;
    auth.auth_enable(pb::AuthEnableRequest {}).await?;
    Ok(())
}

fn configure(member: &mut Member, heartbeats: Heartbeats) {
    let port = member.client_port;
    let url = |scheme, [a, b, c, d]: [u8; 4]| format!("{scheme}://{a}.{b}.{c}.{d}:{port}");
    let clients = [url("http", [127, 0, 0, 1]), url("https", TLS_ADDRESS)];
    member.set_flags([
        format!("--listen-client-urls={}", clients.join(",")),
        format!("--heartbeat-interval={}", heartbeats.interval.as_millis()),
        format!("--election-timeout={ELECTION_MILLIS}"),
        format!("--listen-metrics-urls={}", url("http", METRICS_ADDRESS)),
        // With `--long`, the clients write more than the default quota of 2 GiB.
        format!("--quota-backend-bytes={QUOTA_BYTES}"),
        format!("--cache-bytes={CACHE_BYTES}"),
    ]);
}

fn limit_address_space(member: &Member) -> anyhow::Result<()> {
    let pid = i32::try_from(member.pid().context("the member is not running")?)?;
    let limit = Rlimit {
        current: Some(ADDRESS_SPACE_MAX),
        maximum: Some(ADDRESS_SPACE_MAX),
    };
    let limited = prlimit(Pid::from_raw(pid), Resource::As, limit);
    limited.context("cannot limit the address space of a member")?;
    Ok(())
}

/// Removes all files below a directory from the page cache.
fn drop_page_cache(directory: &Path) -> anyhow::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            drop_page_cache(&path)?;
        } else {
            let file = fs::File::open(&path)?;
            // Sync first: the kernel does not drop pages that are not on the disk yet.
            file.sync_all()?;
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}
