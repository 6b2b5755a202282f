//! The commands that a host uses after a disaster cover all stores.

use anyhow::{Context, Result, ensure};

use super::hosting::{self, Hosting, expect_content};
use crate::support::cluster::{Cluster, NewMember};
use crate::support::command;
use crate::support::options::Options;

pub async fn restored_cluster(options: &Options) -> Result<()> {
    // A restore that numbered the stores by name would swap their ids.
    let mut hosting = Hosting::start(&hosting::plan(options, 1), &["b", "a"]).await?;
    hosting.store("update a --quota=1GiB").await?;
    hosting.client("a")?.put("k", "a").await?;
    let saved = hosting.root.stores().list().await?;
    command::output(&mut hosting.command("snapshot save all.db")?).await?;
    let status = command::output(&mut hosting.program("snapshot status all.db -w json")).await?;
    ensure!(
        status.contains(r#"{"name":"a","revision":2,"totalKey":1}"#),
        "{status}"
    );

    hosting.refused("restore a all.db", "--replace").await?;
    hosting.store("delete a --with-data").await?;
    hosting.store("restore a all.db").await?;
    let restored = hosting.root.stores().get("a").await?.context("no store")?;
    ensure!(restored.settings == saved[0].settings, "{restored:?}");
    ensure!(
        hosting
            .store("restore a all.db --replace --quota=2GiB")
            .await?
            .contains("2.0 GiB")
    );
    for clients in ["--no-clients", "--client=successor"] {
        hosting.store(&format!("update a {clients}")).await?;
        hosting
            .refused("restore a all.db --replace", "earlier owner")
            .await?;
    }
    hosting
        .refused(
            "restore a all.db --replace --client=a --from-store=typo",
            "has no store",
        )
        .await?;
    hosting.client("successor")?.get("k").await?;
    hosting
        .store("restore a all.db --replace --client=a")
        .await?;
    let seen = hosting.client("a")?.put("k", "later").await?.revision;
    let last_id = hosting
        .root
        .stores()
        .get("a")
        .await?
        .context("no store")?
        .id;

    let restore = async |member: &NewMember| {
        let mut restore = hosting.program("snapshot restore all.db");
        command::output(restore.args(member.restore_flags()))
            .await
            .map(drop)
    };
    let mut after =
        Hosting::of(Cluster::start_prepared(&hosting::plan(options, 3), restore).await?)?;
    expect_content(&after.client("a")?, "k=a").await?;
    after.store("create c").await?;
    let stores = after.root.stores().list().await?;
    ensure!(stores[0].revision > seen, "{stores:?}");
    ensure!(
        stores[0].id == saved[0].id && stores[1].id == saved[1].id && stores[2].id > last_id,
        "{stores:?}"
    );
    Ok(())
}

pub async fn different_restores(options: &Options) -> Result<()> {
    let mut hosting = Hosting::start(&hosting::plan(options, 1), &["a"]).await?;
    command::output(&mut hosting.command("snapshot save all.db")?).await?;
    hosting.store("delete a").await?;
    command::output(&mut hosting.command("snapshot save none.db")?).await?;
    hosting.store("create a").await?;
    hosting.store("delete a").await?;
    command::output(&mut hosting.command("snapshot save later.db")?).await?;
    let mut marks = Vec::new();
    for (number, file) in ["all", "all", "none", "later"].into_iter().enumerate() {
        let dir = hosting.cluster.dir().join(format!("restored-{number}"));
        let mut restore = hosting.program(&format!("snapshot restore {file}.db --data-dir"));
        command::output(restore.arg(&dir)).await?;
        marks.push(std::fs::read_to_string(dir.join("member/first-data"))?);
    }
    // Members with different marks refuse each other. The last two would give a new store different ids.
    ensure!(marks[0] == marks[1] && marks[2] != marks[3], "{marks:?}");

    // The backup of a cluster whose stores are deleted is not that of a store.
    hosting
        .refused("restore a none.db", "it has no store")
        .await
}

pub async fn hashes(options: &Options) -> Result<()> {
    // These clusters have the same ids and revisions, so only the hashes show their difference.
    let mut sources = Vec::new();
    for value in ["1", "2"] {
        let mut hosting = Hosting::start(&hosting::plan(options, 1), &["a", "b"]).await?;
        hosting.client("a")?.put("k", value).await?;
        command::output(&mut hosting.command("snapshot save all.db")?).await?;
        sources.push(hosting);
    }
    let mut mixed = Vec::new();
    for numbers in [[0, 0], [0, 1]] {
        let restore = async |member: &NewMember| {
            let number = numbers[usize::from(member.initial_cluster.starts_with(&member.name))];
            let mut restore = sources[number].program("snapshot restore all.db");
            command::output(restore.args(member.restore_flags())).await?;
            // With their marks, the members would refuse each other.
            Ok(std::fs::remove_file(
                member.data_dir.join("member/first-data"),
            )?)
        };
        let mut restored =
            Hosting::of(Cluster::start_prepared(&hosting::plan(options, 2), restore).await?)?;
        let mut compare = restored.program("store hashes");
        compare.args(restored.act_as(hosting::ROOT)?.command_flags());
        mixed.push(command::run(&mut compare, "", command::LIMIT).await?);
    }
    ensure!(
        mixed[0].success() && mixed[0].stdout.lines().count() == 3,
        "{mixed:?}"
    );
    ensure!(
        !mixed[1].success()
            && mixed[1].stderr.contains("a: DIFFERENT")
            && mixed[1].stderr.contains("b: equal"),
        "{mixed:?}"
    );
    Ok(())
}
