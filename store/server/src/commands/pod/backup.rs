//! `mainstay pod backup`: saves `TIME-CLUSTER.db.zst`, and deletes old backups.
//!
//! It deletes only backups whose writes the cluster still has, and never the newest one that is whole. So those of a lost
//! cluster stay, and those with writes that `continue-alone` or older copies of the volumes have lost.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use jiff::Timestamp;
use mainstay_client::Client;
use mainstay_client::cluster::MemberList;
use mainstay_connect::backup::{NewFile, receive, source};
use mainstay_snapshot::bbolt::Form;
use mainstay_snapshot::trailer;

use super::Waiting;
use super::backup_key;
use super::config::Config;
use super::lineage::{TIME_FORMAT, cluster_of, commit, next_stamp, split_continued};
use super::shelf::{Saved, Shelf};
use crate::commands::backup_file::NewBackup;
use crate::commands::online::download::MESSAGE_TIMEOUT;
use crate::progress;

/// How long a backup waits for a cluster that is starting or has no quorum.
const WAIT_MAX: Duration = Duration::from_secs(300);

#[derive(Debug, Args)]
pub struct Arguments {
    /// The directory of the backups, or their URL in a bucket.
    dir: PathBuf,
    /// How many backups of this cluster stay, including the new one. Fewer stay if the volume is full.
    #[arg(long, value_name = "COUNT")]
    keep: NonZeroUsize,
}

#[derive(Debug, thiserror::Error)]
#[error("no space is left: the new backup needs about {0} bytes more")]
struct NoRoom(u64);

pub async fn run(config: &Config, Arguments { dir, keep }: &Arguments) -> Result<()> {
    let shelf = Shelf::open(dir)?;
    let (client, list) = connect(config).await?;
    let cluster = format!("{:x}", list.cluster_id);
    let time = Timestamp::now().strftime(TIME_FORMAT);
    let name = format!("{time}-{cluster}{}", Form::Compressed.extension());
    let mut earlier = shelf.list().await?;
    earlier.retain(|saved| saved.name != name);
    let (mut continued, others) = split_continued(earlier, &shelf, &client, &list).await;
    let is_own = |saved: &&Saved| cluster_of(&saved.name) == Some(&cluster);
    let stamp = next_stamp(&continued, &others);
    while let Err(error) = download(&client, &shelf, &name).await {
        let Some(NoRoom(bytes)) = error.downcast_ref().filter(|_| shelf.is_local()) else {
            return Err(error);
        };
        let is_whole = |saved: &Saved| {
            File::open(shelf.path(&saved.name)).is_ok_and(|file| trailer::verify(&file).is_ok())
        };
        let count = count_to_free(&continued, *bytes, is_whole).ok_or(error).context(
            "the volume is full of backups that must stay; raise backup.size, or delete some with `mainstay pod files`",
        )?;
        eprintln!(
            "warning: the volume is full, so old backups make room; raise backup.size or lower backup.keep"
        );
        for old in continued.drain(..count) {
            shelf.delete(&old).await?;
        }
    }
    let stamped = async {
        commit(&client, stamp).await?;
        shelf.add_stamp(&name, stamp).await
    };
    if let Err(error) = stamped.await {
        eprintln!(
            "warning: {name} has no stamp, so it may stay until you delete it: {}",
            mainstay_bucket::describe(&error)
        );
    }
    // Those from before a restore only make room.
    let own = Vec::from_iter(continued.iter().filter(is_own));
    expire(&shelf, &own[..own.len().saturating_sub(keep.get() - 1)]).await?;
    let place = if shelf.is_local() {
        "on this volume"
    } else {
        "in this bucket"
    };
    println!("Backups {place}:\n{}", shelf.names().await?.join("\n"));
    // Scripts read the last line.
    println!("The new one:\n{name}");
    Ok(())
}

/// The oldest come first. A bucket can lock young backups, and a later run deletes these.
async fn expire(shelf: &Shelf, surplus: &[&Saved]) -> Result<()> {
    let mut outcomes = vec![shelf.delete_lone_stamps().await];
    for old in surplus {
        outcomes.push(shelf.delete(old).await);
    }
    let mut errors = outcomes.into_iter().filter_map(Result::err);
    match errors.next() {
        Some(error) if shelf.is_local() => return Err(error),
        Some(error) => eprintln!(
            "warning: {} old files stay until the bucket allows their deletion: {}",
            1 + errors.count(),
            mainstay_bucket::describe(&error)
        ),
        None => {}
    }
    Ok(())
}

async fn download(client: &Client, shelf: &Shelf, name: &str) -> Result<()> {
    let attempt = async {
        let backup = match shelf.is_local() {
            // The temporary name is always the same, so that the next run removes the file of a killed one.
            true => NewBackup::Local(NewFile::create(&shelf.path("new"))?.named(shelf.path(name))),
            false => NewBackup::create_with_key(&shelf.path(name), backup_key::read()?)?,
        };
        let snapshot = source(client, Form::Compressed).snapshot().await?;
        let file = Overflowing {
            file: backup.file().try_clone()?,
            missing_bytes: 0,
        };
        let received = receive(snapshot, file, Form::Compressed, progress::download()).await?;
        let missing_bytes = received.out.missing_bytes;
        ensure!(missing_bytes == 0, NoRoom(missing_bytes));
        let version = received.complete(backup.file()).await?;
        backup.finish(&version)
    };
    let outcome: Result<()> = attempt.await;
    outcome.map_err(|error| match error.downcast_ref().is_some_and(is_full) {
        true => error.context(NoRoom(1)),
        false => error,
    })
}

fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

/// Counts the bytes for which the volume has no room. Nobody knows the size of a compressed backup before its end.
struct Overflowing {
    file: File,
    missing_bytes: u64,
}

impl Write for Overflowing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.missing_bytes == 0 {
            match self.file.write(bytes) {
                Err(error) if is_full(&error) => {}
                written => return written,
            }
        }
        self.missing_bytes += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// How many of the oldest backups have these bytes. `None` if the newest whole one would be among them.
fn count_to_free(
    backups: &[Saved],
    bytes: u64,
    is_whole: impl Fn(&Saved) -> bool,
) -> Option<usize> {
    let newest = backups.iter().rposition(is_whole)?;
    let size = |count: usize| {
        backups
            .iter()
            .take(count)
            .map(|saved| saved.bytes)
            .sum::<u64>()
    };
    (1..=newest).find(|count| size(*count) >= bytes)
}

/// Returns a client of one member that has a quorum, and its members.
pub async fn connect(config: &Config) -> Result<(Client, MemberList)> {
    let (since, mut waiting) = (Instant::now(), Waiting::default());
    loop {
        let attempt = async {
            let client = config.connect(MESSAGE_TIMEOUT).await?;
            let list = client.cluster().members().await?;
            anyhow::Ok((client, list))
        };
        match attempt.await {
            Err(error) if since.elapsed() < WAIT_MAX => waiting.because(format!("{error:#}")).await,
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saved(number: u64) -> Saved {
        Saved {
            name: number.to_string(),
            bytes: 10,
            stamp: None,
        }
    }

    #[test]
    fn room_is_made_only_before_the_newest_whole_backup() {
        let backups = [1, 2, 3, 4].map(saved);
        for (bytes, whole, expected) in [
            (1, "1234", Some(1)),
            (30, "1234", Some(3)),
            (31, "1234", None),
            (10, "2", Some(1)),
            (11, "12", None),
            (1, "", None),
        ] {
            assert_eq!(
                count_to_free(&backups, bytes, |saved| whole.contains(&saved.name)),
                expected
            );
        }
    }
}
