//! `mainstay pod files`: the backups for a person, because the image has no shell and no tar.

use std::fs::File;
use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Subcommand;

use super::backup_key;
use super::config::Config;
use super::newest::Report;
use super::shelf::{Saved, Shelf};

/// A forgotten pod must not keep the volume from the backups for long.
const LIFETIME: Duration = Duration::from_secs(1800);

#[derive(Debug, Subcommand)]
pub enum Action {
    /// Keeps a pod running for half an hour, in which `kubectl exec` runs the other commands. A `get` that has begun may finish.
    Wait,
    /// Prints the name of each backup, and its size in bytes.
    List,
    /// Prints how far the backups reach, for `continue-alone`.
    Newest,
    /// Writes a backup to the standard output.
    Get {
        /// As `list` prints it.
        name: String,
    },
    /// Deletes a backup for ever.
    Delete {
        /// As `list` prints it.
        name: String,
    },
}

impl Action {
    pub fn only_reads(&self) -> bool {
        !matches!(self, Action::Delete { .. })
    }
}

/// Each `get` has a shared lock on this file, because the end of `wait` would kill it. The pod may have no file that it can write.
fn downloads() -> io::Result<File> {
    File::open(std::env::current_exe()?)
}

async fn find(shelf: &Shelf, name: &str) -> Result<Saved> {
    let found = shelf
        .list()
        .await?
        .into_iter()
        .find(|saved| saved.name == name);
    found.with_context(|| format!("there is no backup {name:?}; see `mainstay pod files list`"))
}

pub async fn run(config: &Config, action: &Action) -> Result<()> {
    let folder = config.backups.as_deref();
    let folder = folder.context("the release has no backups")?;
    let shelf = Shelf::open(folder)?;
    let mut out = io::stdout();
    match action {
        Action::Wait => {
            tokio::time::sleep(LIFETIME).await;
            downloads()?.lock()?;
        }
        Action::List => {
            for saved in shelf.list().await? {
                writeln!(out, "{} {}", saved.name.escape_debug(), saved.bytes)?;
            }
        }
        Action::Newest => {
            let report = Report::read(config, folder).await?;
            writeln!(out, "{}", serde_json::to_string(&report)?)?;
        }
        Action::Get { name } => {
            ensure!(
                !out.is_terminal(),
                "a terminal would damage the backup; run `kubectl exec` without -t"
            );
            let downloads = downloads()?;
            downloads.lock_shared()?;
            let path = shelf.path(&find(&shelf, name).await?.name);
            io::copy(&mut backup_key::open(&path)?, &mut out)?;
        }
        Action::Delete { name } => shelf.delete(&find(&shelf, name).await?).await?,
    }
    Ok(out.flush()?)
}
