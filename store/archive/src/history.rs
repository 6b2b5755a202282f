//! Reads single keys from an archive, without a restore.

use std::path::Path;

use anyhow::{Result, bail};
use bytes::Bytes;
use jiff::Timestamp;
use mainstay_client::KeyValue;

use crate::restore::download;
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

/// The key as it was at the target.
pub async fn get(
    archive: &Archive,
    target: &Target,
    key: Vec<u8>,
    scratch: &Path,
) -> Result<KeyValue> {
    let timelines = archive.timelines().await?;
    let found = target.find(archive, &timelines).await?;
    let revision = found.revision;
    let (backup, changes) =
        download(archive, found.timeline, found.base()?, revision, scratch).await?;
    blocking(move || {
        let mut last = None;
        backup.writes(&changes, |position, kv| {
            if kv.key == key {
                last = Some((position, kv));
            }
            Ok(())
        })?;
        let key = key.escape_ascii();
        match last {
            Some((position, kv)) if !position.tombstone => Ok(kv),
            Some((position, _)) => {
                bail!("{key} was deleted in revision {}; revision {} has its last value", position.main, position.main - 1)
            }
            None => bail!("{key} does not exist at revision {revision}; `history` shows whether it existed before"),
        }
    })
    .await
}

/// All writes of the chosen keys in one timeline, oldest first.
pub async fn history(
    archive: &Archive,
    timeline: Option<String>,
    is_chosen: impl Fn(&[u8]) -> bool + Send + 'static,
    scratch: &Path,
) -> Result<Vec<Change>> {
    let timelines = archive.timelines().await?;
    let timeline = Target {
        timeline,
        ..Target::default()
    }
    .choose(&timelines)?;
    archive.check_key(timeline)?;
    let Some(base) = timeline.bases.iter().min_by_key(|base| base.revision) else {
        return Ok(Vec::new());
    };
    let (backup, changes) =
        download(archive, timeline, base, timeline.last_revision(), scratch).await?;
    let (base_revision, last_time) = (base.revision, timeline.last_time());
    blocking(move || {
        let mut found = Vec::new();
        let extras = backup.writes(&changes, |position, kv| {
            if !kv.key.is_empty() && is_chosen(&kv.key) {
                let (key, bytes) = (
                    Bytes::copy_from_slice(&kv.key),
                    (!position.tombstone).then_some(kv.value.len()),
                );
                found.push(Change {
                    revision: position.main,
                    time: None,
                    key,
                    bytes,
                });
            }
            Ok(())
        })?;
        let mut marks = extras.marks;
        marks.sort_by_key(|mark| (mark.revision, mark.time));
        for change in found
            .iter_mut()
            .filter(|change| change.revision > base_revision)
        {
            let mark = marks.get(marks.partition_point(|mark| mark.revision < change.revision));
            change.time = Some(timestamp(mark.map_or(last_time, |mark| mark.time)));
        }
        Ok(found)
    })
    .await
}
