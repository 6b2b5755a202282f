//! `verify` fails if a store lacks the base for a time that the archive offers.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use mainstay_harness::process::wait_async;
use prost::Message;
use rand::Rng;
use tokio::time::sleep;

use super::fixture::{Fixture, WAIT};
use crate::operations::stores::hosting;
use crate::support::command::output;
use crate::support::options::Options;

/// After 64 MiB of new segments, each store that has changed gets a new base.
const MEBIBYTES: usize = 66;

/// The bases of the store that was created last. The name of a base begins with the id of its store.
fn bases_of_last_store(fixture: &Fixture) -> Result<Vec<PathBuf>> {
    let mut bases = Vec::new();
    for entry in fs::read_dir(fixture.path("1/base"))? {
        let name = entry?.file_name().display().to_string();
        if let Some((store, _)) = name.split_once('-').filter(|_| name.ends_with(".db.zst")) {
            bases.push((store.parse::<u64>()?, fixture.path("1/base").join(&name)));
        }
    }
    let last = bases.iter().map(|(store, _)| *store).max();
    bases.retain(|(store, _)| Some(*store) == last);
    Ok(bases.into_iter().map(|(_, path)| path).collect())
}

/// A part of the header of a segment.
#[derive(Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    number: u64,
    #[prost(uint64, optional, tag = "16")]
    had_bases_at: Option<u64>,
}

fn last_header(fixture: &Fixture) -> Result<Header> {
    let mut segments = Vec::new();
    for entry in fs::read_dir(fixture.path("1/cuts"))? {
        segments.push(entry?.path());
    }
    segments.retain(|path| path.extension().is_some_and(|ending| ending == "seg"));
    let file = fs::read(segments.iter().max().context("no segment")?)?;
    let header = file.strip_prefix(b"MSTYSEG\x02").context("no header")?;
    Ok(Header::decode_length_delimited(header)?)
}

/// The store `late` begins with the data of a backup, so the segments cannot replace its first base.
pub async fn run(options: &Options) -> Result<()> {
    let mut fixture = Fixture::host(options, &hosting::plan(options, 1), &["a"]).await?;
    let (neighbour, tenant) = (fixture.tenant("a")?, fixture.tenant("late")?);
    neighbour.put("k", "first").await?;
    let archiver = fixture.archiver().await?;
    for line in ["backup a a.db", "restore late a.db --client=late"] {
        let mut store = fixture.mainstay("store");
        store.current_dir(fixture.cluster.dir());
        output(
            store
                .args(line.split(' '))
                .args(fixture.cluster.command_flags()),
        )
        .await?;
    }
    let get = ["get", "k", "--store=late"];
    fixture.wait_output(&get, "first").await?;
    let first = bases_of_last_store(&fixture)?.pop().context("no base")?;
    let time = format!("--time={}", Timestamp::now());
    // `verify` knows of a base from a later segment, which says that this state of the store had one.
    let with_base = last_header(&fixture)?.number;
    wait_async("the base is recorded", WAIT, sleep, async || {
        neighbour.put("k", "first").await?;
        Ok(last_header(&fixture)?.had_bases_at >= Some(with_base))
    })
    .await?;
    tenant.put("k", "second").await?;
    fixture.wait_output(&get, "second").await?;

    let mut value = vec![0; 1 << 20];
    for _ in 0..MEBIBYTES {
        rand::rng().fill_bytes(&mut value);
        neighbour.put("large", value.clone()).await?;
    }
    let has_second = async || Ok(bases_of_last_store(&fixture)?.len() == 2);
    wait_async("a second base", WAIT, sleep, has_second).await?;
    drop(archiver);

    let file = fixture.cluster.dir().join("restored.db");
    let restore = ["restore", &file.to_string_lossy(), &time];
    fixture.output(&["verify"]).await?;
    fixture.output(&restore).await?;
    fs::remove_file(&file)?;

    fs::remove_file(first)?;
    let restored = fixture.run(&restore).await?;
    ensure!(!restored.success(), "the base was not needed: {restored:?}");
    let verified = fixture.run(&["verify"]).await?;
    ensure!(
        verified.code() == Some(1) && verified.stderr.contains("store late"),
        "verify must fail and name the store: {verified:?}"
    );
    Ok(())
}
