//! `mainstay snapshot restore`: creates a data directory from a backup, like etcdutl.

use std::fs::File;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Args;
use mainstay_snapshot::bbolt::Input;
use mainstay_snapshot::{ImportSummary, trailer};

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
    let mut dir = arguments.cluster.begin()?;
    let mut import = || match arguments.standby {
        true => dir.import_standby(file.try_clone()?),
        false => dir.import(file.try_clone()?, revisions),
    };
    let imported = match arguments.skip_hash_check {
        true => import(),
        false => progress::verify_beside(&file, import),
    };
    let imported = imported.with_context(|| arguments.file.display().to_string())?;
    if imported.is_standby {
        // A member that was restored without the flag, or from another backup of the running source, must stay out.
        dir.add_to_cluster_id(end_of_checksum(&file)? | 1);
    }
    report(&dir, &imported, revisions);
    dir.finish(imported.digest)
}

fn end_of_checksum(file: &File) -> Result<u32> {
    let [.., a, b, c, d] = trailer::read(&Input::open(file)?)?;
    Ok(u32::from_be_bytes([a, b, c, d]))
}

/// Prints what was imported.
pub fn report(dir: &NewDir, imported: &ImportSummary, revisions: Revisions) {
    for warning in &imported.warnings {
        eprintln!("warning: {warning}");
    }
    // Released operators read the numbers from these three lines.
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
    println!("the data directory has {} bytes", imported.disk_bytes);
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
