//! `mainstay pod backup`: saves `TIME-CLUSTER.db`, and deletes old backups.
//!
//! It deletes only backups whose writes the cluster still has, and never the newest one that is whole. So those of a lost
//! cluster stay, and those with writes that `continue-alone` or older copies of the volumes have lost.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use chrono::{NaiveDateTime, Utc};
use clap::Args;
use mainstay_archive::archiver::{Purpose, new_stamp};
use mainstay_client::cluster::MemberList;
use mainstay_client::{Client, archive};
use mainstay_connect::backup::{NewFile, save};
use mainstay_proto::admin::{ChangesRequest, Stamp};
use mainstay_snapshot::{trailer, voters};

use super::Waiting;
use super::config::{CALL_TIMEOUT, Config};
use super::shelf::{Saved, Shelf};
use crate::commands::backup_file::NewBackup;
use crate::commands::online::download::MESSAGE_TIMEOUT;

const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";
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
#[error("the new backup needs about {0} bytes more")]
struct NoRoom(u64);

pub async fn run(config: &Config, Arguments { dir, keep }: &Arguments) -> Result<()> {
    let shelf = Shelf::open(dir)?;
    let (client, list) = connect(config).await?;
    let cluster = format!("{:x}", list.cluster_id);
    let name = format!("{}-{cluster}.db", Utc::now().format(TIME_FORMAT));
    let mut continued = Vec::new();
    let mut others = Vec::new();
    for saved in shelf
        .list()
        .await?
        .into_iter()
        .filter(|saved| saved.name != name && cluster_of(&saved.name) == Some(&cluster))
    {
        match is_continued(&shelf, &saved, &client, &list).await {
            Ok(true) => continued.push(saved),
            Ok(false) => others.push(saved),
            Err(error) => {
                eprintln!("warning: {} stays: {error:#}", saved.name);
                others.push(saved);
            }
        }
    }
    let stamp = next_stamp(&continued, &others);
    while let Err(error) = download(&client, &shelf, &name, &cluster).await {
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
    if let Err(error) = commit(&client, &shelf, &name, stamp).await {
        eprintln!(
            "warning: {name} has no stamp, so it may stay until you delete it: {}",
            mainstay_bucket::describe(&error)
        );
    }
    for old in continued.iter().rev().skip(keep.get() - 1) {
        shelf.delete(old).await?;
    }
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

/// `None` unless this command has given the name.
pub fn cluster_of(name: &str) -> Option<&str> {
    let (time, cluster) = name.strip_suffix(".db")?.split_once('-')?;
    NaiveDateTime::parse_from_str(time, TIME_FORMAT)
        .ok()
        .map(|_| cluster)
}

async fn download(client: &Client, shelf: &Shelf, name: &str, cluster: &str) -> Result<()> {
    let mut missing = 1;
    let attempt = async {
        let backup = match shelf.is_local() {
            // The temporary name has no time, so that the next run removes the file of a killed one.
            true => {
                NewBackup::Local(NewFile::create(&shelf.path(cluster))?.named(shelf.path(name)))
            }
            false => NewBackup::create(&shelf.path(name))?,
        };
        let snapshot = client.maintenance().snapshot().await?;
        let mut size = 0;
        let version = save(snapshot, backup.file(), |_, expected| size = expected).await;
        missing = size.saturating_sub(backup.file().metadata()?.len()).max(1);
        backup.finish(&version?)
    };
    let outcome: Result<()> = attempt.await;
    outcome.map_err(|error| match error.downcast_ref().map(io::Error::kind) {
        Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => error.context(NoRoom(missing)),
        _ => error,
    })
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

async fn is_continued(
    shelf: &Shelf,
    saved: &Saved,
    client: &Client,
    list: &MemberList,
) -> Result<bool> {
    if let Some(stamp) = saved.stamp {
        return Ok(archive::prove(client, &[stamp]).await? == [true]);
    }
    ensure!(shelf.is_local(), "it has no stamp");
    let present = Vec::from_iter(list.members.iter().map(|member| member.id));
    Ok(has_majority(
        &voters(File::open(shelf.path(&saved.name))?)?,
        &present,
    ))
}

/// A higher number proves all lower ones. So an id goes on only while the cluster has proved each backup with it.
fn next_stamp(continued: &[Saved], others: &[Saved]) -> Stamp {
    let is_proved = |stamp: &Stamp| {
        others
            .iter()
            .flat_map(|saved| saved.stamp)
            .all(|other| other.id != stamp.id)
    };
    let last = continued
        .iter()
        .flat_map(|saved| saved.stamp)
        .filter(is_proved)
        .max_by_key(|stamp| stamp.number);
    let last = last.unwrap_or_else(|| new_stamp(Purpose::Changes));
    // Two copies of a cluster that save at the same moment get different numbers, and then different ids.
    let now = Utc::now().timestamp_micros().unsigned_abs();
    Stamp {
        number: now.max(last.number.saturating_add(1)),
        ..last
    }
}

async fn commit(client: &Client, shelf: &Shelf, name: &str, stamp: Stamp) -> Result<()> {
    let request = ChangesRequest {
        stamp: Some(stamp),
        ..ChangesRequest::default()
    };
    archive::changes(client, &request, CALL_TIMEOUT).await?;
    shelf.add_stamp(name, stamp).await
}

/// `continue-alone` keeps the id of the cluster, but only one voter, which can lack writes of an earlier backup.
fn has_majority(earlier: &[u64], present: &[u64]) -> bool {
    let remaining = earlier.iter().filter(|id| present.contains(id));
    remaining.count() > earlier.len() / 2
}

/// Returns a client of one member that has a quorum, and its members.
async fn connect(config: &Config) -> Result<(Client, MemberList)> {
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

    fn saved(id: u64, number: u64) -> Saved {
        Saved {
            name: number.to_string(),
            bytes: 10,
            stamp: Some(Stamp { id, number }),
        }
    }

    #[test]
    fn room_is_made_only_before_the_newest_whole_backup() {
        let backups = [1, 2, 3, 4].map(|number| saved(1, number));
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

    #[test]
    fn a_new_stamp_never_proves_a_backup_with_lost_writes() {
        assert_eq!(next_stamp(&[saved(1, 1)], &[saved(2, 2)]).id, 1);
        assert_ne!(next_stamp(&[saved(1, 1)], &[saved(1, 2)]).id, 1);
        assert_eq!(next_stamp(&[saved(1, u64::MAX - 1)], &[]).number, u64::MAX);
    }

    #[test]
    fn a_file_that_a_person_has_named_belongs_to_no_cluster() {
        assert_eq!(cluster_of("20260101T000000Z-b2.db"), Some("b2"));
        assert_eq!(cluster_of("before-b2.db"), None);
    }

    #[test]
    fn a_survivor_does_not_replace_the_backups_of_its_cluster() {
        assert!(has_majority(&[1, 2, 3], &[1, 2, 4]));
        assert!(has_majority(&[1], &[1, 2, 3]));
        assert!(!has_majority(&[1, 2, 3], &[3, 4, 5]));
        assert!(!has_majority(&[1, 2], &[1]));
        assert!(!has_majority(&[], &[1]));
    }
}
