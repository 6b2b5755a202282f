//! Restores the archives of continuous backups in `tests/chaos/data`. The restored cluster must have the content that the
//! original cluster had: at one earlier revision, and at the end.
//!
//! No step depends on the date: only the archiver applies the retention, and the restore keeps the revision.

use std::{fmt::Write as _, fs, path::Path, process::Command, time::Duration};

use anyhow::{Context, ensure};
use mainstay_harness::{background::Background, command, process::wait_async};
use tokio::time::sleep;

use super::{
    LIMIT,
    content::{History, PASSWORD},
    frozen, stores,
};
use crate::{cluster::Cluster, options::Options, stores::ROOT, tally::Tally};

/// In the description, this word and the target of a restore begin the content at that target.
const HEADING: &str = "restore ";
/// Once a second the archiver notes the revision of each store. A restore needs such a note to find the state of another
/// store at a revision of the default store.
const NOTE_TIME: Duration = Duration::from_secs(3);

pub async fn open(name: &str, options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let archive = options.directory.join("archive");
    let description = frozen::unpack(name, &archive)?;
    let status = run_archive(options, &archive, &["status"]);
    tally.outcome("no file is missing", status.map(drop));
    let states: Vec<&str> = description.split(HEADING).skip(1).collect();
    ensure!(states.len() == 2, "the description needs two states");
    for state in states {
        let (target, expected) = state.split_once('\n').context("a state is empty")?;
        let found = restore(options, &archive, target).await?;
        tally.check(
            &format!("the restore of {target} has the whole content"),
            &frozen::differences(&found, expected),
        );
    }
    Ok(())
}

/// Starts a new cluster from the archive, and describes it. `target` is a revision, or `newest`.
async fn restore(options: &Options, archive: &Path, target: &str) -> anyhow::Result<String> {
    let directory = options.directory.join("restored");
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    let mut cluster = frozen::prepare_with_stores(options, &directory)?;
    let backup = directory.join("backup.db").display().to_string();
    let mut arguments = vec!["restore", &backup, "--keep-revision"];
    if target != "newest" {
        arguments.extend(["--revision", target]);
    }
    run_archive(options, archive, &arguments)?;
    let member = &cluster.members[0];
    let mut restore = Command::new(&options.bin);
    restore.args(["snapshot", "restore", &backup, "--name", &member.name]);
    restore.arg("--data-dir").arg(member.data());
    restore.args(["--initial-advertise-peer-urls", &member.peer_url()]);
    let peers = format!("{}={}", member.name, member.peer_url());
    command::output(restore.args(["--initial-cluster", &peers]))?;
    cluster.recover().await?;
    stores::describe(&mut cluster, History::Without).await
}

fn run_archive(options: &Options, archive: &Path, arguments: &[&str]) -> anyhow::Result<String> {
    let mut program = Command::new(&options.bin);
    program.arg("archive").args(arguments);
    command::output(program.arg("--dir").arg(archive))
}

/// The first part of the content is in the bases, and the second part in the segments.
pub async fn freeze(name: &str, options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let archive = options.directory.join("archive");
    let mut cluster = frozen::prepare_with_stores(options, &options.directory)?;
    cluster.recover().await?;
    stores::write_first_part(&mut cluster).await?;
    let archiver = start_archiver(options, &cluster, &archive)?;
    wait_until_archived(options, &mut cluster, &archive).await?;

    sleep(NOTE_TIME).await;
    let revision = stores::put(cluster.probe(0), "archived").await?;
    let earlier = wait_until_archived(options, &mut cluster, &archive).await?;
    sleep(NOTE_TIME).await;
    stores::write_second_part(&mut cluster).await?;
    let newest = wait_until_archived(options, &mut cluster, &archive).await?;
    drop(archiver);

    let mut description = String::new();
    write!(description, "{HEADING}{revision}\n{earlier}")?;
    write!(description, "{HEADING}newest\n{newest}")?;
    frozen::save_description(name, &description)?;
    frozen::pack(name, &archive, ".")?;
    fs::remove_dir_all(&archive)?;
    // The release itself must pass the test.
    open(name, options, tally).await
}

fn start_archiver(
    options: &Options,
    cluster: &Cluster,
    archive: &Path,
) -> anyhow::Result<Background> {
    let mut archiver = Command::new(&options.bin);
    archiver.args(["archive", "run", "--interval=1s", "--dir"]);
    archiver.arg(archive);
    archiver.arg("--scratch-dir").arg(&options.directory);
    archiver.args(["--endpoints", &cluster.members[0].client_url()]);
    archiver.args(["--user", ROOT, "--password", PASSWORD]);
    // The member's certificate selects the default store.
    for (flag, of_member) in [
        ("--cacert", "--trusted-ca-file="),
        ("--cert", "--cert-file="),
        ("--key", "--key-file="),
    ] {
        let mut flags = cluster.members[0].flags.iter();
        let file = flags.find_map(|flag| flag.strip_prefix(of_member));
        archiver.args([flag, file.context("the member has no TLS")?]);
    }
    Background::start(&mut archiver, &options.directory.join("archiver.log"))
}

/// Waits until a restore has the content of the cluster, and returns this content.
async fn wait_until_archived(
    options: &Options,
    cluster: &mut Cluster,
    archive: &Path,
) -> anyhow::Result<String> {
    let expected = stores::describe(cluster, History::Without).await?;
    let mut last = Vec::new();
    let waited = wait_async("the archive is complete", LIMIT, sleep, async || {
        last = match restore(options, archive, "newest").await {
            Ok(found) => frozen::differences(&found, &expected),
            Err(error) => vec![format!("{error:#}")],
        };
        Ok(last.is_empty())
    })
    .await;
    waited.with_context(|| last.join("\n"))?;
    Ok(expected)
}
