//! Restarts members with flags that no longer match their data, and starts members with unusual
//! addresses. The subject must start if etcd starts, and exit if etcd exits.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use mainstay_harness::member::Member;
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb as pb;
use rustix::process::Signal;
use tokio::time::sleep;

use super::in_mount_namespace;
use crate::api::tls::client::put;
use crate::support::cluster::{Cluster, Plan, stop};
use crate::support::options::Options;

/// How long it may take until a member serves or exits.
const START_WAIT: Duration = Duration::from_secs(50);
const POLL: Duration = Duration::from_millis(50);

/// The two servers to compare.
pub fn sides(options: &Options) -> [Plan; 2] {
    let (etcd, subject) = (options.etcd(), &options.subject);
    [
        Plan::new(&etcd, "etcd", 1),
        Plan::new(subject, "mainstay", 1),
    ]
}

/// Calls `outcomes` for both servers at the same time. Each call returns a list of cases, and for each case
/// whether the server runs. In each case, both servers must run or both must exit.
pub async fn compare_starts<T: std::fmt::Debug>(
    options: &Options,
    outcomes: impl AsyncFn(&Plan) -> Result<Vec<(T, bool)>>,
) -> Result<()> {
    let [etcd, subject] = sides(options);
    let (etcd, subject) = tokio::try_join!(outcomes(&etcd), outcomes(&subject))?;
    let mut differences = Vec::new();
    for ((case, expected), (_, found)) in etcd.iter().zip(&subject) {
        if expected != found {
            differences.push(format!(
                "{case:?}: etcd runs: {expected}, the subject runs: {found}"
            ));
        }
    }
    ensure!(differences.is_empty(), "{}", differences.join("\n  "));
    Ok(())
}

/// Each entry changes the flags of a member before its restart. Spaces separate the flags. A flag
/// with `=` is set, and a flag without `=` is removed from the member's command line.
const CHANGED_FLAGS: &[&str] = &[
    "--initial-cluster=",
    "--initial-cluster=nonsense",
    "--initial-cluster=m0=nonsense",
    "--initial-cluster=other=http://10.0.0.9:2380",
    "--initial-cluster=m0=http://10.0.0.9:2380",
    "--initial-cluster=a=http://10.0.0.9:1,b=http://10.0.0.9:1",
    "--initial-cluster",
    "--initial-cluster --name=renamed",
    "--name=renamed",
    "--initial-cluster-token=another",
    "--initial-cluster-state=existing",
    "--initial-cluster-state=nonsense",
    "--initial-advertise-peer-urls=http://10.0.0.9:1",
    "--initial-advertise-peer-urls=http://no.such.name.invalid:1",
    "--initial-advertise-peer-urls=nonsense",
    "--initial-advertise-peer-urls=",
    "--initial-advertise-peer-urls",
    "--discovery-srv=no.such.name.invalid",
    "--initial-cluster --discovery-srv=no.such.name.invalid",
    "--initial-cluster= --discovery-srv=no.such.name.invalid",
    "--discovery-token=t",
    "--initial-cluster --discovery-token=t --discovery-endpoints=http://127.0.0.1:1",
    "--initial-cluster --discovery-token=t --discovery-endpoints=http://127.0.0.1:1 \
     --initial-cluster-state=existing",
    "--initial-cluster --discovery-token=t --discovery-endpoints=http://127.0.0.1:1 \
     --discovery-cert=/no/such/file --discovery-user=u",
    "--initial-cluster --discovery-token=t --discovery-endpoints=a:1,",
];

pub async fn changed_flags(options: &Options) -> Result<()> {
    compare_starts(options, async |plan| {
        let mut outcomes = Vec::new();
        for flags in CHANGED_FLAGS {
            let mut cluster = Cluster::start(plan).await?;
            put(&cluster.connect(0).await?.channel, "kept").await?;
            let peer = &mut cluster.members[0];
            stop(peer).await?;
            for flag in flags.split(' ') {
                peer.drop_flag(flag.split('=').next().unwrap_or(flag));
                if flag.contains('=') {
                    peer.flags.push(flag.to_owned());
                }
            }
            let serves = try_start(&mut cluster).await?;
            if serves {
                let mut kv = cluster.connect(0).await?.kv;
                let range = pb::RangeRequest {
                    key: "kept".into(),
                    ..Default::default()
                };
                let count = kv.range(range).await?.into_inner().count;
                ensure!(count == 1, "{flags}: the member serves without its data");
            }
            outcomes.push((flags, serves));
        }
        Ok(outcomes)
    })
    .await
}

/// Starts the only member of a cluster and returns whether it serves clients.
pub async fn try_start(cluster: &mut Cluster) -> Result<bool> {
    cluster.members[0].start()?;
    let deadline = Instant::now() + START_WAIT;
    while Instant::now() < deadline {
        if cluster.members[0].exit_status().is_some() {
            return Ok(false);
        }
        if let Ok(connection) = cluster.connect(0).await
            && put(&connection.channel, "k").await.is_ok()
        {
            return Ok(true);
        }
        sleep(POLL).await;
    }
    let tail = cluster.members[0].log_tail(5);
    bail!("the member neither serves nor exits\n{tail}")
}

/// The content of the hosts file that `with_hosts` gives to a member.
const HOSTS: &str = "127.0.0.1 localhost\n127.0.0.1 node-a node-b.example node.1 xn--a\n127.0.0.2 node-c\n::1 node-six\n";

/// Gives a member its own hosts file.
fn with_hosts(peer: &mut Member, dir: &Path) -> Result<()> {
    let hosts = dir.join("hosts");
    std::fs::write(&hosts, HOSTS)?;
    let mount = format!("mount --bind {} /etc/hosts", hosts.display());
    peer.wrapper = in_mount_namespace(&mount);
    Ok(())
}

/// The address of the member in `--initial-cluster`, and its advertised address. `P` is replaced with the
/// peer port.
const ADDRESSES: &[(&str, &str)] = &[
    ("http://127.0.0.1:P", "http://127.0.0.1:P"),
    ("http://node-a:P", "http://127.0.0.1:P"),
    ("http://127.0.0.1:P", "http://node-a:P"),
    ("http://node-a:P", "http://node-b.example:P"),
    ("http://NODE-A:P", "http://node-a:P"),
    ("http://node.1:P", "http://node.1:P"),
    ("http://xn--a:P", "http://xn--a:P"),
    ("http://node-c:P", "http://127.0.0.1:P"),
    ("http://node-a:P", "http://127.0.0.1:1"),
    ("http://node-a:P", "https://node-a:P"),
    ("http://localhost:P", "http://127.0.0.1:P"),
    ("http://[::1]:P", "http://[0:0:0:0:0:0:0:1]:P"),
    ("http://node-six:P", "http://[::1]:P"),
    (
        "http://127.0.0.1:P,m0=http://node-c:P",
        "http://127.0.0.2:P,http://node-a:P",
    ),
    (
        "http://127.0.0.1:P,m0=http://node-c:P",
        "http://127.0.0.1:P",
    ),
    (
        "http://no.such.name.invalid:P",
        "http://no.such.name.invalid:P",
    ),
    ("http://no.such.name.invalid:P", "http://127.0.0.1:P"),
];

pub async fn names_and_addresses(options: &Options) -> Result<()> {
    compare_starts(options, async |plan| {
        let mut outcomes = Vec::new();
        for (listed, advertised) in ADDRESSES {
            let mut cluster = Cluster::start(plan).await?;
            stop(&mut cluster.members[0]).await?;
            std::fs::remove_dir_all(cluster.data_dir(0))?;
            let dir = cluster.dir().to_owned();
            let peer = &mut cluster.members[0];
            let with_port = |urls: &str| urls.replace(":P", &format!(":{}", peer.peer_port));
            let flags = [
                format!("--initial-cluster=m0={}", with_port(listed)),
                format!("--initial-advertise-peer-urls={}", with_port(advertised)),
            ];
            peer.set_flags(flags);
            with_hosts(peer, &dir)?;
            outcomes.push(((listed, advertised), try_start(&mut cluster).await?));
        }
        Ok(outcomes)
    })
    .await
}

/// The new member was added with a host name, but has an IP address in its flags.
pub async fn join_by_host_name(options: &Options) -> Result<()> {
    for plan in sides(options) {
        let mut cluster = Cluster::start(&plan).await?;
        let dir = cluster.dir().to_owned();
        // The leader must resolve the name of the new member.
        stop(&mut cluster.members[0]).await?;
        with_hosts(&mut cluster.members[0], &dir)?;
        cluster.members[0].start()?;
        cluster.wait_ready().await?;
        let ports = (free_port()?, free_port()?);
        let add = pb::MemberAddRequest {
            peer_ur_ls: vec![format!("http://node-a:{}", ports.1)],
            is_learner: true,
        };
        cluster.connect(0).await?.cluster.member_add(add).await?;
        cluster.add_stopped_member(&plan.binary, "m1".to_owned(), ports);
        let leader_url = cluster.members[0].peer_url();
        let peer = &mut cluster.members[1];
        let (client_url, peer_url) = (peer.client_url(), peer.peer_url());
        peer.set_flags([
            "--name=m1".to_owned(),
            format!("--listen-client-urls={client_url}"),
            format!("--advertise-client-urls={client_url}"),
            format!("--listen-peer-urls={peer_url}"),
            format!("--initial-cluster=m0={leader_url},m1={peer_url}"),
            "--initial-cluster-state=existing".to_owned(),
        ]);
        with_hosts(peer, &dir)?;
        peer.start()?;
        let what = format!("{}: the new member publishes its name", plan.label);
        let joined = wait_async(&what, START_WAIT, sleep, async || {
            let has_exited = cluster.members[1].exit_status().is_some();
            ensure!(!has_exited, "{what}: the member has exited");
            let list = pb::MemberListRequest::default();
            let list = cluster.connect(0).await?.cluster.member_list(list).await?;
            let mut members = list.get_ref().members.iter();
            Ok(members.any(|member| member.name == "m1"))
        });
        let joined = joined.await;
        joined.with_context(|| cluster.members[1].log_tail(5))?;
    }
    Ok(())
}

/// Signals that scripts or people may send to a server.
const SIGNALS: [Signal; 15] = [
    Signal::USR1,
    Signal::USR2,
    Signal::PIPE,
    Signal::ALARM,
    Signal::VTALARM,
    Signal::PROF,
    Signal::XCPU,
    Signal::XFSZ,
    Signal::IO,
    Signal::POWER,
    Signal::WINCH,
    Signal::CHILD,
    Signal::URG,
    Signal::CONT,
    Signal::HUP,
];

pub async fn signals(options: &Options) -> Result<()> {
    compare_starts(options, async |plan| {
        let mut outcomes = Vec::new();
        let mut cluster = Cluster::start(plan).await?;
        for signal in SIGNALS {
            cluster.members[0].signal(signal)?;
            sleep(Duration::from_millis(300)).await;
            let running = cluster.members[0].exit_status().is_none();
            outcomes.push((signal, running));
            if !running {
                cluster.members[0].start()?;
                cluster.wait_ready().await?;
            }
        }
        Ok(outcomes)
    })
    .await
}
