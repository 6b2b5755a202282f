pub mod control_plane;
pub mod kubectl;
pub mod load;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use mainstay_proto::etcdserverpb as pb;

use crate::support::case::{Case, SharedCases, start, step};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::{Flags, Options};
use crate::support::target::Target;
use control_plane::ControlPlane;

/// How long the API server may be unready after the leader was killed.
const RECOVERY_WAIT: Duration = Duration::from_secs(60);
/// Number of list requests for which the cache metrics are checked.
const LISTS: u64 = 20;

/// Flags that kubeadm's manifest passes to etcd, besides names, URLs and certificates.
const KUBEADM_FLAGS: [&str; 3] = [
    "--feature-gates=InitialCorruptCheck=true",
    "--snapshot-count=10000",
    "--watch-progress-notify-interval=5s",
];

/// An API server, and the members that store its data.
struct Fixture {
    plane: ControlPlane,
    cluster: Cluster,
}

/// kube-apiserver with three members of the subject as its only datastore. With `--tls`, the API server
/// connects with a client certificate, and the members have kubeadm's flags.
pub fn cases(flags: &Flags) -> Vec<Case> {
    let mut cases = SharedCases::new(start(start_server));
    cases.add("kubectl commands", step(kubectl::run));
    cases.add("consistent lists from the watch cache", step(check_lists));
    cases.add(
        "ConfigMaps created while the leader is killed",
        step(kill_leader),
    );
    cases.add_dependent(
        "consistent lists from the watch cache after the kill",
        step(check_lists),
    );
    cases.add_dependent("all members have the same data", step(check_equal_data));
    if flags.tls {
        cases.add("kubeadm's probes on the metrics port", step(check_probes));
    }
    cases.add_dependent(
        "all members still run",
        |_, fixture: &mut Fixture| match fixture.cluster.exit_report() {
            Some(exited) => bail!(exited),
            None => Ok(()),
        },
    );
    cases.into_cases()
}

async fn start_server(options: &Options) -> Result<Fixture> {
    let tls = options.flags.tls;
    let mut plan = Plan::new(options.subject(), "subject", 3).tls(tls);
    if tls {
        plan = KUBEADM_FLAGS
            .iter()
            .fold(plan, |plan, flag| plan.flag(*flag));
        plan.metrics = true;
    }
    let cluster = Cluster::start(&plan).await?;
    let plane = ControlPlane::start(options, &cluster).await?;
    Ok(Fixture { plane, cluster })
}

/// The liveness, readiness and startup probes of kubeadm's manifest, and the metrics.
async fn check_probes(_: &Options, fixture: &mut Fixture) -> Result<()> {
    for port in &fixture.cluster.metrics_ports {
        for path in ["/livez", "/readyz", "/metrics"] {
            control_plane::get(*port, path).await?;
        }
    }
    Ok(())
}

/// If a list request has no resource version, the API server must answer it from its watch cache, at a
/// revision that it gets from the store. If the store did not support that, the API server would silently
/// list from the store instead.
async fn check_lists(_: &Options, fixture: &mut Fixture) -> Result<()> {
    const CACHED: &str = "apiserver_watch_cache_consistent_read_total{fallback=\"false\",\
                          group=\"\",resource=\"configmaps\",success=\"true\"}";
    const FALLBACK: &str = "apiserver_watch_cache_consistent_read_total{fallback=\"true\",\
                            group=\"\",resource=\"configmaps\",success=\"true\"}";
    const FROM_STORE: &str =
        "etcd_requests_total{group=\"\",operation=\"list\",resource=\"configmaps\"}";
    const STREAMED: &str =
        "etcd_requests_total{group=\"\",operation=\"listStream\",resource=\"configmaps\"}";
    let plane = &fixture.plane;
    // The first list creates the cache of this resource.
    plane.get("/api/v1/namespaces/default/configmaps").await?;
    let before = plane.metrics().await?;
    for _ in 0..LISTS {
        plane.get("/api/v1/namespaces/default/configmaps").await?;
    }
    let after = plane.metrics().await?;
    let increase = |name: &str| after.get(name).unwrap_or(&0) - before.get(name).unwrap_or(&0);
    let [cached, fallback] = [CACHED, FALLBACK].map(increase);
    let from_store = increase(FROM_STORE) + increase(STREAMED);
    ensure!(
        cached >= LISTS && fallback == 0 && from_store == 0,
        "of {LISTS} lists: {cached} from the cache, {fallback} fell back, {from_store} from the store"
    );
    Ok(())
}

/// Creates objects and kills the leader when a third of them are created. Then checks that
/// every acknowledged object exists.
async fn kill_leader(options: &Options, fixture: &mut Fixture) -> Result<()> {
    let object_count = options.flags.objects;
    let Fixture { plane, cluster } = fixture;
    let ids = Target::open(cluster).await?.ids;
    // The leader is the first member in `ids`.
    let leader = ids.lock().members.first().map(|member| member.1.clone());
    let mut members = cluster.members.iter();
    let leader_index = members.position(|peer| Some(&peer.name) == leader.as_ref());
    let leader_index = leader_index.context("no leader")?;
    let load = load::Load::start(plane, object_count).await?;
    load.wait_for_count(object_count / 3).await?;
    cluster.members[leader_index].kill()?;
    let killed_at = Instant::now();
    let progress = load.wait_for_progress().await;
    progress.context("no object was created after the kill")?;
    let pause = killed_at.elapsed().as_secs_f64();
    println!("      first create after the kill: {pause:.1} s");
    let acknowledged = load.finish().await?;
    plane.wait_until_ready(RECOVERY_WAIT).await?;
    let found = load::list(plane).await?;
    let is_lost = |(name, value): &(&String, &String)| found.get(*name) != Some(*value);
    let lost: Vec<_> = acknowledged.iter().filter(is_lost).collect();
    let (count, first) = (lost.len(), lost.first());
    ensure!(count == 0, "{count} objects lost or changed: {first:?}");
    let counts = (acknowledged.len(), found.len());
    ensure!(
        counts == (object_count, object_count),
        "the numbers of acknowledged and of listed objects are {counts:?}; both must be {object_count}"
    );
    kubectl::check_count(plane, load::NAMESPACE, object_count).await?;
    cluster.members[leader_index].start()?;
    cluster.wait_ready().await
}

/// Compares the hashes of all members at one revision.
async fn check_equal_data(_: &Options, fixture: &mut Fixture) -> Result<()> {
    let cluster = &mut fixture.cluster;
    cluster.wait_ready().await?;
    let target = Target::open(cluster).await?;
    let mut revision = 0;
    let mut hashes = Vec::new();
    for member in 0..cluster.members.len() {
        target.barrier(member).await;
        let mut maintenance = target.at(member).maintenance.clone();
        let response = maintenance.hash_kv(pb::HashKvRequest { revision }).await?;
        let mut response = response.into_inner();
        revision = response.hash_revision;
        response.header = None;
        hashes.push(response);
    }
    hashes.dedup();
    ensure!(hashes.len() == 1, "members differ: {hashes:?}");
    Ok(())
}
