//! Makes bases, and deletes expired files.
//!
//! Only the first base, and one after a change of users, comes from the cluster: the API does not
//! return the hashes of passwords. The others are made from the archive, at no cost to the cluster.

use std::fs::File;
use std::time::Duration;

use anyhow::{Result, ensure};
use mainstay_bbolt::trailer;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Archiver, Seen, is_final};
use crate::backup::Backup;
use crate::catalogue::{Base, Timeline};
use crate::files::temporary;
use crate::{Millis, blocking, now, restore, retention};

const CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// Changes of users cause a backup of the cluster at most this often.
const BACKUP_INTERVAL: Duration = Duration::from_secs(600);
/// After a failure. A backup is too expensive for quick retries.
const RETRY_PAUSE: Duration = Duration::from_secs(15);
/// A member may write the whole backup before it sends the first piece.
const PIECE_LIMIT: Duration = Duration::from_secs(3600);
const BASE_AGE_MAX: Millis = 24 * 3600 * 1000;
/// Fewer bytes of segments never cause a new base.
const DELTA_BYTES_MIN: u64 = 64 << 20;

impl Archiver<'_> {
    /// Returns only if the cluster denies access.
    pub(super) async fn keep_bases(&self, timeline: &Timeline, seen: &Seen) -> anyhow::Error {
        let mut users = timeline.bases.iter().map(|base| base.users).max();
        let (mut changes, mut next_backup, mut next_check) =
            (seen.users.subscribe(), Instant::now(), Instant::now());
        // The segments begin after this revision.
        let oldest = seen.last.lock().map_or(0, |last| last.number);
        loop {
            let is_outdated = |now: &u64| users.is_none_or(|users| users < *now);
            if is_outdated(&changes.borrow_and_update()) && Instant::now() >= next_backup {
                let outcome = self.back_up(timeline, seen, oldest).await;
                self.report("store a backup", outcome.as_ref().err());
                match outcome {
                    Ok(base) => {
                        // The first changes of users often come right after the start.
                        next_backup =
                            Instant::now() + users.map_or(RETRY_PAUSE, |_| BACKUP_INTERVAL);
                        (users, next_check) = (Some(base.users), Instant::now());
                    }
                    Err(error) if is_final(&error) => return error,
                    Err(_) => next_backup = Instant::now() + RETRY_PAUSE,
                }
            }
            if users.is_some() && Instant::now() >= next_check {
                let outcome = self.tidy(&timeline.id).await;
                self.report("tidy the archive", outcome.as_ref().err());
                next_check = Instant::now() + outcome.map_or(BACKUP_INTERVAL, |()| CHECK_INTERVAL);
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn back_up(&self, timeline: &Timeline, seen: &Seen, oldest: i64) -> Result<Base> {
        let (time, file) = (now(), self.receive().await?);
        let (base, file) = blocking(move || {
            trailer::verify(&file)?;
            let backup = Backup::open(file.try_clone()?)?;
            Ok((
                Base {
                    revision: backup.revision()?,
                    users: backup.users()?,
                    time,
                    bytes: 0,
                },
                file,
            ))
        })
        .await?;
        ensure!(
            base.revision >= oldest,
            "the backup comes from a member that is behind"
        );
        // The cluster may have been restored meanwhile, before the feed has noticed.
        let last = seen
            .last
            .lock()
            .map(|last| last.clone())
            .unwrap_or_default();
        if !last.events.is_empty() {
            timeout_at(Instant::now() + RETRY_PAUSE, self.client.feed(last).next()).await??;
        }
        self.store(timeline, &base, file).await?;
        Ok(base)
    }

    async fn receive(&self) -> Result<File> {
        let mut file = tokio::fs::File::from_std(temporary(&self.settings.scratch_dir)?);
        let mut pieces = self
            .client
            .maintenance()
            .within(PIECE_LIMIT)
            .snapshot()
            .await?;
        while let Some(piece) = pieces.next().await? {
            file.write_all(&piece).await?;
        }
        file.flush().await?;
        Ok(file.into_std().await)
    }

    async fn store(&self, timeline: &Timeline, base: &Base, file: File) -> Result<()> {
        self.archive
            .upload(&timeline.base_name(base), file, &self.settings.scratch_dir)
            .await?;
        tracing::info!(revision = base.revision, "stored a base");
        Ok(())
    }

    /// Makes a new base if a restore would take too long, and deletes what has expired.
    async fn tidy(&self, id: &str) -> Result<()> {
        let timelines = self.archive.timelines().await?;
        let current = timelines.iter().find(|timeline| timeline.id == id);
        let newest = current.and_then(|timeline| {
            timeline
                .bases
                .iter()
                .max_by_key(|base| (base.users, base.revision))
        });
        let (Some(timeline), Some(base)) = (current, newest) else {
            anyhow::bail!("timeline {id} was deleted; restart the archiver");
        };
        self.report_timeline(timeline);
        let later = timeline
            .deltas
            .iter()
            .filter(|delta| delta.last > base.revision);
        let bytes: u64 = later.map(|delta| delta.bytes).sum();
        let retention =
            Millis::try_from(self.settings.retention.as_millis()).unwrap_or(Millis::MAX);
        let is_old = now() - base.time > BASE_AGE_MAX.min(retention);
        if bytes > 0 && (is_old || bytes > DELTA_BYTES_MIN.max(2 * base.bytes)) {
            let new = Base {
                revision: timeline.last_revision(),
                time: now(),
                ..*base
            };
            let scratch = &self.settings.scratch_dir;
            let (file, _) =
                restore::rebuild(self.archive, timeline, base, new.revision, None, scratch).await?;
            self.store(timeline, &new, file).await?;
        }
        for name in retention::expired(&timelines, id, now().saturating_sub(retention)) {
            self.archive.delete(&name).await?;
        }
        Ok(())
    }
}
