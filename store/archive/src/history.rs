//! Reads single keys from an archive, without a restore.

use std::path::Path;

use anyhow::{Result, bail};
use bytes::Bytes;
use jiff::Timestamp;
use mainstay_client::{Event, EventType, KeyValue};

use crate::backup::Replay;
use crate::reader::{Filter, Reader};
use crate::restore::lack;
use crate::target::Part;
use crate::{Archive, Target, blocking, timestamp};

/// One write of a key.
pub struct Change {
    pub revision: i64,
    /// The write was made before this time. A base has no times.
    pub time: Option<Timestamp>,
    pub key: Bytes,
    /// The size of the value; `None` for a delete.
    pub bytes: Option<usize>,
}

/// The key as it was at the target. `notes` gets what the person should know.
pub async fn get(
    archive: &Archive,
    target: &Target,
    key: Vec<u8>,
    scratch: &Path,
    notes: &mut Vec<String>,
) -> Result<KeyValue> {
    let target = target.within(archive);
    let replay = match (
        at_target(
            archive,
            &target,
            &mut newest_of(key.clone(), target.revision),
            scratch,
            notes,
        )
        .await,
        target.revision,
    ) {
        (Ok(replay), _) => replay,
        (Err(error), None) => return Err(error),
        // A base has writes from before its own revision. For these, only the key's own revision is certain.
        (Err(error), Some(revision)) => {
            let Ok(all) = all_writes(
                archive,
                &Target {
                    revision: None,
                    ..target
                },
                &mut newest_of(key.clone(), Some(revision)),
                scratch,
                notes,
            )
            .await
            else {
                return Err(error);
            };
            return match last_write(all, key, revision).await? {
                Some((Some(kv), _)) if kv.mod_revision == revision => Ok(kv),
                _ => Err(error),
            };
        }
    };
    let (revision, shown) = (replay.revision, key.escape_ascii().to_string());
    match last_write(replay, key, revision).await? {
        Some((Some(kv), _)) => Ok(kv),
        Some((None, deleted)) => bail!(
            "{shown} was deleted in revision {deleted}; revision {} has its last value",
            deleted - 1
        ),
        None => bail!(
            "{shown} does not exist at revision {revision}; `history` shows whether it existed before"
        ),
    }
}

/// A [`Filter`] that accepts the last write of the key up to `revision`, and few others.
fn newest_of(key: Vec<u8>, revision: Option<i64>) -> impl FnMut(&Event, crate::Millis) -> bool {
    let mut wanted = 0..=revision.unwrap_or(i64::MAX);
    move |event, _| {
        let found = event
            .kv
            .as_ref()
            .filter(|kv| kv.key == key && wanted.contains(&kv.mod_revision));
        found
            .inspect(|kv| wanted = kv.mod_revision..=*wanted.end())
            .is_some()
    }
}

/// The last write of the key up to `revision`, with its own revision. A delete has no value.
async fn last_write(
    replay: Replay,
    key: Vec<u8>,
    revision: i64,
) -> Result<Option<(Option<KeyValue>, i64)>> {
    blocking(move || {
        let mut last = None;
        replay.writes(|position, kv| {
            if kv.key == key && position.main <= revision {
                last = Some(((!position.tombstone).then_some(kv), position.main));
            }
            Ok(())
        })?;
        Ok(last)
    })
    .await
}

async fn at_target(
    archive: &Archive,
    target: &Target,
    filter: Filter<'_>,
    scratch: &Path,
    notes: &mut Vec<String>,
) -> Result<Replay> {
    let chosen = target.choose(archive).await?;
    notes.extend(chosen.notes);
    let Part::Timeline(timeline) = chosen.part else {
        return archive.format_1().at_target(target, scratch).await;
    };
    let found = target.find(&timeline, None).await?;
    let mut reader = Reader::new(
        &timeline,
        &found.located,
        Some(found.store.cursor.id),
        scratch,
    )?;
    reader.filter = Some(filter);
    let is_behind = found.store.is_behind && target.revision.is_none();
    match reader
        .read(&found.store, found.revision)
        .await?
        .map(|reading| reading.replay)
    {
        Some(replay) if replay.revision == found.revision && !is_behind => Ok(replay),
        other => bail!(lack(
            &found.store,
            other.map(|replay| replay.revision),
            &reader
        )),
    }
}

async fn all_writes(
    archive: &Archive,
    target: &Target,
    filter: Filter<'_>,
    scratch: &Path,
    notes: &mut Vec<String>,
) -> Result<Replay> {
    let chosen = target.choose(archive).await?;
    notes.extend(chosen.notes);
    let Part::Timeline(timeline) = chosen.part else {
        return archive.format_1().all_writes(target, scratch).await;
    };
    let found = target.find(&timeline, Some(notes)).await?;
    let mut reader = Reader::new(
        &timeline,
        &found.located,
        Some(found.store.cursor.id),
        scratch,
    )?;
    reader.filter = Some(filter);
    let (replay, is_whole) = reader.read_all(&found.store).await?;
    if !is_whole {
        notes.push(
            "some writes of the store are not in the archive; `verify` says which".to_owned(),
        );
    }
    Ok(replay)
}

/// All writes of the chosen keys in one timeline, oldest first.
pub async fn history(
    archive: &Archive,
    target: &Target,
    is_chosen: impl Fn(&[u8]) -> bool + Send + Sync + 'static,
    scratch: &Path,
    notes: &mut Vec<String>,
) -> Result<Vec<Change>> {
    let mut of_segments = Vec::new();
    let mut note = |event: &Event, time| {
        let chosen = event
            .kv
            .iter()
            .filter(|kv| !kv.key.is_empty() && is_chosen(&kv.key));
        of_segments.extend(chosen.map(|kv| Change {
            revision: kv.mod_revision,
            time: Some(timestamp(time)),
            key: Bytes::copy_from_slice(&kv.key),
            bytes: (event.r#type() == EventType::Put).then_some(kv.value.len()),
        }));
        false
    };
    let replay = all_writes(archive, &target.within(archive), &mut note, scratch, notes).await?;
    blocking(move || {
        let mut found = Vec::new();
        let extras = replay.writes(|position, kv| {
            if !kv.key.is_empty() && is_chosen(&kv.key) {
                found.push(Change {
                    revision: position.main,
                    time: None,
                    key: Bytes::copy_from_slice(&kv.key),
                    bytes: (!position.tombstone).then_some(kv.value.len()),
                });
            }
            Ok(())
        })?;
        let of_base = replay.base.map_or(Ok(0), |base| base.revision())?;
        for change in found.iter_mut().filter(|change| change.revision > of_base) {
            let later = extras
                .times
                .partition_point(|(revision, _)| *revision < change.revision);
            change.time = extras.times.get(later).map(|(_, time)| timestamp(*time));
        }
        of_segments
            .retain(|change| of_base < change.revision && change.revision <= replay.revision);
        of_segments.sort_by_key(|change| (change.revision, change.time));
        found.append(&mut of_segments);
        Ok(found)
    })
    .await
}
