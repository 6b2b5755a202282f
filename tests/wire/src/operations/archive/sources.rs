//! What an archiver gets from real members of each kind.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use mainstay_client::Client;
use mainstay_harness::process::{self, wait_async};
use tokio::process::Command;
use tokio::time::sleep;
use xtask::{conda, release};

use super::fixture::{Fixture, WAIT};
use crate::operations::snapshot::Product;
use crate::operations::stores::hosting::{self, expect_content};
use crate::support::cluster::Plan;
use crate::support::command;
use crate::support::options::Options;

const LOGIN: &str = "--user=root:secret";

async fn add_root(client: &Client) -> Result<()> {
    client.access().add_user("root", "secret").await?;
    Ok(client.access().grant_role("root", "root").await?)
}

fn as_root(endpoints: &str, password: &str) -> Result<Client> {
    Ok(Client::builder()
        .endpoint(endpoints)
        .user("root", password)
        .build()?)
}

/// Authentication is turned on after the base, and the cluster dies right after a new lease.
pub async fn last_second(options: &Options, product: Product) -> Result<()> {
    let mut fixture = Fixture::start(options, product, 1).await?;
    add_root(&fixture.client).await?;
    fixture.run_flags.push(LOGIN.to_owned());
    let _archiver = fixture.archiver().await?;
    fixture.client.access().enable().await?;
    let (root, ttl) = (
        as_root(&fixture.cluster.endpoints(), "secret")?,
        Duration::from_secs(3000),
    );
    fixture
        .wait_archived(root.put("k", "").await?.revision)
        .await?;
    // The users of etcd come with a base.
    fixture.wait_output(&["verify"], "times").await?;
    let lease = root.lease(ttl).await?;
    fixture
        .wait_archived(root.put("k", "").lease(lease.id()).await?.revision)
        .await?;
    fixture.cluster.kill_all()?;
    let (cluster, stranger) = fixture.restore(product, &[]).await?;
    hosting::expect_error(stranger.get("k").await, "user name is empty")?;
    let found = as_root(&cluster.endpoints(), "secret")?
        .granted_ttl(lease.id())
        .await?;
    ensure!(found == Some(ttl), "the lease has {found:?}");
    Ok(())
}

/// etcd keeps a watch open after its password has changed.
pub async fn changed_password(options: &Options) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Etcd, 1).await?;
    add_root(&fixture.client).await?;
    fixture.client.access().enable().await?;
    fixture.run_flags.push(LOGIN.to_owned());
    let mut archiver = fixture.archiver().await?;
    let endpoints = fixture.cluster.endpoints();
    as_root(&endpoints, "secret")?
        .access()
        .change_password("root", "new")
        .await?;
    as_root(&endpoints, "new")?.put("later", "").await?;
    wait_async("the archiver ends", WAIT, sleep, async || {
        Ok(archiver.check_running().is_err())
    })
    .await?;
    fixture
        .expect_error(&["get", "later"], "does not exist")
        .await
}

/// etcd sends a thousand revisions in one response.
pub async fn catch_up(options: &Options) -> Result<()> {
    let fixture = Fixture::start(options, Product::Etcd, 1).await?;
    fixture.client.put("k", "").await?;
    drop(fixture.archiver().await?);
    let (value, mut last) = (
        Vec::from_iter((0..1 << 20).map(|_| rand::random::<u8>())),
        0,
    );
    for _ in 0..30 {
        last = fixture.client.put("k", value.clone()).await?.revision;
    }
    let _archiver = fixture.archiver().await?;
    fixture.wait_archived(last).await?;
    for entry in fs::read_dir(fixture.path("1/cuts"))? {
        let bytes = entry?.metadata().map_or(0, |file| file.len());
        ensure!(bytes < 14 << 20, "a segment has {bytes} bytes");
    }
    ensure!(!fixture.path("2").exists(), "a new timeline has begun");
    Ok(())
}

pub async fn silent_member(options: &Options) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Mainstay, 3).await?;
    let _archiver = fixture.archiver().await?;
    for silent in 0..3 {
        fixture.cluster.members[silent].pause()?;
        let client = Client::builder()
            .endpoint(fixture.cluster.members[(silent + 1) % 3].client_url())
            .build()?;
        let value = format!("without member {silent}");
        wait_async("a write", WAIT, sleep, async || {
            Ok(client.put("k", &*value).await.is_ok())
        })
        .await?;
        fixture.wait_output(&["get", "k"], &value).await?;
        fixture.cluster.members[silent].resume()?;
    }
    fixture.wait_timelines(1).await.map(drop)
}

/// In turn, each member is a follower that needs minutes for the writes.
pub async fn slow_member(options: &Options) -> Result<()> {
    let plan = Plan::new(options.subject(), "mainstay", 3).network();
    let fixture = Fixture::of_plan(options, &plan).await?;
    let network = fixture.cluster.network.as_ref().context("no network")?;
    let _archiver = fixture.archiver().await?;
    let load = Vec::from_iter((0..1 << 20).map(|_| rand::random::<u8>()));
    for slow in 0..3 {
        let url = fixture.cluster.members[(slow + 1) % 3].client_url();
        let leader = Client::builder().endpoint(url).build()?;
        let id = leader.maintenance().status().await?.member_id;
        wait_async("another leader", WAIT, sleep, async || {
            Ok(fixture.client.maintenance().move_leader(id).await.is_ok())
        })
        .await?;
        network.throttle(slow)?;
        for _ in 0..4 {
            leader.put("load", load.clone()).await?;
        }
        let value = format!("member {slow} is behind");
        leader.put("k", &*value).await?;
        fixture.wait_output(&["get", "k"], &value).await?;
        network.end_throttle(slow)?;
    }
    fixture.wait_timelines(1).await.map(drop)
}

/// etcd 3.4 has no `AuthStatus`. Its times can be restored, but only with consent about the users.
pub async fn oldest_etcd(options: &Options) -> Result<()> {
    let etcd = conda::install("etcd=3.4.16", "etcd")?.context("this needs micromamba")?;
    let fixture = Fixture::of_plan(options, &Plan::new(&etcd, "etcd", 1)).await?;
    let _archiver = fixture.archiver().await?;
    let revision = fixture.client.put("k", "first").await?.revision;
    fixture.wait_archived(revision).await?;
    let time = format!("--time={}", Timestamp::now());
    fixture.wait_output(&["get", "k", &time], "first").await?;
    let revision = fixture.client.put("k", "second").await?.revision;
    fixture.wait_archived(revision).await?;
    let consent = "--accept-older-users";
    let file = fixture.cluster.dir().join("refused.db");
    fixture
        .expect_error(&["restore", &file.to_string_lossy(), &time], consent)
        .await?;
    let (_cluster, restored) = fixture
        .restore(Product::Mainstay, &[&time, consent])
        .await?;
    expect_content(&restored, "k=first").await
}

/// Members first, then the archiver, which later goes back. Each phase can be restored afterwards.
pub async fn upgrade(options: &Options) -> Result<()> {
    let old = release::server(release::PREVIOUS)?;
    let plan = Plan {
        binary: old.clone(),
        ..hosting::plan(options, 1)
    };
    let mut fixture = Fixture::host(options, &plan, &["a"]).await?;
    let old_archive = || {
        let mut command = Command::new(&old);
        command.arg("archive");
        command
    };
    let (mut archiver, tenant, mut times) = (
        fixture.archiver_of(old_archive()).await?,
        fixture.tenant("a")?,
        Vec::new(),
    );
    for phase in ["old", "new members", "new", "back"] {
        if phase == "new members" {
            fixture.cluster.kill_all()?;
            fixture.cluster.members[0].program = options.subject().to_owned();
            fixture.cluster.start_all().await?;
        } else if phase != "old" {
            process::terminate(archiver.child.id());
            wait_async("the archiver ends", WAIT, sleep, async || {
                Ok(archiver.check_running().is_err())
            })
            .await?;
            archiver = match phase {
                "new" => fixture.archiver().await?,
                _ => fixture.archiver_of(old_archive()).await?,
            };
        }
        tenant.put("k", phase).await?;
        let has_time = async || {
            tenant.put("t", "").await?;
            fixture.client.put("t", "").await?;
            let time = format!("--time={}", Timestamp::now() - Duration::from_secs(2));
            let has_both = fixture.run(&["get", "k", "--store=a", &time]).await?.stdout == phase
                && fixture.run(&["get", "t", &time]).await?.success();
            times.extend(has_both.then_some((time, phase)));
            Ok(has_both)
        };
        wait_async(phase, WAIT, sleep, has_time).await?;
    }
    fixture.wait_output(&["verify"], "store a: until").await?;
    for (time, phase) in times {
        let mut restored = fixture.restore_host(&[&time]).await?;
        restored.client("a")?.delete("t").await?;
        expect_content(&restored.client("a")?, &format!("k={phase}")).await?;
    }
    let dir = format!("--dir={}", fixture.path("").display());
    command::output(old_archive().args(["verify", &dir])).await?;
    ensure!(!fixture.path("2").exists(), "the timeline has ended");
    Ok(())
}

/// The previous release reads and continues an archive that only this build has written.
pub async fn downgrade(options: &Options) -> Result<()> {
    let old = release::server(release::PREVIOUS)?;
    let mut fixture = Fixture::host(options, &hosting::plan(options, 1), &["a"]).await?;
    let tenant = fixture.tenant("a")?;
    tenant.put("before", "new").await?;
    let archiver = fixture.archiver().await?;
    fixture
        .wait_output(&["get", "before", "--store=a"], "new")
        .await?;
    drop(archiver);
    let dir = format!("--dir={}", fixture.path("").display());
    command::output(Command::new(&old).args(["archive", "verify", &dir])).await?;

    let mut run = Command::new(old);
    run.arg("archive");
    let _archiver = fixture.archiver_of(run).await?;
    tenant.put("after", "old").await?;
    fixture
        .wait_output(&["get", "after", "--store=a"], "old")
        .await?;
    ensure!(!fixture.path("2").exists(), "the timeline has ended");
    let mut newest = fixture.restore_host(&[]).await?;
    expect_content(&newest.client("a")?, "after=old before=new").await
}
