//! `mainstay snapshot restore`: creates a data directory from a backup, like etcdutl.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use mainstay_mvcc::Options;
use mainstay_snapshot::ImportSummary;

use super::NewCluster;
use super::new_dir::NewDir;
use super::progress;

#[derive(Debug, Args)]
pub struct Arguments {
    /// The backup.
    file: PathBuf,
    #[command(flatten)]
    pub(super) cluster: NewCluster,
    /// Accepts a file without a checksum at its end, such as a copy of etcd's database file.
    #[arg(long)]
    pub(super) skip_hash_check: bool,
    /// Increases the latest revision by this number.
    #[arg(long, default_value_t = 0)]
    pub(super) bump_revision: u64,
    /// Marks everything before the increased revision as compacted; requires --bump-revision.
    #[arg(long)]
    mark_compacted: bool,
}

pub fn run(arguments: &Arguments) -> Result<()> {
    if (arguments.bump_revision > 0) != arguments.mark_compacted {
        // This is the error text of etcdutl. The text says `--revision-bump`, although etcdutl also
        // calls the flag `--bump-revision`.
        bail!("--mark-compacted required if --revision-bump > 0");
    }
    let file = open(&arguments.file)?;
    if !arguments.skip_hash_check {
        progress::verify(&file).with_context(|| arguments.file.display().to_string())?;
    }
    let dir = NewDir::begin(&arguments.cluster)?;
    let imported = import(&dir, file, arguments.bump_revision);
    let imported = imported.with_context(|| arguments.file.display().to_string())?;
    report(&dir, &imported);
    dir.finish()
}

/// Imports a backup into the store of a new data directory.
pub fn import(dir: &NewDir, file: File, bump_revision: u64) -> Result<ImportSummary> {
    let raise_by = Some(bump_revision).filter(|by| *by > 0);
    let options = Options::new(dir.store());
    progress::import(file, &options, &dir.applied, raise_by)
}

pub fn open(path: &Path) -> Result<File> {
    File::open(path).with_context(|| path.display().to_string())
}

/// Prints what was imported.
pub fn report(dir: &NewDir, imported: &ImportSummary) {
    println!(
        "restored {} keys and {} leases at revision {} into {} as member {:x} of cluster {:x}",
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
    // The members do not compare their initial data, so remind the user.
    println!("restore all other members of this cluster from the same source");
}
