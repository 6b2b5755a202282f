//! `mainstay snapshot restore`: creates a data directory from a backup, like etcdutl.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Args;
use mainstay_snapshot::ImportSummary;

use super::new_cluster::NewCluster;
use super::raise::Raise;
use crate::commands::backup_file::open;
use crate::data_dir::new_dir::NewDir;
use crate::data_dir::revisions::Revisions;
use crate::progress;

#[derive(Debug, Args)]
pub struct Arguments {
    /// The backup, its URL in a bucket, or `-` for the standard input.
    file: PathBuf,
    #[command(flatten)]
    pub cluster: NewCluster,
    /// Accepts a file without a checksum at its end, such as a copy of etcd's database file.
    #[arg(long)]
    pub skip_hash_check: bool,
    #[command(flatten)]
    pub raise: Raise,
    /// The cluster refuses its clients, and `mainstay migrate` makes it follow the source of the backup.
    #[arg(long, conflicts_with_all = ["bump_revision", "mark_compacted", "skip_hash_check"])]
    standby: bool,
}

pub fn run(arguments: &Arguments) -> Result<()> {
    let revisions = match arguments.standby {
        true => Revisions::Kept,
        false => arguments.raise.revisions()?,
    };
    let file = open(&arguments.file)?;
    if !arguments.skip_hash_check {
        progress::verify(&file).with_context(|| arguments.file.display().to_string())?;
    }
    let mut dir = arguments.cluster.begin()?;
    let imported = match arguments.standby {
        true => dir.import_standby(file.try_clone()?),
        false => dir.import(file.try_clone()?, revisions),
    };
    let imported = imported.with_context(|| arguments.file.display().to_string())?;
    if imported.is_standby {
        // A member that was restored without the flag, or from another backup of the running source, must stay out.
        dir.add_to_cluster_id(end_of_checksum(&file)? | 1);
    }
    report(&dir, &imported, revisions);
    dir.finish(imported.digest)
}

fn end_of_checksum(mut file: &File) -> Result<u32> {
    let mut end = [0; 4];
    file.seek(SeekFrom::End(-4))?;
    file.read_exact(&mut end)?;
    Ok(u32::from_be_bytes(end))
}

/// Prints what was imported.
pub fn report(dir: &NewDir, imported: &ImportSummary, revisions: Revisions) {
    for warning in &imported.warnings {
        eprintln!("warning: {warning}");
    }
    // Released operators read the numbers from these two lines.
    println!(
        "restored {} keys and {} leases at revision {} into {} as member {} of cluster {}",
        imported.keys,
        imported.leases,
        imported.revision,
        dir.target().display(),
        dir.identity().member,
        dir.identity().cluster,
    );
    if imported.stores > 0 {
        println!("restored {} other stores", imported.stores);
    }
    if imported.is_standby {
        println!(
            "the cluster is a standby: it refuses its clients until `mainstay migrate` opens it"
        );
    } else if revisions != Revisions::Kept {
        println!(
            "the cluster raises its revision when it starts, so all watchers list their keys again"
        );
    }
    for name in &imported.standbys {
        println!("the store {name} is a standby: it refuses its clients");
    }
    println!("restore all other members of this cluster from the same source");
}
