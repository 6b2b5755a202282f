//! Deletes the files that no state within the retention needs. The last state of a timeline never expires.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;

use crate::Millis;
use crate::locate::{Located, partition};
use crate::place::{Damaged, SplitDamage};
use crate::planted::Fault;
use crate::reader::Reader;
use crate::timeline::{Base, Timeline, segment_name};

/// `cutoff` is the uptime at which the retention begins. Returns the damage that keeps the files from expiring.
pub async fn expire(
    timeline: &mut Timeline,
    cutoff: Millis,
    scratch: &Path,
) -> Result<BTreeSet<Damaged>> {
    let Some(oldest) = oldest_kept(timeline, cutoff).await? else {
        return Ok(BTreeSet::new());
    };
    // The states after this one need the first events of an unfinished revision.
    let is_split = oldest
        .state
        .stores
        .values()
        .any(|store| store.cursor.events > 0);
    if is_split && oldest.segment < timeline.last_segment() {
        return Ok(BTreeSet::new());
    }
    let has_older_base =
        |pair: &[Base]| pair[0].store == pair[1].store && pair[1].segment <= oldest.segment;
    if timeline.segments.first() >= Some(&oldest.state_since)
        && !timeline.bases.windows(2).any(has_older_base)
    {
        return Ok(BTreeSet::new());
    }
    // What replaces the expired files is read back first.
    let (mut first_segment, mut kept) = (oldest.state_since, BTreeMap::new());
    let mut reader = Reader::new(timeline, &oldest, None, scratch)?;
    for (id, store) in oldest
        .state
        .stores
        .iter()
        .filter(|(id, _)| !timeline.erased.contains(id))
    {
        if Fault::BaseIsNotReadBack.is_planted()
            && let Some(base) = timeline
                .bases_of(*id)
                .iter()
                .rfind(|base| base.revision == store.cursor.revision)
        {
            kept.insert(*id, *base);
            continue;
        }
        let reading = reader.read(store, store.cursor.revision).await?;
        let is_whole = reading.as_ref().is_some_and(|it| {
            it.replay.revision == store.cursor.revision && (it.has_users || store.users_in == 0)
        });
        if !is_whole && !reader.damage.is_empty() {
            return Ok(reader.damage);
        }
        let since = reading.as_ref().and_then(|it| it.since);
        first_segment = first_segment.min(since.unwrap_or(u64::MAX));
        kept.extend(reading.and_then(|reading| Some((*id, reading.base?))));
    }
    drop(reader);
    let is_expired = |base: &Base| match kept.get(&base.store) {
        Some(kept) => {
            base != kept
                && base.revision <= kept.revision
                && base.users_version <= kept.users_version
                && base.segment <= oldest.segment
        }
        None => base.segment < oldest.segment && !oldest.state.stores.contains_key(&base.store),
    };
    let bases = timeline.bases.extract_if(.., |base| is_expired(base));
    timeline
        .archive
        .delete_all(bases.map(|base| base.name(timeline.number)).collect())
        .await?;
    // In order, so that an interruption leaves no hole.
    for number in timeline
        .segments
        .extract_if(.., |number| *number < first_segment)
    {
        timeline
            .archive
            .delete(segment_name(timeline.number, number))
            .await?;
        timeline.segment_bytes.remove(&number);
    }
    Ok(BTreeSet::new())
}

/// The last state before the retention.
async fn oldest_kept(timeline: &Timeline, cutoff: Millis) -> Result<Option<Located>> {
    let (Some(newest), _) = timeline.newest_readable().await? else {
        return Ok(None);
    };
    let is_kept = async |number| Ok(timeline.header_of(number).await?.uptime > cutoff);
    let (Some(last_expired), _) = partition(&timeline.segments, is_kept).await? else {
        return Ok(None);
    };
    if last_expired >= newest.segment {
        return Ok(Some(newest));
    }
    // A time within the retention can stand for a cut that is some steps older.
    Ok(timeline.last_in(last_expired).await.split_damage()?.ok())
}
