//! A real kube-apiserver moves from etcd and back while it takes writes.

use std::convert::Infallible;

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Api, ListParams, WatchEvent, WatchParams};
use mainstay_harness::ports::free_port;
use mainstay_network::relay::{Action, Flow, Link, Relay};
use tokio::sync::watch;
use tokio::time::timeout;

use super::scene::{OPENED, READY, Scene, WAIT};
use crate::clients::apiserver::control_plane::ControlPlane;
use crate::clients::apiserver::load::{self, NAMESPACE};
use crate::support::options::Options;

pub struct Plain;

impl Link for Plain {
    async fn pass(&self, _: Flow, _: &[u8]) -> Action {
        Action::Forward
    }
}

pub async fn lists_both(options: &Options) -> Result<()> {
    let mut scene = Scene::of_cluster(options, &options.peers, 3).await?;
    scene.make_standby().await?;
    let datastore = format!(
        "--etcd-servers={},{}",
        scene.source.endpoints(),
        scene.target.endpoints()
    );
    let plane = ControlPlane::with_datastore(options, &[datastore]).await?;
    under_writes(&plane, async |more_events| {
        let _follower = scene.start("move run", READY).await?;
        more_events.wait().await?;
        scene
            .expect("move switch --stop-command \"$STOP\"", OPENED)
            .await?;
        more_events.wait().await?;

        scene.run("mainstay migrate back back.db $TO").await?;
        scene.restore_source("back.db").await?;
        scene
            .start("move run", "the hashes are equal")
            .await
            .map(drop)
    })
    .await
}

pub async fn behind_balancer(options: &Options) -> Result<()> {
    let mut scene = Scene::of_cluster(options, &options.peers, 1).await?;
    let port = free_port()?;
    let mut balancer = Some(Relay::start(
        port,
        scene.source.members[0].client_port,
        || Plain,
    )?);
    let plane = ControlPlane::with_datastore(
        options,
        &[format!("--etcd-servers=http://127.0.0.1:{port}")],
    )
    .await?;
    under_writes(&plane, async |_| {
        scene.make_standby().await?;
        let mut switch = scene
            .start("move switch --stop-command true", "step 4")
            .await?;
        balancer = None;
        scene
            .until(&format!("! : </dev/tcp/127.0.0.1/{port}"))
            .await?;
        balancer = Some(Relay::start(
            port,
            scene.target.members[0].client_port,
            || Plain,
        )?);
        scene.source.kill_all()?;
        switch.wait_for(OPENED).await
    })
    .await
}

/// The number of objects that were created, and that the watch has then shown.
struct Events(watch::Sender<usize>);

impl Events {
    async fn wait(&self) -> Result<()> {
        let wanted = *self.0.borrow() + 20;
        timeout(WAIT, self.0.subscribe().wait_for(|count| *count >= wanted))
            .await
            .context("the events have stopped")??;
        Ok(())
    }
}

/// One watch must get each object once and in order, and no cache may be filled again.
async fn under_writes(
    plane: &ControlPlane,
    steps: impl AsyncFnOnce(&Events) -> Result<()>,
) -> Result<()> {
    load::Load::start(plane, 0).await?.finish().await?;
    let events = Events(watch::Sender::new(0));
    let checked = async {
        events.wait().await?;
        let before = cache_fills(plane).await?;
        steps(&events).await?;
        events.wait().await?;
        let after = cache_fills(plane).await?;
        ensure!(
            before > 0 && after == before,
            "the API server has filled {before} caches, and then {after}"
        );
        Ok(())
    };
    tokio::select! {
        checked = checked => checked,
        Err(error) = write_and_watch(plane, &events) => Err(error),
    }
}

async fn write_and_watch(plane: &ControlPlane, events: &Events) -> Result<Infallible> {
    let config = kube::Config::new(format!("http://127.0.0.1:{}", plane.port).parse()?);
    let api: Api<ConfigMap> = Api::namespaced(config.try_into()?, NAMESPACE);
    let version = api
        .list(&ListParams::default())
        .await?
        .metadata
        .resource_version
        .unwrap_or_default();
    let mut watch = api
        .watch(&WatchParams::default().disable_bookmarks(), &version)
        .await?
        .boxed();
    loop {
        let name = format!("object-{}", *events.0.borrow());
        load::create(plane.port, &name, "v").await?;
        match watch.try_next().await? {
            Some(WatchEvent::Added(object)) if object.metadata.name.as_ref() == Some(&name) => {
                events.0.send_modify(|count| *count += 1)
            }
            other => bail!("the watch has {other:?} instead of {name}"),
        }
    }
}

async fn cache_fills(plane: &ControlPlane) -> Result<u64> {
    let metrics = plane.metrics().await?;
    let fills = metrics
        .iter()
        .filter(|(name, _)| name.starts_with("apiserver_watch_cache_initializations_total"));
    Ok(fills.map(|(_, count)| count).sum())
}
