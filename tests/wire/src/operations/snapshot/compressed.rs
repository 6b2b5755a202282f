//! Compressed backups, through every command that writes or reads one.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use mainstay_bbolt::{Form, Input};
use rand::Rng;

use super::contents::Contents;
use super::refusals::expect_error;
use super::tools::Tools;
use super::{Product, connect, start_restored, start_with_backup};
use crate::support::cluster::Cluster;
use crate::support::command;
use crate::support::disk::Disk;

const QUOTA_BYTES: u64 = 8 << 20;
const VALUE_BYTES: usize = 256 << 10;

async fn save(tools: &Tools, name: &str, cluster: &Cluster, flags: &[String]) -> Result<PathBuf> {
    let file = cluster.dir().join(name);
    command::output(tools.command("snapshot save").arg(&file).args(flags)).await?;
    let form = Form::of_file(&File::open(&file)?)?;
    ensure!(form == Form::of_name(name), "{name} is {form:?}");
    Ok(file)
}

async fn save_compressed(tools: &Tools, cluster: &Cluster) -> Result<PathBuf> {
    save(tools, "backup.db.zst", cluster, &cluster.command_flags()).await
}

fn unpack(file: &Path) -> Result<Vec<u8>> {
    let mut plain = Vec::new();
    Input::open(&File::open(file)?)?.copy_to(&mut plain)?;
    Ok(plain)
}

/// Mainstay compresses its backup itself, and the command compresses that of etcd.
pub async fn round_trip(tools: &Tools, product: Product) -> Result<()> {
    let (source, plain) = start_with_backup(tools, product).await?;
    let packed = save_compressed(tools, &source).await?;
    let expected = Contents::read(&source).await?;
    let unpacked = unpack(&packed)?;
    ensure!(fs::metadata(&packed)?.len() < unpacked.len() as u64);
    // etcd also commits in the background, so two of its snapshots may differ.
    ensure!(product == Product::Etcd || unpacked == fs::read(&plain)?);
    fs::write(&plain, unpacked)?;
    for line in [
        "snapshot status -w json",
        "get key- --prefix -o json --backup",
    ] {
        let of_plain = command::output(tools.command(line).arg(&plain)).await?;
        let of_packed = command::output(tools.command(line).arg(&packed)).await?;
        ensure!(of_packed == of_plain, "{line}: {of_packed}");
    }
    for (product, file) in [(Product::Mainstay, &packed), (Product::Etcd, &plain)] {
        let restored = start_restored(tools, product, 1, file).await?;
        expected.compare_with(&restored, "restored").await?;
    }
    Ok(())
}

/// These write the file themselves, instead of receiving it.
pub async fn rewritten(tools: &Tools) -> Result<()> {
    let (mut source, _) = start_with_backup(tools, Product::Mainstay).await?;
    let older = [source.command_flags(), vec!["--for-older-etcd".to_owned()]].concat();
    let stopped = vec![format!("--data-dir={}", source.data_dir(0).display())];
    for flags in [older, stopped.clone()] {
        if flags == stopped {
            source.kill_all()?;
        }
        let plain = save(tools, "other.db", &source, &flags).await?;
        let packed = save(tools, "other.db.zst", &source, &flags).await?;
        ensure!(unpack(&packed)? == fs::read(plain)?, "{flags:?}");
    }
    Ok(())
}

pub async fn damaged(tools: &Tools) -> Result<()> {
    let (source, _) = start_with_backup(tools, Product::Mainstay).await?;
    let file = save_compressed(tools, &source).await?;
    let whole = fs::read(&file)?;
    let flipped = |at: usize| {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        bytes
    };
    let (end, target) = (whole.len(), source.dir().join("target"));
    for (name, bytes, reason) in [
        ("half", whole[..end / 2].to_vec(), "cut off"),
        ("last byte", whole[..end - 1].to_vec(), "cut off"),
        ("meta page", flipped(1000), "expected sha256"),
        ("frame", flipped(8192 + (end - 8192) / 2), "damaged"),
        ("seek table", flipped(end - 17), "damaged"),
    ] {
        fs::write(&file, bytes)?;
        for line in ["snapshot status", "get key --backup"] {
            expect_error(name, tools.command(line).arg(&file), reason).await?;
        }
        let mut restore = tools.command("snapshot restore --data-dir");
        expect_error(name, restore.args([&target, &file]), reason).await?;
        ensure!(!target.exists(), "{name}: the restore has left files");
    }
    Ok(())
}

/// Its values do not compress.
async fn start_full(tools: &Tools) -> Result<Cluster> {
    let plan = Product::Mainstay.plan(tools, 1);
    let cluster =
        Cluster::start(&plan.flag(format!("--quota-backend-bytes={QUOTA_BYTES}"))).await?;
    let (mut client, mut value) = (connect(&cluster, None).await?, vec![0; VALUE_BYTES]);
    for key in 0.. {
        rand::rng().fill_bytes(&mut value);
        if let Err(error) = client.put(format!("{key}"), value.clone(), None).await {
            ensure!(error.to_string().contains("space exceeded"), error);
            break;
        }
    }
    Ok(cluster)
}

pub async fn full_cluster(tools: &Tools) -> Result<()> {
    let source = start_full(tools).await?;
    let file = save_compressed(tools, &source).await?;
    let plan = Product::Mainstay.plan(tools, 1);
    let plan = plan.flag(format!("--quota-backend-bytes={QUOTA_BYTES}"));
    let restored = Cluster::start_prepared(&plan, async |member| {
        tools.restore(Product::Mainstay, &file, member).await
    })
    .await?;
    let expected = connect(&source, None).await?.hash_kv(0).await?.hash();
    let mut client = connect(&restored, None).await?;
    ensure!(client.hash_kv(0).await?.hash() == expected);
    ensure!(client.delete("0", None).await?.deleted() == 1);
    Ok(())
}

pub async fn small_volume(tools: &Tools) -> Result<()> {
    let source = start_full(tools).await?;
    let file = save_compressed(tools, &source).await?;
    let volume = Disk::mount(&source.dir().join("volume"), QUOTA_BYTES / 2)?;
    let mut restore = tools.command("snapshot restore");
    restore.arg(&file).arg("--data-dir").arg(volume.path());
    expect_error("a small volume", &mut restore, "No space left on device").await?;
    let mut save = tools.command("snapshot save");
    save.arg(volume.path().join("backup.db.zst"));
    let save = save.args(source.command_flags());
    expect_error("a backup", save, "No space left on device").await?;
    let left = Vec::from_iter(fs::read_dir(volume.path())?.flatten().map(|it| it.path()));
    ensure!(left.is_empty(), "{left:?} are left");
    volume.resize(2 * QUOTA_BYTES)?;
    command::output(&mut restore).await.map(drop)
}
