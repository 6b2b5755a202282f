//! A real API server keeps running while a member that lags is forced to continue alone.

use anyhow::{Result, ensure};
use etcd_client::GetOptions;

use super::FORCE;
use super::calls::{call, eventually};
use crate::clients::apiserver::control_plane::ControlPlane;
use crate::clients::apiserver::load::{self, Load, NAMESPACE};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;

pub async fn forced_start(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3)).await?;
    let plane = ControlPlane::start(options, &cluster).await?;
    Load::start(&plane, 20).await?.finish().await?;
    cluster.wait_ready().await?;
    cluster.members[0].kill()?;
    for number in 0..40 {
        load::create(plane.port, &format!("lost-{number}"), "value").await?;
    }
    ensure!(load::list(&plane).await?.len() == 60);
    cluster.kill_all()?;
    let survivor = &mut cluster.members[0];
    survivor.set_flags([FORCE.to_owned()]);
    survivor.start()?;
    // More than were lost, so that the old revisions would all be used again.
    for number in 0..60 {
        load::create(plane.port, &format!("new-{number}"), "value").await?;
    }
    let prefix = format!("/registry/configmaps/{NAMESPACE}/");
    eventually(async || {
        let keys = Some(GetOptions::new().with_prefix().with_keys_only());
        let found = call(survivor, async |client| client.get(&*prefix, keys).await).await?;
        let stored = Vec::from_iter(
            found
                .kvs()
                .iter()
                .map(|kv| String::from_utf8_lossy(&kv.key()[prefix.len()..])),
        );
        let listed = Vec::from_iter(load::list(&plane).await?.into_keys());
        ensure!(
            stored.len() == 80 && listed == stored,
            "the API server lists {listed:?}, but the store has {stored:?}"
        );
        Ok(())
    })
    .await
}
