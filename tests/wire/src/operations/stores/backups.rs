//! Backups and restores of one store, and of all.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use mainstay_client::Client;
use mainstay_client::stores::{RestoreOptions, StoreSettings};
use mainstay_harness::background::Background;
use mainstay_harness::process::wait_async;
use tokio::process::Command;
use tokio::time::sleep;

use super::hosting::{self, Hosting, ROOT, content, expect_content, expect_error};
use crate::support::cluster::{Cluster, NewMember, Plan};
use crate::support::command;
use crate::support::options::Options;

/// Starts a cluster from a backup.
async fn restore(tool: &Path, plan: &Plan, file: &Path) -> Result<Cluster> {
    let prepare = async |member: &NewMember| {
        let mut command = Command::new(tool);
        command.args(["snapshot", "restore"]).arg(file);
        command::output(command.args(member.restore_flags()))
            .await
            .map(drop)
    };
    Cluster::start_prepared(plan, prepare).await
}

/// A store goes to etcd and back.
pub async fn one_store(options: &Options) -> Result<()> {
    let mut hosting = Hosting::start(&hosting::plan(options, 3), &["a", "b"]).await?;
    let (a, b) = (hosting.client("a")?, hosting.client("b")?);
    b.put("k", "b").await?;
    a.put("k", "old").await?;
    a.access().add_user("alice", "password").await?;
    // The restore needs several log entries.
    for number in 0..4 {
        a.put(format!("large/{number}"), vec![b'x'; 1 << 20])
            .await?;
    }
    let (saved, hash) = (content(&a).await?, a.maintenance().hash(0).await?);
    hosting.store("backup a a.db").await?;
    let (dir, plan) = (
        hosting.cluster.dir().to_owned(),
        Plan::new(&options.etcd(), "etcd", 1),
    );
    let etcd = restore(&options.program("etcdutl")?, &plan, &dir.join("a.db")).await?;
    let in_etcd = Client::builder().endpoint(etcd.endpoints()).build()?;
    ensure!(
        in_etcd.maintenance().hash(0).await?.hash == hash.hash,
        "etcd has another hash"
    );
    let mut save = Command::new(options.program("etcdctl")?);
    command::output(
        save.args(etcd.command_flags())
            .args(["snapshot", "save"])
            .arg(dir.join("etcd.db")),
    )
    .await?;
    hosting
        .store("restore c etcd.db --client=c --keep-revision")
        .await?;
    ensure!(
        hosting.client("c")?.maintenance().hash(0).await?.hash == hash.hash,
        "the new store has another hash"
    );

    let last = a.put("k", "new").await?.revision;
    hosting.refused("restore a a.db", "exists").await?;
    hosting
        .refused("restore aa a.db --replace", "no store")
        .await?;
    refuse_damaged(&hosting.root, std::fs::read(dir.join("a.db"))?).await?;
    ensure!(
        content(&a).await?.starts_with("k=new"),
        "a refused restore has changed the store"
    );
    hosting.store("restore a a.db --replace").await?;
    ensure!(
        content(&a).await? == saved && a.put("z", "").await?.revision > last,
        "the store was not restored"
    );
    expect_error(a.get("k").at_revision(last).await, "compacted")?;
    hosting.crash().await?;
    let a = hosting.client("a")?;
    ensure!(content(&a).await? == format!("{saved} z=") && a.access().users().await? == ["alice"]);
    ensure!(hosting.root.stores().list().await?.len() == 3);
    for slip in ["", " --from-store=default", " --from-store=b"] {
        let line = format!("restore b a.db --replace{slip}");
        hosting.refused(&line, "add --from-store a").await?;
    }
    let mut own_save = hosting.program("snapshot save own.db");
    let cluster = hosting.act_as("a")?;
    // A backup comes from one member.
    let (all, first) = (cluster.endpoints(), cluster.members[0].client_url());
    let flags = cluster.command_flags().into_iter();
    command::output(own_save.args(flags.map(|flag| flag.replace(&all, &first)))).await?;
    hosting
        .refused("restore b own.db --replace", "add --from-store a")
        .await?;
    expect_content(&hosting.client("b")?, "k=b").await?;
    hosting
        .store("restore b a.db --replace --from-store=a")
        .await?;
    ensure!(
        content(&hosting.client("b")?).await? == saved,
        "b has not got the data of a"
    );
    Ok(())
}

/// The member must check the file itself, because not every client does.
async fn refuse_damaged(root: &Client, file: Vec<u8>) -> Result<()> {
    let mut options = RestoreOptions::default();
    options.replace = true;
    let mut flipped = file.clone();
    flipped[file.len() / 2] ^= 1;
    for damaged in [&flipped[..], &file[..file.len() / 2], &[]] {
        let parts = futures::stream::iter(Vec::from_iter(
            damaged.chunks(1 << 18).map(Bytes::copy_from_slice),
        ));
        let restored = root
            .stores()
            .restore(&StoreSettings::named("a"), &options, parts, drop)
            .await;
        expect_error(restored, "cannot be restored")?;
    }
    Ok(())
}

async fn start_filled(options: &Options) -> Result<Hosting> {
    let mut hosting = Hosting::start(&hosting::plan(options, 1), &["a", "a-b", "a.b"]).await?;
    hosting.store("update a --quota=5MiB").await?;
    for name in [ROOT, "a", "a-b"] {
        hosting.client(name)?.put("k", name).await?;
    }
    Ok(hosting)
}

async fn expect_filled(options: &Options, file: &Path) -> Result<Hosting> {
    let mut restored =
        Hosting::of(restore(options.subject(), &hosting::plan(options, 1), file).await?)?;
    for (name, keys) in [
        (ROOT, "k=root"),
        ("a", "k=a"),
        ("a-b", "k=a-b"),
        ("a.b", ""),
    ] {
        expect_content(&restored.client(name)?, keys).await?;
    }
    let store = restored.root.stores().get("a").await?.unwrap_or_default();
    ensure!(
        store.settings.quota_bytes == 5 << 20 && store.keys == 1,
        "{store:?}"
    );
    Ok(restored)
}

pub async fn cluster(options: &Options) -> Result<()> {
    let mut hosting = start_filled(options).await?;
    command::output(&mut hosting.command("snapshot save all.db.zst")?).await?;
    let mut restored = expect_filled(options, &hosting.cluster.dir().join("all.db.zst")).await?;
    restored.store("create new --client=new").await?;
    expect_content(&restored.client("new")?, "").await?;
    hosting
        .refused("restore copy all.db.zst", "it has no store")
        .await?;
    hosting
        .store("restore copy all.db.zst --from-store=a-b --client=copy")
        .await?;
    expect_content(&hosting.client("copy")?, "k=a-b").await
}

pub async fn archive(options: &Options) -> Result<()> {
    let mut hosting = start_filled(options).await?;
    let dir = hosting.cluster.dir().to_owned();
    let mut run = hosting.command("archive run --dir=archive")?;
    let archiver = Background::start(run.as_std_mut(), &dir.join("archiver.log"))?;
    hosting.store("create late --client=late").await?;
    let late = hosting.client("late")?;
    let wait_for = async |line: &str, text: &str, count: usize| {
        let has_text = async || {
            let output = command::run(&mut hosting.program(line), "", command::LIMIT).await?;
            Ok(output.success() && output.stdout.matches(text).count() == count)
        };
        wait_async(line, command::LIMIT / 5, sleep, has_text)
            .await
            .map_err(|error| error.context(archiver.log_tail()))
    };
    wait_for("archive status --dir=archive", ": until ", 4).await?;
    let ttl = Duration::from_secs(3000);
    let lease = late.lease(ttl).await?;
    late.put("k", "after the base").lease(lease.id()).await?;
    wait_for(
        "archive get --dir=archive/stores/late k",
        "after the base",
        1,
    )
    .await?;
    command::output(&mut hosting.program("archive restore --dir=archive all.db.zst")).await?;
    let mut restored = expect_filled(options, &dir.join("all.db.zst")).await?;
    let late = restored.client("late")?;
    ensure!(
        late.granted_ttl(lease.id()).await? == Some(ttl),
        "the lease has lost its TTL"
    );
    expect_content(&late, "k=after the base").await
}
