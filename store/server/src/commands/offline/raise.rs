//! How `snapshot restore` and `import` choose the revision, and `snapshot bump-revision`, which does that for etcdutl.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use mainstay_cli::Usage;

use crate::commands::backup_file::open;
use crate::data_dir::revisions::{Revisions, unused_revision};

#[derive(Debug, Args)]
pub struct Raise {
    /// Keeps the revision and the history. Use this only if no client knew the old cluster.
    #[arg(long, conflicts_with_all = ["bump_revision", "mark_compacted"])]
    pub keep_revision: bool,
    /// Raises the revision by at least this number. Not needed; for scripts that were written for etcdutl.
    #[arg(long, default_value_t = 0)]
    pub bump_revision: u64,
    /// Goes with --bump-revision, as in etcdutl.
    #[arg(long)]
    pub mark_compacted: bool,
}

impl Raise {
    pub fn revisions(&self) -> Result<Revisions> {
        if (self.bump_revision > 0) != self.mark_compacted {
            // This is the error text of etcdutl. The text says `--revision-bump`, although etcdutl also
            // calls the flag `--bump-revision`.
            bail!(Usage::new(
                "--mark-compacted required if --revision-bump > 0"
            ));
        }
        Ok(match self.keep_revision {
            true => Revisions::Kept,
            false => Revisions::Raised {
                bump: self.bump_revision,
            },
        })
    }
}

#[derive(Debug, Args)]
pub struct BumpArguments {
    /// The backup, its URL in a bucket, or `-` for the standard input.
    file: PathBuf,
}

pub fn print_bump(arguments: &BumpArguments) -> Result<()> {
    let status = crate::progress::status(open(&arguments.file)?);
    let saved = status
        .with_context(|| arguments.file.display().to_string())?
        .revision;
    let unused = unused_revision(saved, 0)?;
    println!("{}", unused.abs_diff(saved));
    Ok(())
}
