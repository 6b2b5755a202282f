//! `mainstay inspect` shows the contents of a stopped member's directory, even if parts of it are
//! damaged.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use etcd_client::ResponseHeader;
use mainstay_harness::command::CommandOutput;

use super::tools::Tools;
use super::{Product, connect, fill};
use crate::support::cluster::{Cluster, stop};

const PAGE: u64 = 4096;

pub async fn run(tools: &Tools) -> Result<()> {
    let mut cluster = Cluster::start(&Product::Mainstay.plan(tools, 1)).await?;
    fill::write_all_kinds(&cluster).await?;
    let response = connect(&cluster, None).await?.get("k", None).await?;
    let dir = cluster.data_dir(0);
    let refusal = tools.inspect("db", &dir).await?;
    ensure!(
        refusal.code() == Some(1) && refusal.stderr.contains("stop the member first"),
        "{refusal:?}"
    );
    stop(&mut cluster.members[0]).await?;
    check_output(tools, &dir, response.header().context("no header")?).await?;
    let intact_output = tools.inspect("wal", &dir).await?.stdout;
    check_damaged_log(tools, &dir, &intact_output).await?;
    check_damaged_manifest(tools, &dir).await?;
    check_damaged_store(tools, &dir).await
}

async fn check_output(tools: &Tools, dir: &Path, header: &ResponseHeader) -> Result<()> {
    let (member, cluster) = (header.member_id(), header.cluster_id());
    let wal = tools.inspect("wal", dir).await?;
    let entries = ["put \"", "txn of", "compact to revision", "grant lease"];
    expect_parts(&wal, entries)?;
    expect_parts(&wal, ["membership, voters", " end"])?;
    let entry = tools.inspect("wal --from 5 --to 5", dir).await?;
    ensure!(entry.stdout.matches("entry ").count() == 1, "{entry:?}");
    let db = tools.inspect("db --records", dir).await?;
    let revision = format!("revision {}, compacted to", header.revision());
    let name = format!("member {member:x} is m0");
    expect_parts(&db, ["cluster version 3.7.0", &revision, &name])?;
    expect_parts(&db, ["lease ", " put \"", " delete \""])?;
    let members = tools.inspect("members", dir).await?;
    let identity = format!("this is member {member:x} of cluster {cluster:x}");
    expect_parts(&members, [identity.as_str()])?;
    for output in [wal, db, members] {
        let is_intact = output.code() == Some(0) && damage_count(&output) == 0;
        ensure!(is_intact, "{output:?}");
    }
    Ok(())
}

fn expect_parts<'a>(
    output: &CommandOutput,
    parts: impl IntoIterator<Item = &'a str>,
) -> Result<()> {
    for part in parts {
        ensure!(output.stdout.contains(part), "no {part:?} in {output:?}");
    }
    Ok(())
}

/// The number of damaged places that `inspect` reports.
fn damage_count(output: &CommandOutput) -> usize {
    output.stdout.matches("DAMAGED").count()
}

/// Changes one bit in a record of the log, and then a bit in the segment header. `intact_output` is the output
/// of `inspect wal` before these changes.
async fn check_damaged_log(tools: &Tools, dir: &Path, intact_output: &str) -> Result<()> {
    let file = open_newest(&dir.join("member/wal"), "wal")?;
    // This offset is inside a record: the second batch begins at `2 * PAGE`, and its records begin 40 bytes later.
    flip_bit(&file, 2 * PAGE + 60)?;
    let damaged = tools.inspect("wal", dir).await?;
    let is_reported = damaged.code() == Some(1) && damage_count(&damaged) == 1;
    ensure!(is_reported, "{damaged:?}");
    let lost = intact_output.lines().count() - damaged.stdout.lines().count();
    ensure!(lost < 10, "{lost} lines are missing");
    flip_bit(&file, 2 * PAGE + 60)?;
    // `inspect` needs only the generation from the segment header, and each batch has a copy of the generation.
    flip_bit(&file, 9)?;
    let without_header = tools.inspect("wal", dir).await?;
    let entry_count = |text: &str| text.matches("entry ").count();
    ensure!(
        without_header.code() == Some(1)
            && entry_count(&without_header.stdout) == entry_count(intact_output),
        "{without_header:?}"
    );
    flip_bit(&file, 9)?;
    let again = tools.inspect("wal", dir).await?;
    ensure!(again.stdout == intact_output, "`inspect` changed the log");
    Ok(())
}

/// RocksDB cannot open the store if its file `CURRENT` is damaged. `inspect` still shows all records.
async fn check_damaged_manifest(tools: &Tools, dir: &Path) -> Result<()> {
    let before = tools.inspect("db --records", dir).await?.stdout;
    let current = dir.join("member/store/db-000001/CURRENT");
    let original = fs::read(&current)?;
    fs::write(&current, "nothing")?;
    let damaged = tools.inspect("db --records", dir).await?;
    let is_reported = damaged.code() == Some(1) && damage_count(&damaged) == 1;
    ensure!(is_reported, "{damaged:?}");
    expect_parts(&damaged, before.lines())?;
    let members = tools.inspect("members", dir).await?;
    let parts = ["store, as of entry ", "log, entry ", "DAMAGED"];
    expect_parts(&members, parts)?;
    for entry in fs::read_dir(dir.join("member"))? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        ensure!(!name.starts_with("inspect-"), "{name} was not removed");
    }
    fs::write(&current, original)?;
    let again = tools.inspect("db --records", dir).await?;
    ensure!(again.stdout == before, "`inspect` changed the store");
    Ok(())
}

/// Changes one bit in an SST file of the store. `inspect` must report the damage.
async fn check_damaged_store(tools: &Tools, dir: &Path) -> Result<()> {
    let table = open_newest(&dir.join("member/store/db-000001"), "sst")?;
    flip_bit(&table, 100)?;
    let damaged = tools.inspect("db --records", dir).await?;
    let is_reported = damaged.code() == Some(1) && damage_count(&damaged) > 0;
    ensure!(is_reported, "{damaged:?}");
    expect_parts(&tools.inspect("members", dir).await?, ["log, entry "])
}

fn flip_bit(file: &File, offset: u64) -> Result<()> {
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&[byte[0] ^ 0x40], offset)?;
    Ok(())
}

/// Opens the newest file with this extension. The names of newer files come later in the alphabet.
fn open_newest(dir: &Path, extension: &str) -> Result<File> {
    let mut paths: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir(dir)? {
        paths.push(entry?.path());
    }
    paths.retain(|path| path.extension().is_some_and(|found| found == extension));
    let newest = paths.into_iter().max();
    let newest = newest.with_context(|| format!("no {extension} in {}", dir.display()))?;
    Ok(File::options().read(true).write(true).open(newest)?)
}
