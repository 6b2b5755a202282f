//! Restores the backup files in `tests/chaos/data`. The restored cluster must have the content that the original cluster had.

use std::{fs, path::Path, process::Command};

use mainstay_harness::command;

use super::{
    content::{self, History, Login},
    frozen, standbys,
    stores::{self, WITH_USERS},
};
use crate::{cluster::Cluster, options::Options, stores::ROOT, tally::Tally};

const CLUSTER_FILE: &str = "cluster.db";
/// The backup of the store [`WITH_USERS`].
const STORE_FILE: &str = "store.db";
const KEEP_REVISION: &str = "--keep-revision";

/// Restores the only member of `cluster` from `file`, and starts it.
pub async fn restore(cluster: &mut Cluster, file: &Path) -> anyhow::Result<()> {
    let member = &mut cluster.members[0];
    let mut restore = Command::new(&member.program);
    restore.args(["snapshot", "restore"]).arg(file);
    // The releases that freeze their data keep the revision unasked, and lack the flag.
    let help =
        command::output(Command::new(&member.program).args(["snapshot", "restore", "--help"]))?;
    restore.args(help.contains(KEEP_REVISION).then_some(KEEP_REVISION));
    restore.args(["--name", &member.name]);
    restore.arg("--data-dir").arg(member.data());
    restore.args(["--initial-advertise-peer-urls", &member.peer_url()]);
    let peers = format!("{}={}", member.name, member.peer_url());
    command::output(restore.args(["--initial-cluster", &peers]))?;
    frozen::start_member(member).await
}

async fn describe(cluster: &Cluster) -> anyhow::Result<String> {
    let (member, mut out) = (cluster.probe(0), String::new());
    let root = Login::new(member, ROOT).await?;
    content::describe_store(member, &root, History::With, &mut out).await?;
    Ok(out)
}

/// A backup records that a store is a standby, but not its phase.
async fn describe_stores(cluster: &mut Cluster) -> anyhow::Result<String> {
    let description = stores::describe(cluster, History::With).await?;
    let lines = description.split_inclusive('\n');
    Ok(lines.filter(|line| !line.starts_with("phase ")).collect())
}

pub async fn open(name: &str, options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let folder = options.directory.join("backups");
    let expected = frozen::unpack(name, &folder)?;
    restore_and_compare(&folder.join(CLUSTER_FILE), &expected, options, tally).await
}

async fn restore_and_compare(
    file: &Path,
    expected: &str,
    options: &Options,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let mut cluster = frozen::prepare(options)?;
    restore(&mut cluster, file).await?;
    let found = describe(&cluster).await?;
    frozen::compare(tally, "the restored cluster", &found, expected);
    Ok(())
}

/// The frozen file is the backup of `4f24a158` in the format that the operator stores with a key.
pub async fn open_encrypted(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let folder = options.directory.join("backups");
    let expected = frozen::unpack("4f24a158-backup", &folder)?;
    let encrypted = frozen::files("encrypted-backup.db")?;
    let (key, plain) = (folder.join("key"), folder.join("decrypted.db"));
    fs::write(&key, frozen::KEY)?;
    let mut decrypt = Command::new(&options.bin);
    decrypt
        .args(["snapshot", "decrypt"])
        .args([&encrypted, &plain]);
    command::output(decrypt.arg("--encryption-key-file").arg(key))?;
    restore_and_compare(&plain, &expected, options, tally).await
}

/// The frozen file is the backup of `4f24a158` in the seekable format.
pub async fn open_compressed(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let expected = frozen::unpack("4f24a158-backup", &options.directory.join("backups"))?;
    let file = frozen::files("compressed-backup.db.zst")?;
    restore_and_compare(&file, &expected, options, tally).await
}

pub async fn open_stores(name: &str, options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let folder = options.directory.join("backups");
    let expected = frozen::unpack(name, &folder)?;
    let mut cluster = frozen::prepare_with_stores(options, &options.directory)?;
    restore(&mut cluster, &folder.join(CLUSTER_FILE)).await?;
    let found = describe_stores(&mut cluster).await?;
    frozen::compare(tally, "the restored cluster", &found, &expected);

    stores::delete(&cluster, WITH_USERS).await?;
    let line =
        format!("store restore {WITH_USERS} {STORE_FILE} --keep-revision --client {WITH_USERS}");
    command::output(frozen::client(&cluster, &line).current_dir(folder))?;
    let found = describe_stores(&mut cluster).await?;
    frozen::compare(tally, "the restored store", &found, &expected);
    Ok(())
}

pub async fn freeze(name: &str, options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let mut cluster = frozen::prepare(options)?;
    frozen::start_member(&mut cluster.members[0]).await?;
    content::write_first_part(cluster.probe(0)).await?;
    content::write_second_part(cluster.probe(0)).await?;
    let packed = save(name, options, &cluster, &[]);
    tally.outcome("the backup is packed", packed);
    frozen::save_description(name, &describe(&cluster).await?)
}

pub async fn freeze_stores(name: &str, options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let mut cluster = frozen::prepare_with_stores(options, &options.directory)?;
    cluster.recover().await?;
    stores::write_first_part(&mut cluster).await?;
    standbys::write(&mut cluster, "early").await?;
    stores::write_second_part(&mut cluster).await?;
    let line = format!("store backup {WITH_USERS} {STORE_FILE}");
    let packed = save(name, options, &cluster, &[&line]);
    tally.outcome("the backups are packed", packed);
    frozen::save_description(name, &describe_stores(&mut cluster).await?)
}

/// Saves the cluster, runs the commands in `more`, and packs all their files.
fn save(name: &str, options: &Options, cluster: &Cluster, more: &[&str]) -> anyhow::Result<()> {
    let folder = options.directory.join("backups");
    fs::create_dir_all(&folder)?;
    for line in [&[&*format!("snapshot save {CLUSTER_FILE}")], more].concat() {
        command::output(frozen::client(cluster, line).current_dir(&folder))?;
    }
    frozen::pack(name, &folder, ".")
}
