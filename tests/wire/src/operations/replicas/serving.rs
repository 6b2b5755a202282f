//! What clients and monitors get from a replica.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_client::Client;
use mainstay_client::watch::WatchUpdate;
use mainstay_harness::ports::free_port;
use serde_json::Value;

use super::scene::Scene;
use crate::clients::mainstay_client::{poll, wait_for};
use crate::operations::stores::hosting;
use crate::support::cluster::{self, Plan};
use crate::support::options::Options;
use crate::support::plain_http::{call, metric};

const LAG: &str = "mainstay_replica_lag_seconds ";
/// A healthy replica lags less.
const HEALTHY_LAG_SECONDS: f64 = 2.0;
const WRITES: usize = 20;
const NOT_FOR_LEARNERS: &str = "rpc not supported for learner";

pub async fn plain(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, &Plan::new(options.subject(), "subject", 2), 1).await?;
    let replica = scene.add_replica().await?;
    expect_service(&client(&scene, 0)?, &client(&scene, replica)?).await?;
    expect_checks(&scene, replica).await
}

/// A member keeps the hash of a compaction only until it restarts.
pub async fn hashes(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, &Plan::new(options.subject(), "subject", 2), 1).await?;
    let replica = scene.add_replica().await?;
    for line in ["put key old", "put key new", "compact 3 --physical"] {
        scene.output(0, &format!("etcdctl {line}")).await?;
    }
    scene.output(replica, "etcdctl get key").await?;
    cluster::stop(&mut scene.cluster.members[replica]).await?;
    scene.cluster.start_all().await?;
    let compare = format!(
        "mainstay store hashes --endpoints={}",
        scene.cluster.endpoints()
    );
    let verdict = scene.output(0, &compare).await?;
    ensure!(verdict.contains("equal at revision 3"), "{verdict}");
    Ok(())
}

pub async fn with_users(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, &hosting::plan(options, 2), 1).await?;
    let root = hosting::client(&mut scene.cluster, hosting::ROOT)?;
    hosting::enable_auth(&root, "secret").await?;
    let replica = scene.add_replica().await?;
    for line in [
        "mainstay store create team --client=tenant",
        "etcdctl user add app --no-password",
        "etcdctl role add app",
        "etcdctl role grant-permission app --prefix readwrite app/",
        "etcdctl user grant-role app app",
    ] {
        scene.output(replica, line).await?;
    }
    expect_checks(&scene, replica).await?;
    let url = scene.cluster.members[replica].client_url();
    // From here on, commands also have this user's certificate.
    let app = hosting::builder_without_endpoints(&mut scene.cluster, "app")?;
    expect_service(&root, &app.endpoint(url).build()?).await?;
    let unused = format!("https://127.0.0.1:{}", free_port()?);
    for line in [
        "etcdctl get other",
        "etcdctl put other value",
        &format!("mainstay replica add m2 --peer-urls={unused}"),
        "mainstay replica declare m1",
        "mainstay replica list",
        "mainstay replica switch --to m1",
        "mainstay replica forget",
    ] {
        for at in [0, replica] {
            scene.expect_refusal(at, line, "permission denied").await?;
        }
    }
    Ok(())
}

/// Also shows that only the learner takes the one slot of `--max-learners`.
pub async fn learner(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, &Plan::new(options.subject(), "subject", 5), 1).await?;
    scene.add_replica().await?;
    let learner = scene.add_learner().await?;
    for line in ["etcdctl get key", "etcdctl put key value"] {
        scene
            .expect_refusal(learner, line, NOT_FOR_LEARNERS)
            .await?;
    }
    let endpoint = scene.cluster.http_endpoint(learner);
    let ready = call(&endpoint, "GET", "/readyz").await?;
    ensure!(ready.status == 503, "the learner is ready: {ready:?}");
    ensure!(metric(&endpoint, "mainstay_is_replica ").await? == Some(0.0));
    let unused = format!("http://127.0.0.1:{}", free_port()?);
    let second = &format!("etcdctl member add m9 --learner --peer-urls={unused}");
    scene.expect_refusal(0, second, "too many learner").await?;
    scene.add_replica().await?;

    let declare = |name| format!("mainstay replica declare {name}");
    scene
        .expect_refusal(0, &declare("nobody"), "nobody")
        .await?;
    scene
        .expect_refusal(0, &declare("m0"), "is a voter")
        .await?;
    scene.output(0, &declare("m2")).await?;
    scene.cluster.wait_ready().await?;
    expect_service(&client(&scene, 0)?, &client(&scene, learner)?).await?;
    expect_checks(&scene, learner).await?;
    scene.add_learner().await.map(drop)
}

pub async fn lag(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, &Plan::new(options.subject(), "subject", 2), 1).await?;
    let replica = scene.add_replica().await?;
    let endpoint = scene.cluster.http_endpoint(replica);
    let wait_for_lag = async |what, is_expected: fn(f64) -> bool| {
        poll(what, async || {
            let lag = metric(&endpoint, LAG).await?;
            Ok(lag.is_some_and(is_expected).then_some(()))
        })
        .await
    };
    wait_for_lag("a small lag", |lag| lag < HEALTHY_LAG_SECONDS).await?;
    scene.cluster.members[0].pause()?;
    wait_for_lag("a growing lag", |lag| lag > HEALTHY_LAG_SECONDS).await?;
    let mut diagnosis = Value::Null;
    let reported = poll("the doctor reports the lag", async || {
        let output = scene.run(replica, "mainstay doctor --json").await?;
        diagnosis = serde_json::from_str(&output.stdout).context(output.stderr)?;
        let mut findings = diagnosis["findings"].as_array().into_iter().flatten();
        let is_lag = |it: &Value| it["name"] == "replica-lags" && it["member"] == "m1";
        Ok(findings.any(is_lag).then_some(()))
    });
    reported.await.with_context(|| diagnosis.to_string())?;
    scene.cluster.members[0].resume()?;
    wait_for_lag("a small lag again", |lag| lag < HEALTHY_LAG_SECONDS).await
}

fn client(scene: &Scene, at: usize) -> Result<Client> {
    let url = scene.cluster.members[at].client_url();
    Ok(Client::builder().endpoint(url).build()?)
}

/// The replica reads each write of the voter at once, forwards writes and leases, and sends the events of both.
async fn expect_service(voter: &Client, replica: &Client) -> Result<()> {
    let key = "app/key";
    let mut watch = replica.watch(key).await?;
    let mut revisions = Vec::new();
    for number in 0..WRITES {
        for (writer, reader) in [(voter, replica), (replica, voter)] {
            let revision = writer.put(key, number.to_string()).await?.revision;
            let found = reader.get(key).await?;
            let read = found.kvs.first().map(|kv| kv.mod_revision);
            ensure!(read == Some(revision), "after {revision}: {found:?}");
            revisions.push(revision);
        }
    }
    let mut watched = Vec::new();
    while watched.len() < revisions.len() {
        let update = wait_for("an event", watch.next()).await?;
        if let WatchUpdate::Events { events, .. } = update.context("the watch has ended")?? {
            let changed = events.iter().filter_map(|event| event.kv.as_ref());
            watched.extend(changed.map(|kv| kv.mod_revision));
        }
    }
    ensure!(watched == revisions, "{watched:?}, not {revisions:?}");
    let ttl = Duration::from_secs(60);
    let lease = replica.lease(ttl).await?;
    ensure!(voter.granted_ttl(lease.id()).await? == Some(ttl));
    Ok(replica.revoke_lease(lease.id()).await?)
}

/// The checks that the manual uses for a cluster include the replica.
async fn expect_checks(scene: &Scene, replica: usize) -> Result<()> {
    let members = &scene.cluster.members;
    let url = members[replica].client_url();
    // Its linearizable reads also bring all members to the same revision.
    let health = scene.run(0, "etcdctl endpoint health --cluster").await?;
    let is_named = [&health.stdout, &health.stderr].map(|text| text.contains(&url));
    ensure!(health.success() && is_named.contains(&true), "{health:?}");
    let rows = scene.output(0, "etcdctl endpoint hashkv --cluster").await?;
    let hashes = BTreeSet::from_iter(rows.lines().map(|row| row.split(", ").nth(1)));
    let is_complete = rows.lines().count() == members.len();
    ensure!(is_complete && hashes.len() == 1, "{rows}");
    let endpoints = scene.cluster.endpoints();
    let compare = format!("mainstay store hashes --endpoints={endpoints}");
    scene.output(0, &compare).await?;
    let endpoint = scene.cluster.http_endpoint(replica);
    for path in ["/readyz", "/health"] {
        let page = call(&endpoint, "GET", path).await?;
        ensure!(page.status == 200, "{path}: {page:?}");
    }
    ensure!(metric(&endpoint, "mainstay_is_replica ").await? == Some(1.0));
    Ok(())
}
