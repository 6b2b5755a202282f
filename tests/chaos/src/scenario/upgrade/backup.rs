//! Restores the backup files in `tests/chaos/data`. The restored cluster must have the content that the original cluster had.

use std::{fs, path::Path, process::Command};

use anyhow::ensure;
use mainstay_harness::command;

use super::{
    content::{self, History, Login},
    frozen, standbys,
    stores::{self, WITH_USERS},
};
use crate::{cluster::Cluster, options::Options, stores::ROOT, tally::Tally};

pub const CLUSTER_FILE: &str = "cluster.db";
pub const COMPRESSED_FILE: &str = "cluster.db.zst";
/// The first bytes of a Zstandard frame.
const COMPRESSED_START: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// The backup of the store [`WITH_USERS`].
const STORE_FILE: &str = "store.db";
const KEEP_REVISION: &str = "--keep-revision";

/// Restores the only member of `cluster` from `file`, with the revision of the file, and starts it.
pub async fn restore(cluster: &mut Cluster, file: &Path) -> anyhow::Result<()> {
    restore_with(cluster, file, &[KEEP_REVISION]).await
}

pub async fn restore_with(
    cluster: &mut Cluster,
    file: &Path,
    flags: &[&str],
) -> anyhow::Result<()> {
    let member = &mut cluster.members[0];
    let mut restore = Command::new(&member.program);
    restore.args(["snapshot", "restore"]).arg(file).args(flags);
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

pub async fn open(
    name: &str,
    file: &str,
    options: &Options,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let folder = options.directory.join("backups");
    let expected = frozen::unpack(name, &folder)?;
    let path = folder.join(file);
    let is_compressed = fs::read(&path)?.starts_with(&COMPRESSED_START);
    ensure!(
        is_compressed == (file == COMPRESSED_FILE),
        "{file} has the other form"
    );
    restore_and_compare(&path, &expected, options, tally).await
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

pub async fn freeze(
    name: &str,
    file: &str,
    options: &Options,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let mut cluster = frozen::prepare(options)?;
    frozen::start_member(&mut cluster.members[0]).await?;
    content::write_first_part(cluster.probe(0)).await?;
    content::write_second_part(cluster.probe(0)).await?;
    let packed = save(name, file, options, &cluster, &[]);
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
    let packed = save(name, CLUSTER_FILE, options, &cluster, &[&line]);
    tally.outcome("the backups are packed", packed);
    frozen::save_description(name, &describe_stores(&mut cluster).await?)
}

/// Saves the cluster, runs the commands in `more`, and packs all their files.
fn save(
    name: &str,
    file: &str,
    options: &Options,
    cluster: &Cluster,
    more: &[&str],
) -> anyhow::Result<()> {
    let folder = options.directory.join("backups");
    fs::create_dir_all(&folder)?;
    for line in [&[&*format!("snapshot save {file}")], more].concat() {
        command::output(frozen::client(cluster, line).current_dir(&folder))?;
    }
    frozen::pack(name, &folder, ".")
}
