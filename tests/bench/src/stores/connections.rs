//! Many control planes on one member: each connection has TLS and a watch.

use std::time::Duration;

use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt, stream};
use mainstay_client::watch::{Watch, WatchUpdate};
use mainstay_harness::process;
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::time::{Instant, timeout};

use super::{Host, Options};

const CONNECTING_MAX: usize = 200;
const EVENTS_TIME_MAX: Duration = Duration::from_secs(600);

/// The members inherit the limit.
pub fn allow_all_files() -> Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    Ok(setrlimit(Resource::Nofile, limit)?)
}

pub async fn measure(host: &mut Host, options: &Options, count: usize) -> Result<()> {
    let tenants = (0..options.stores).map(|number| host.access(&format!("t{number}"), 0));
    let tenants: Vec<mainstay_client::Builder> = tenants.collect::<Result<_>>()?;
    let resident = |host: &Host| process::resident(host.cluster.pids()[0]);
    let (before, began) = (resident(host)?, Instant::now());
    let open = async |tenant: &mainstay_client::Builder| {
        anyhow::Ok(tenant.clone().build()?.watch("signal").await?)
    };
    let watches = stream::iter(tenants.iter().cycle().take(count)).map(open);
    let mut watches: Vec<Watch> = watches
        .buffer_unordered(CONNECTING_MAX)
        .try_collect()
        .await?;
    let (opening, after) = (began.elapsed(), resident(host)?);
    println!(
        "  {count} connections with a watch each: opened in {opening:.1?}; {} MiB, {:.0} KiB for each",
        after >> 20,
        after.saturating_sub(before) as f64 / 1024.0 / count as f64
    );
    signal(&tenants, &mut watches).await?;

    host.cluster.members[0].kill()?;
    let began = Instant::now();
    host.cluster.members[0].start()?;
    host.cluster.wait_until_serving(Duration::from_secs(60))?;
    signal(&tenants, &mut watches).await?;
    println!(
        "  all watches have an event {:.1?} after a restart",
        began.elapsed()
    );
    Ok(())
}

/// Writes into each store, and waits until each watch has the event.
async fn signal(tenants: &[mainstay_client::Builder], watches: &mut [Watch]) -> Result<()> {
    for tenant in tenants {
        tenant.clone().build()?.put("signal", "").await?;
    }
    let receive = async |watch: &mut Watch| loop {
        if let WatchUpdate::Events { .. } = watch.next().await.context("a watch has ended")?? {
            return anyhow::Ok(());
        }
    };
    let all = futures::future::try_join_all(watches.iter_mut().map(receive));
    timeout(EVENTS_TIME_MAX, all).await?.map(drop)
}
