//! A real API server keeps running while a member that lags is forced to continue alone.

use anyhow::{Result, ensure};

use super::FORCE;
use super::calls::eventually;
use crate::clients::apiserver::control_plane::ControlPlane;
use crate::clients::apiserver::load::{self, Load};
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
    let stored = eventually(async || load::check_lists(&plane, survivor).await).await?;
    ensure!(stored == 80, "the store has {stored} objects");
    Ok(())
}
