use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use mainstay_harness::cluster;
use mainstay_harness::member::{Member, STOP_LIMIT};
use mainstay_harness::ports::free_port;
use mainstay_proto::etcdserverpb::RangeRequest;
use tempfile::TempDir;
use tokio::process::Command;
use tonic::Status;

use crate::support::certificates::Certificates;
use crate::support::http_endpoint::HttpEndpoint;
use crate::support::network::Network;
use crate::support::options::Options;
use crate::support::target::Connection;

/// How long it may take until each member of a new cluster answers a linearizable read.
const READY_WAIT: Duration = Duration::from_secs(60);

/// A running cluster in a temporary directory. Its members run either etcd or the subject.
#[derive(Debug)]
pub struct Cluster {
    /// The name in messages: `etcd`, `subject` or `mainstay`.
    pub label: &'static str,
    pub members: Vec<Member>,
    /// Certificates for clients, if the members use TLS.
    pub certificates: Option<Certificates>,
    /// Ports of the listeners for metrics and probes, if there are any.
    pub metrics_ports: Vec<u16>,
    /// The network between the members, if each has its own network namespace. This field is dropped after `members`.
    pub network: Option<Network>,
    dir: TempDir,
}

/// What to start: the binary, the number of members, and additional flags.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    pub binary: PathBuf,
    pub label: &'static str,
    pub size: usize,
    pub flags: Vec<String>,
    /// TLS for clients and peers, both with client certificates.
    pub tls: bool,
    /// With TLS: the members do not require certificates from clients.
    pub without_client_certificates: bool,
    /// Adds a listener without TLS for metrics and probes to every member.
    pub metrics: bool,
    /// Runs each member in its own network namespace, so that it can be disconnected.
    pub network: bool,
}

impl Plan {
    pub fn new(binary: &Path, label: &'static str, size: usize) -> Self {
        Self {
            binary: binary.to_owned(),
            label,
            size,
            ..Self::default()
        }
    }

    pub fn tls(mut self, tls: bool) -> Self {
        self.tls = tls;
        self
    }

    pub fn without_client_certificates(mut self) -> Self {
        self.without_client_certificates = true;
        self
    }

    pub fn network(mut self) -> Self {
        self.network = true;
        self
    }

    pub fn flag(mut self, flag: impl Into<String>) -> Self {
        self.flags.push(flag.into());
        self
    }
}

/// A member before its first start.
#[derive(Clone, Debug)]
pub struct NewMember {
    pub name: String,
    pub data_dir: PathBuf,
    pub peer_url: String,
    /// The value of `--initial-cluster`.
    pub initial_cluster: String,
}

impl NewMember {
    pub fn restore_flags(&self) -> [String; 4] {
        [
            format!("--name={}", self.name),
            format!("--data-dir={}", self.data_dir.display()),
            format!("--initial-cluster={}", self.initial_cluster),
            format!("--initial-advertise-peer-urls={}", self.peer_url),
        ]
    }
}

impl Cluster {
    /// Starts all members and waits until each answers a linearizable read.
    pub async fn start(plan: &Plan) -> Result<Self> {
        Self::start_prepared(plan, async |_| Ok(())).await
    }

    /// Starts etcd and the subject with the same flags. They use TLS if this test program runs with `--tls`.
    pub async fn start_both(options: &Options, size: usize, flags: &[&str]) -> Result<[Self; 2]> {
        let plan = |binary: &Path, label| Plan {
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            ..Plan::new(binary, label, size).tls(options.flags.tls)
        };
        let reference = plan(&options.etcd(), "etcd");
        let subject = plan(options.subject(), "subject");
        let (reference, subject) = tokio::join!(Self::start(&reference), Self::start(&subject));
        Ok([reference?, subject?])
    }

    /// Like [`Self::start`], but calls `prepare` before the start of each member, for example to
    /// fill its data directory.
    pub async fn start_prepared(
        plan: &Plan,
        prepare: impl AsyncFn(&NewMember) -> Result<()>,
    ) -> Result<Self> {
        let mut cluster = Self::new(plan)?;
        let initial_cluster = cluster::initial_cluster(&cluster.members);
        for member in &mut cluster.members {
            let new_member = NewMember {
                name: member.name.clone(),
                data_dir: member.data(),
                peer_url: member.peer_url(),
                initial_cluster: initial_cluster.clone(),
            };
            prepare(&new_member).await?;
            member.start()?;
        }
        cluster.wait_ready().await?;
        Ok(cluster)
    }

    /// A cluster whose members have not started.
    pub fn new(plan: &Plan) -> Result<Self> {
        let dir = TempDir::with_prefix("mainstay-wire-")?;
        let certificates = plan.tls.then(|| Certificates::new(dir.path()));
        let certificates = certificates.transpose()?;
        let network = plan.network.then(|| Network::create(plan.size));
        let network = network.transpose()?;
        let mut members = cluster::new_members(&plan.binary, dir.path(), plan.size, free_port)?;
        for (at, member) in members.iter_mut().enumerate() {
            member.secure = plan.tls;
            if let Some(network) = &network {
                member.host = network.address(at);
                member.wrapper = network.wrapper(at);
            }
        }
        cluster::form(&mut members);
        let mut metrics_ports = Vec::new();
        for member in &mut members {
            if plan.metrics {
                let port = free_port()?;
                member.set_flags([format!("--listen-metrics-urls=http://127.0.0.1:{port}")]);
                metrics_ports.push(port);
            }
            if let Some(certificates) = &certificates {
                let mut flags = certificates.issue_for_member(&member.name)?;
                flags.retain(|flag| {
                    !(plan.without_client_certificates && is_client_auth_flag(flag))
                });
                member.flags.extend(flags);
            }
            member.flags.extend(plan.flags.iter().cloned());
        }
        Ok(Self {
            label: plan.label,
            members,
            certificates,
            metrics_ports,
            network,
            dir,
        })
    }

    /// Waits until every member answers a linearizable read. Fails if a member was killed and not
    /// started again.
    pub async fn wait_ready(&mut self) -> Result<()> {
        let certificates = self.certificates.as_ref();
        let probe = async |_, member: &Member| is_ready(member, certificates).await;
        let ready = cluster::wait_ready(&mut self.members, READY_WAIT, tokio::time::sleep, probe);
        ready
            .await
            .map_err(|error| anyhow!("{} {error}", self.label))
    }

    pub fn kill_all(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::kill)
    }

    /// Starts every member that does not run, and waits until all serve clients.
    pub async fn start_all(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::start)?;
        self.wait_ready().await
    }

    /// Kills a member and deletes its data. Then runs a restore or an import with the flags of that member.
    pub async fn fill(&mut self, at: usize, command: &mut Command) -> Result<()> {
        command.arg(format!(
            "--initial-cluster={}",
            cluster::initial_cluster(&self.members)
        ));
        let member = &mut self.members[at];
        member.kill()?;
        if member.data().exists() {
            std::fs::remove_dir_all(member.data())?;
        }
        command.args([
            "--name",
            &member.name,
            "--initial-advertise-peer-urls",
            &member.peer_url(),
        ]);
        crate::support::command::output(command.arg("--data-dir").arg(member.data()))
            .await
            .map(drop)
    }

    /// Connects to a member.
    pub async fn connect(&self, member: usize) -> Result<Connection> {
        match self.members.get(member) {
            Some(member) => Connection::open(member, self.certificates.as_ref()).await,
            None => bail!("there is no member {member}"),
        }
    }

    /// Adds a member without starting it. It has no flags except its data directory.
    pub fn add_stopped_member(&mut self, binary: &Path, name: String, ports: (u16, u16)) {
        let mut member = Member::local(binary, name, ports, self.dir.path());
        member.drop_flag("--name");
        self.members.push(member);
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The data directory of a member.
    pub fn data_dir(&self, member: usize) -> PathBuf {
        self.dir.path().join(format!("m{member}.data"))
    }

    /// All client URLs, separated by commas, for `--endpoints` of etcdctl.
    pub fn endpoints(&self) -> String {
        let urls: Vec<String> = self.members.iter().map(Member::client_url).collect();
        urls.join(",")
    }

    /// `--endpoints` and the TLS flags for a command like etcdctl.
    pub fn command_flags(&self) -> Vec<String> {
        let mut flags = vec![format!("--endpoints={}", self.endpoints())];
        let certificates = self.certificates.iter();
        flags.extend(certificates.flat_map(Certificates::command_flags));
        flags
    }

    /// Where a member serves HTTP/1.1 for clients.
    pub fn http_endpoint(&self, member: usize) -> HttpEndpoint {
        let certificates = self.certificates.as_ref();
        let tls = certificates.map(|certificates| certificates.http_config.clone());
        HttpEndpoint::new(self.members[member].client_port, tls)
    }

    /// Reports the first member that has exited by itself, with the end of its log.
    pub fn exit_report(&mut self) -> Option<String> {
        let report = self.members.iter_mut().find_map(Member::exit_report)?;
        Some(format!("{} {report}", self.label))
    }
}

/// If `result` is an error, adds reports about members that have exited by themselves. There is at most one
/// report for each cluster. It has the name of the first such member and the end of its log.
pub fn with_exit_reports(result: Result<()>, clusters: &mut [Cluster]) -> Result<()> {
    result.map_err(|error| {
        let exited = clusters.iter_mut().filter_map(Cluster::exit_report);
        let reports = exited.collect::<Vec<_>>().join("\n");
        anyhow!("{error:#}\n{reports}")
    })
}

/// Whether a flag makes a member require client certificates.
fn is_client_auth_flag(flag: &str) -> bool {
    flag.starts_with("--client-cert-auth") || flag.starts_with("--trusted-ca-file")
}

/// Sends SIGTERM, unless the member has exited already, and waits until it has exited.
pub async fn stop(member: &mut Member) -> Result<ExitStatus> {
    if member.exit_status().is_none() {
        member.terminate()?;
    }
    member.wait_exit(STOP_LIMIT, tokio::time::sleep).await
}

async fn is_ready(member: &Member, certificates: Option<&Certificates>) -> bool {
    let attempt = async {
        let mut kv = Connection::open(member, certificates).await.ok()?.kv;
        let request = RangeRequest {
            key: "ready".into(),
            ..RangeRequest::default()
        };
        // With authentication, the member does the linearizable read before it checks the user. So the
        // error about the user also shows that the member is ready.
        let shows_readiness = |error: Status| {
            ["user name is empty", "permission denied"]
                .iter()
                .any(|text| error.message().contains(text))
        };
        Some(
            kv.range(request)
                .await
                .map_or_else(shows_readiness, |_| true),
        )
    };
    let answer = tokio::time::timeout(Duration::from_secs(2), attempt).await;
    matches!(answer, Ok(Some(true)))
}
