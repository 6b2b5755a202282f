//! A namespace is deleted by mistake, and the datastore is restored to the second before. The API server,
//! the controller manager and an informer keep running.

use std::process::Command;

use anyhow::Result;
use futures::StreamExt;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::runtime::{WatchStreamExt, reflector, watcher};
use kube::{Api, Config, ResourceExt};
use mainstay_harness::background::Background;
use mainstay_harness::process::wait_async;
use tokio::time::sleep;

use super::fixture::{Fixture, WAIT};
use crate::clients::apiserver::control_plane::ControlPlane;
use crate::clients::apiserver::kubectl::kubectl;
use crate::operations::snapshot::Product;
use crate::support::options::Options;

pub async fn undo_namespace_deletion(options: &Options) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Mainstay, 1).await?;
    let plane = ControlPlane::start(options, &fixture.cluster).await?;
    let mut manager = Command::new(options.program("kube-controller-manager")?);
    manager.args([
        "--controllers=namespace",
        "--leader-elect=false",
        "--secure-port=0",
    ]);
    manager.arg("--kubeconfig").arg(&plane.server.kubeconfig);
    let _manager = Background::start(&mut manager, &fixture.cluster.dir().join("manager.log"))?;
    let _archiver = fixture.archiver().await?;

    let proxy = Config::new(format!("http://127.0.0.1:{}", plane.port).parse()?);
    let api = Api::<ConfigMap>::namespaced(proxy.try_into()?, "wire");
    let (cache, writer) = reflector::store();
    let events = watcher(api, watcher::Config::default()).default_backoff();
    let informer = tokio::spawn(events.reflect(writer).for_each(|_| async {}));
    let wait_cached = async |expected: &[&str]| {
        wait_async(
            &format!("the informer has {expected:?}"),
            WAIT,
            sleep,
            async || Ok(Vec::from_iter(cache.state().iter().map(|map| map.name_any())) == expected),
        )
        .await
    };

    kubectl(&plane, "create namespace wire", "").await?;
    kubectl(&plane, "create configmap orders", "").await?;
    wait_cached(&["orders"]).await?;
    let revision = fixture.client.get("/").await?.revision;
    let before = fixture.wait_marked(revision).await?;
    // The second deletion shows that the informers of the controller manager see the namespace again.
    for _ in 0..2 {
        kubectl(&plane, "delete namespace wire", "").await?;
        wait_cached(&[]).await?;
        fixture
            .restore_in_place(&[&format!("--time={before}")])
            .await?;
        wait_cached(&["orders"]).await?;
        plane.wait_until_ready(WAIT).await?;
    }
    informer.abort();
    Ok(())
}
