//! A member that stops finishes what it has accepted.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, GetOptions, LockOptions};
use futures::future::try_join_all;
use mainstay_harness::member::Member;
use mainstay_harness::process::wait_async;
use tokio::time::sleep;

use crate::api::tls::client::put;
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;
use crate::support::plain_http::metric;

const WAIT: Duration = Duration::from_secs(60);
/// Longer than a stopping member waits for idle clients.
const STALL: Duration = Duration::from_millis(700);

async fn expect_clean_exit(member: &mut Member) -> Result<()> {
    ensure!(member.wait_exit(WAIT, sleep).await?.success());
    let errors = member.log_lines(|line| {
        line.contains(r#""level":"error""#) || line.contains("not ended in time")
    });
    ensure!(errors.is_empty(), "{errors:?}");
    Ok(())
}

async fn is_leader(member: &Member) -> Result<bool> {
    let mut client = Client::connect([member.client_url()], None).await?;
    let status = client.status().await?;
    Ok(status.leader() == status.header().context("no header")?.member_id())
}

/// The other two members are frozen until the stop has begun, and the stopping member has stalled.
pub async fn open_calls(options: &Options) -> Result<()> {
    let plan = Plan::new(options.subject(), "subject", 3).flag("--election-timeout=5000");
    let mut cluster = Cluster::start(&plan).await?;
    for stops_leader in [true, false, false] {
        let has_role = async || {
            cluster.members.rotate_left(1);
            Ok(is_leader(&cluster.members[0]).await? == stops_leader)
        };
        wait_async("a member has the role", WAIT, sleep, has_role).await?;
        let channel = cluster.connect(0).await?.channel;
        cluster.members[1..]
            .iter_mut()
            .try_for_each(Member::pause)?;
        let stop = async {
            let are_pending = async || {
                Ok(
                    metric(cluster.http_endpoint(0), "etcd_server_proposals_pending").await?
                        >= Some(10.0),
                )
            };
            wait_async("the puts wait", WAIT, sleep, are_pending).await?;
            cluster.members[0].terminate()?;
            let has_begun = async || Ok(cluster.members[0].log_since_start()?.contains("stopping"));
            wait_async("the stop begins", WAIT, sleep, has_begun).await?;
            cluster.members[0].pause()?;
            sleep(STALL).await;
            cluster.members[0].resume()?;
            cluster.members[1..].iter_mut().try_for_each(Member::resume)
        };
        let (puts, stopped) =
            tokio::join!(try_join_all((0..10).map(|_| put(&channel, "key"))), stop);
        stopped?;
        puts?;
        expect_clean_exit(&mut cluster.members[0]).await?;
        cluster.start_all().await?;
    }
    Ok(())
}

pub async fn endless_calls(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3)).await?;
    let mut client = Client::connect([cluster.members[0].client_url()], None).await?;
    let mut other = Client::connect([cluster.members[1].client_url()], None).await?;
    other.lock("lock", None).await?;
    let lease = client.lease_grant(600, None).await?.id();
    let (_keeper, mut renewals) = client.lease_keep_alive(lease).await?;
    let _watch = client.watch("key", None).await?;
    let mut contenders = async || {
        anyhow::Ok(
            other
                .get("lock", Some(GetOptions::new().with_prefix()))
                .await?
                .count(),
        )
    };
    let stop = async {
        wait_async("the lock waits", WAIT, sleep, async || {
            Ok(contenders().await? == 2)
        })
        .await?;
        cluster.members[0].terminate()
    };
    let (locked, stopped) = tokio::join!(
        client.lock("lock", Some(LockOptions::new().with_lease(lease))),
        stop
    );
    stopped?;
    for (answer, text) in [
        (format!("{locked:?}"), "there is no address available"),
        (format!("{:?}", renewals.message().await), "server stopped"),
    ] {
        ensure!(
            answer.contains("Unavailable") && answer.contains(text),
            "{answer}"
        );
    }
    ensure!(
        contenders().await? == 1,
        "the key of the waiting lock has stayed"
    );
    expect_clean_exit(&mut cluster.members[0]).await
}

/// Returns how many puts have succeeded.
async fn put_until_refused(mut client: Client, key: &str) -> Result<i64> {
    let mut count = 0;
    loop {
        match client.put(key, "value", None).await {
            Ok(_) => count += 1,
            Err(error) if error.to_string().contains("timed out") => return Err(error.into()),
            Err(_) => return Ok(count),
        }
    }
}

pub async fn removals(options: &Options) -> Result<()> {
    let plan = Plan::new(options.subject(), "subject", 4).flag("--strict-reconfig-check=false");
    let mut cluster = Cluster::start(&plan).await?;
    let mut other = Client::connect([cluster.members[0].client_url()], None).await?;
    for member in &mut cluster.members[1..] {
        let mut client = Client::connect([member.client_url()], None).await?;
        let id = client
            .status()
            .await?
            .header()
            .context("no header")?
            .member_id();
        let key = id.to_string();
        let version = async |client: &mut Client| {
            anyhow::Ok(
                client
                    .get(&*key, None)
                    .await?
                    .kvs()
                    .first()
                    .map_or(0, |row| row.version()),
            )
        };
        let remove = async {
            wait_async("the puts run", WAIT, sleep, async || {
                Ok(version(&mut other).await? > 100)
            })
            .await?;
            anyhow::Ok(other.member_remove(id).await?)
        };
        let puts = try_join_all((0..20).map(|_| put_until_refused(client.clone(), &key)));
        let (counts, _) = tokio::try_join!(puts, remove)?;
        ensure!(
            version(&mut other).await? == counts.iter().sum::<i64>(),
            "a failed put was applied"
        );
        ensure!(member.wait_exit(WAIT, sleep).await?.success());
    }
    Ok(())
}
