//! For each injected fault, the first finding of `doctor` names it and its member. The data is in memory, so the disk of the
//! machine causes no finding.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use mainstay_client::Client;
use mainstay_client::maintenance::{Alarm, AlarmKind};
use mainstay_harness::background::Background;
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;
use mainstay_network::relay::{Action, Flow, Link, Relay};
use serde_json::Value;
use tokio::process::Command;
use tokio::time::sleep;

use super::program;
use crate::operations::stores::hosting;
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command::{self, output};
use crate::support::disk::Disk;
use crate::support::network::Network;
use crate::support::options::Options;

const VICTIM: usize = 1;
const WAIT: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Killed,
    Unplugged,
    Frozen,
    NoQuorumForLogins,
    CutOff,
    OneLink,
    SlowDisk,
    SlowNetwork,
    NearQuota,
    OverQuota,
    OtherQuota,
    Corrupt,
    Certificate,
    NeverStarted,
    FullVolume,
    FullIndex,
}

/// With the name of its finding. etcd's metrics do not show the last three.
const FAULTS: [(Fault, &str); 16] = [
    (Fault::Killed, "down"),
    (Fault::Unplugged, "down"),
    (Fault::Frozen, "hung"),
    (Fault::NoQuorumForLogins, "down"),
    (Fault::CutOff, "cut-off"),
    (Fault::SlowDisk, "slow-disk"),
    (Fault::SlowNetwork, "slow-network"),
    (Fault::NearQuota, "quota"),
    (Fault::OverQuota, "no-space"),
    (Fault::OtherQuota, "quotas"),
    (Fault::Corrupt, "corrupt"),
    (Fault::Certificate, "certificate-ends"),
    (Fault::NeverStarted, "unstarted"),
    (Fault::OneLink, "link-down"),
    (Fault::FullVolume, "volume-full"),
    (Fault::FullIndex, "index-full"),
];

pub fn cases(is_etcd: bool) -> Vec<Case> {
    let label = if is_etcd { "etcd" } else { "subject" };
    let plan = move |options: &Options| {
        Plan::new(
            &if is_etcd {
                options.etcd()
            } else {
                options.subject.clone()
            },
            label,
            3,
        )
    };
    let faults = FAULTS
        .into_iter()
        .take(if is_etcd { 13 } else { 16 })
        .map(|(fault, name)| {
            case(
                format!("doctor of {label}: {fault:?}"),
                async move |options: &Options| find(options, plan(options), fault, name).await,
            )
        });
    let healthy = case(
        format!("doctor of {label}: healthy"),
        async move |options: &Options| healthy(options, plan(options)).await,
    );
    faults
        .chain([healthy])
        .map(|case| case.needs("root", Network::is_possible()))
        .collect()
}

struct Scene {
    disks: Vec<Disk>,
    cluster: Cluster,
    /// Of the victim.
    client: Client,
    _relay: Option<Relay>,
    tracer: Option<Background>,
}

struct Delay;

impl Link for Delay {
    async fn pass(&self, _: Flow, _: &[u8]) -> Action {
        sleep(Duration::from_millis(120)).await;
        Action::Forward
    }
}

impl Scene {
    async fn start(mut plan: Plan, fault: Option<Fault>) -> Result<Scene> {
        plan.network = matches!(
            fault,
            Some(Fault::Unplugged | Fault::CutOff | Fault::OneLink)
        );
        plan.tls = fault == Some(Fault::Certificate);
        let mut cluster = Cluster::new(&plan.flag("--bcrypt-cost=4"))?;
        let disks = cluster
            .members
            .iter()
            .map(|member| Disk::mount(&member.data(), 2 << 30))
            .collect::<Result<_>>()?;
        let victim = &mut cluster.members[VICTIM];
        let client = Client::builder().endpoint(victim.client_url()).build()?;
        let mut relay = None;
        match fault {
            Some(Fault::NearQuota | Fault::OverQuota | Fault::OtherQuota) => {
                victim.set_flags(["--quota-backend-bytes=4000000".into()])
            }
            Some(Fault::FullIndex) => victim.set_flags(["--max-index-bytes=1000".into()]),
            Some(Fault::SlowNetwork) => {
                let port = free_port()?;
                relay = Some(Relay::start(port, victim.peer_port, || Delay)?);
                victim.advertised_peer_url = Some(format!("http://127.0.0.1:{port}"));
                mainstay_harness::cluster::form(&mut cluster.members);
            }
            _ => {}
        }
        // By default, a certificate of the tests ends within a day.
        if let Some(certificates) = &cluster.certificates {
            let mut lasting = mainstay_pki::Leaf::default();
            lasting.not_after *= 100;
            let pair = certificates
                .authority()
                .write(cluster.dir(), "lasting", &lasting)?;
            for other in [0, 2] {
                cluster.members[other]
                    .set_flags(mainstay_pki::member_flags(&certificates.ca, &pair));
            }
        }
        cluster.start_all().await?;
        Ok(Scene {
            disks,
            cluster,
            client,
            _relay: relay,
            tracer: None,
        })
    }

    /// Returns the names that the finding may have.
    async fn inject(&mut self, fault: Fault) -> Result<Vec<String>> {
        let Scene {
            cluster, client, ..
        } = self;
        let mut names = vec![cluster.members[VICTIM].name.clone()];
        match fault {
            Fault::Killed => cluster.members[VICTIM].kill()?,
            Fault::Unplugged => cluster
                .network
                .as_ref()
                .context("no network")?
                .disconnect(VICTIM)?,
            Fault::Frozen => cluster.members[VICTIM].pause()?,
            Fault::NoQuorumForLogins => {
                let members = client.cluster().members().await?.members;
                names.extend(
                    members
                        .iter()
                        .filter(|it| it.name != cluster.members[0].name)
                        .map(|it| format!("{:x}", it.id)),
                );
                hosting::enable_auth(client, "secret").await?;
                cluster.members[VICTIM..]
                    .iter_mut()
                    .try_for_each(|member| member.kill())?;
            }
            Fault::CutOff | Fault::OneLink => {
                let members = client.cluster().members().await?.members;
                let first = members
                    .iter()
                    .find(|it| it.name == cluster.members[0].name)
                    .context("no member")?;
                Client::builder()
                    .endpoints(cluster.endpoints().split(','))
                    .build()?
                    .maintenance()
                    .move_leader(first.id)
                    .await?;
                let network = cluster.network.as_ref().context("no network")?;
                for other in [2, 0]
                    .into_iter()
                    .take(if fault == Fault::CutOff { 2 } else { 1 })
                {
                    output(Command::new("env").args(network.wrapper(VICTIM)).args([
                        "ip",
                        "route",
                        "add",
                        "blackhole",
                        &network.address(other),
                    ]))
                    .await?;
                }
            }
            Fault::SlowDisk => {
                let mut strace = std::process::Command::new("strace");
                strace.args(
                    "-f -qq -e trace=fdatasync -e inject=fdatasync:delay_enter=200000 -p"
                        .split(' '),
                );
                strace.arg(
                    cluster.members[VICTIM]
                        .pid()
                        .context("no process")?
                        .to_string(),
                );
                self.tracer = Some(Background::start(
                    &mut strace,
                    &cluster.dir().join("strace.log"),
                )?);
            }
            Fault::NearQuota => {
                while client.maintenance().status().await?.db_size < 3_500_000 {
                    client.put("k", vec![0; 30_000]).await?;
                    // It makes etcd commit, so that the size is exact.
                    cluster
                        .connect(VICTIM)
                        .await?
                        .maintenance
                        .hash(mainstay_proto::etcdserverpb::HashRequest {})
                        .await?;
                }
            }
            Fault::OverQuota => while client.put("k", vec![0; 500_000]).await.is_ok() {},
            Fault::Corrupt => {
                let member_id = client.maintenance().status().await?.member_id;
                client
                    .maintenance()
                    .raise(Alarm {
                        member_id,
                        kind: AlarmKind::Corrupt,
                    })
                    .await?;
            }
            Fault::NeverStarted => {
                let url = format!("http://127.0.0.1:{}", free_port()?);
                // A young cluster refuses a new member.
                wait_async("a member is added", WAIT, sleep, async || {
                    names = Vec::from_iter(
                        client
                            .cluster()
                            .add_learner([&url])
                            .await
                            .map(|added| format!("{:x}", added.id)),
                    );
                    Ok(!names.is_empty())
                })
                .await?;
            }
            Fault::FullVolume => {
                let disk = &self.disks[VICTIM];
                // The member may be preparing a segment of its log.
                cluster.members[VICTIM].pause()?;
                let space = rustix::fs::statvfs(disk.path())?;
                disk.resize((space.f_blocks - space.f_bfree) * space.f_frsize + (8 << 20))?;
                cluster.members[VICTIM].resume()?;
            }
            Fault::FullIndex => drop(client.put("k".repeat(2000), "").await?),
            Fault::SlowNetwork | Fault::OtherQuota | Fault::Certificate => {}
        }
        Ok(names)
    }

    /// With `is_busy`, a client writes meanwhile.
    async fn diagnose(
        &self,
        options: &Options,
        flags: &str,
        is_busy: bool,
    ) -> Result<(Option<i32>, Value)> {
        let mut doctor = program(options, &self.cluster, &format!("doctor --json{flags}"));
        doctor.env("ETCDCTL_ENDPOINTS", self.cluster.members[0].client_url());
        let write = async { while self.client.put("busy", "").await.is_ok() {} };
        let found = tokio::select! {
            found = command::run(&mut doctor, "", command::LIMIT) => found?,
            () = write, if is_busy => anyhow::bail!("a write has failed"),
        };
        Ok((
            found.code(),
            serde_json::from_str(&found.stdout).context(found.stderr)?,
        ))
    }
}

async fn find(options: &Options, plan: Plan, fault: Fault, name: &str) -> Result<()> {
    let mut scene = Scene::start(plan, Some(fault)).await?;
    let members = scene.inject(fault).await?;
    let has_quorum = fault != Fault::NoQuorumForLogins;
    let mut last = Value::Null;
    // The members need some seconds to notice a fault.
    let waited = wait_async(name, WAIT, sleep, async || {
        // The member frees the spare segments of its log.
        if fault == Fault::FullVolume {
            scene.inject(fault).await?;
        }
        let code;
        (code, last) = scene
            .diagnose(
                options,
                if has_quorum {
                    ""
                } else {
                    " --user root:secret"
                },
                fault == Fault::SlowDisk,
            )
            .await?;
        let first = &last["findings"][0];
        Ok(code == Some(1)
            && first["name"] == name
            && members.iter().any(|it| first["member"] == *it)
            && (last["verdict"] != "down") == has_quorum)
    });
    waited.await.with_context(|| last.to_string())?;
    println!("{}", last["findings"][0]["text"]);
    Ok(())
}

async fn healthy(options: &Options, plan: Plan) -> Result<()> {
    let scene = Scene::start(plan, None).await?;
    for is_busy in [false, true] {
        let (code, diagnosis) = scene
            .diagnose(options, &format!(" --report {is_busy}.tar.gz"), is_busy)
            .await?;
        ensure!(
            code == Some(0) && diagnosis["summary"] == "3 of 3 members serve.",
            "{diagnosis}"
        );
    }
    let files = output(
        Command::new("tar")
            .arg("tf")
            .arg(scene.cluster.dir().join("true.tar.gz")),
    )
    .await?;
    ensure!(files.lines().count() == 7, "{files}");
    Ok(())
}
