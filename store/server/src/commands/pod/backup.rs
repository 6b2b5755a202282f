//! `mainstay pod backup`: saves `TIME-CLUSTER.db`, and then deletes old backups.
//!
//! It deletes only after the new backup is complete and verified, and only backups whose writes the cluster still has. So
//! those of a lost cluster stay, and those from before `continue-alone`.

use std::fs::{self, File};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use chrono::{NaiveDateTime, Utc};
use clap::Args;
use mainstay_client::Client;
use mainstay_snapshot::voters;

use super::Waiting;
use super::config::Config;
use crate::commands::backup_file::NewBackup;
use crate::commands::online::download::{MESSAGE_TIMEOUT, download_from};
use crate::data_dir;

const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";
/// How long a backup waits for a cluster that is starting or has no quorum.
const WAIT_MAX: Duration = Duration::from_secs(300);

#[derive(Debug, Args)]
pub struct Arguments {
    /// The directory of the backups.
    dir: PathBuf,
    /// How many backups of this cluster stay, including the new one.
    #[arg(long, value_name = "COUNT")]
    keep: NonZeroUsize,
}

pub async fn run(config: &Config, Arguments { dir, keep }: &Arguments) -> Result<()> {
    let (client, cluster) = connect(config).await?;
    let suffix = format!("-{cluster:x}.db");
    let name = format!("{}{suffix}", Utc::now().format(TIME_FORMAT));
    // The temporary name has no time, so that the next run removes the file of a killed one.
    let backup = mainstay_connect::backup::NewFile::create(&dir.join(format!("{cluster:x}")))?;
    let version = download_from(&client, backup.file()).await?;
    NewBackup::Local(backup.named(dir.join(&name))).finish(&version)?;
    let read_voters = |name: &str| anyhow::Ok(voters(File::open(dir.join(name))?)?);
    let present = read_voters(&name)?;
    let is_continued = |name: &str| match read_voters(name) {
        Ok(earlier) => has_majority(&earlier, &present),
        Err(error) => {
            eprintln!("warning: {name} stays, because it cannot be read: {error:#}");
            false
        }
    };
    for old in expired(&list(dir)?, &name, &suffix, *keep, is_continued) {
        fs::remove_file(dir.join(old)).with_context(|| format!("cannot delete {old}"))?;
        println!("Deleted {old}");
    }
    data_dir::sync(dir)?;
    println!("Backups on this volume:\n{}", list(dir)?.join("\n"));
    // Scripts read the last line.
    println!("The new one:\n{name}");
    Ok(())
}

/// `continue-alone` keeps the id of the cluster, but only one voter, which can lack writes of an earlier backup.
fn has_majority(earlier: &[u64], present: &[u64]) -> bool {
    let remaining = earlier.iter().filter(|id| present.contains(id));
    remaining.count() > earlier.len() / 2
}

/// Returns a client of one member that has a quorum, and the id of its cluster.
async fn connect(config: &Config) -> Result<(Client, u64)> {
    let (since, mut waiting) = (Instant::now(), Waiting::default());
    loop {
        let attempt = async {
            let client = config.connect(MESSAGE_TIMEOUT).await?;
            let cluster = client.cluster().members().await?.cluster_id;
            anyhow::Ok((client, cluster))
        };
        match attempt.await {
            Err(error) if since.elapsed() < WAIT_MAX => waiting.because(format!("{error:#}")).await,
            result => return result,
        }
    }
}

/// The names of the backups in a directory, sorted.
pub fn list(dir: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| dir.display().to_string())? {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == "db") {
            names.extend(path.file_name().map(|it| it.to_string_lossy().into_owned()));
        }
    }
    names.sort();
    Ok(names)
}

/// The files to delete. The new backup stays even if a wrong clock has given it an old name.
fn expired<'a>(
    sorted: &'a [String],
    new: &str,
    suffix: &str,
    keep: NonZeroUsize,
    is_continued: impl Fn(&str) -> bool,
) -> Vec<&'a str> {
    let is_own = |name: &&str| {
        let time = name.strip_suffix(suffix);
        time.is_some_and(|time| NaiveDateTime::parse_from_str(time, TIME_FORMAT).is_ok())
    };
    let newest_first = sorted.iter().rev().map(String::as_str);
    let earlier = newest_first
        .filter(is_own)
        .filter(|name| *name != new && is_continued(name));
    earlier.skip(keep.get() - 1).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deleted(new: &str, keep: usize) -> Vec<String> {
        let files = [
            "20260101T000000Z-b2.db",
            "20260101T120000Z-a1.db",
            "20260102T000000Z-a1.db",
            "20260103T000000Z-a1.db",
            "20260104T000000Z-a1.db",
            "before-upgrade-a1.db",
        ];
        let (files, keep) = (files.map(str::to_owned), keep.try_into().unwrap());
        let is_continued = |name: &str| !name.contains("T12");
        let names = expired(&files, new, "-a1.db", keep, is_continued).into_iter();
        names.map(|name| name[..8].to_owned()).collect()
    }

    #[test]
    fn only_the_oldest_backups_of_the_same_cluster_are_deleted() {
        let new = "20260104T000000Z-a1.db";
        assert_eq!(deleted(new, 3), [""; 0]);
        assert_eq!(deleted(new, 2), ["20260102"]);
        assert_eq!(deleted(new, 1), ["20260103", "20260102"]);
    }

    #[test]
    fn a_survivor_does_not_replace_the_backups_of_its_cluster() {
        assert!(has_majority(&[1, 2, 3], &[1, 2, 4]));
        assert!(has_majority(&[1], &[1, 2, 3]));
        assert!(!has_majority(&[1, 2, 3], &[3, 4, 5]));
        assert!(!has_majority(&[1, 2], &[1]));
        assert!(!has_majority(&[], &[1]));
    }

    #[test]
    fn the_new_backup_stays_although_the_clock_went_back() {
        let new = "20260102T000000Z-a1.db";
        assert_eq!(deleted(new, 1), ["20260104", "20260103"]);
    }
}
