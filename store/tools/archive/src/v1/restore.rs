//! Restores from format 1. Its stores have no common cut, so they are matched by time.

use std::path::Path;

use anyhow::{Context as _, Result};
use mainstay_bbolt::schema;
use mainstay_proto::admin::StoreSettings;
use prost::Message;

use super::catalogue::{self, Timeline};
use super::target::{self, Found, NO_BASE};
use super::{open, read, stores};
use crate::backup::{Placement, Replay};
use crate::place::SplitDamage;
use crate::restore::Output;
use crate::{Archive, Millis, Restore, Target, blocking, timestamp};

/// The archiver of an idle store wrote a segment at its first tick after a minute.
const IDLE_LAG_MAX: Millis = 66_000;
/// Marks had the revision of the users. If they end so long before the writes, the archiver could not read it.
const MARK_LAG_MAX: Millis = 15_000;

/// The time of the target, for the other stores.
#[derive(Clone, Copy)]
struct Moment {
    time: Millis,
    /// For the last state of a timeline: when the next one began. The stores may go on until then.
    limit: Option<Millis>,
}

impl super::Format1<'_> {
    pub async fn restore(
        self,
        restore: &Restore,
        highest: i64,
        output: &mut Output,
        scratch: &Path,
    ) -> Result<()> {
        let (source, timelines) = open(self.0, &restore.target).await?;
        let found = target::find(&restore.target, &source, &timelines).await?;
        let name = restore.target.store_name();
        let replay = read_store(
            restore,
            (&source, name),
            &found,
            &mut output.restored.notes,
            scratch,
        )
        .await?;
        let (timeline, target) = (found.timeline, &restore.target);
        let next = timelines.iter().find(|other| other.id > timeline.id);
        let marked = found.mark.map_or(timeline.first_time(), |mark| mark.time);
        let moment = match (target.time, target.revision) {
            (Some(time), _) => Moment {
                time: time.as_millisecond(),
                limit: None,
            },
            (None, Some(_)) => Moment {
                time: marked,
                limit: None,
            },
            (None, None) => Moment {
                time: timeline.last_time(),
                limit: Some(next.map_or(Millis::MAX, Timeline::start)),
            },
        };
        let is_marked = found
            .mark
            .is_some_and(|mark| mark.revision == found.revision);
        output.restored.time = Some(timestamp(if is_marked { marked } else { moment.time }));
        output.restored.timeline.clone_from(&timeline.id);
        let raised = restore.raise(highest_of(&timelines).max(highest));
        output
            .add(
                replay,
                Placement {
                    raised,
                    ..Placement::default()
                },
            )
            .await?;
        if restore.without_stores || target.store.is_some() {
            return Ok(());
        }
        let mut names = Vec::from_iter(stores::names(self.0).await?);
        restore.check_left_out(&names)?;
        names.retain(|name| !restore.without_store.contains(name));
        names.sort_by_cached_key(|name| schema::store_prefix(name));
        for name in names {
            let added = add_store(restore, self.0, &name, (moment, highest), output, scratch).await;
            added.with_context(|| {
                format!("store {name}, which `--without-store` or `withoutStores` would leave out")
            })?;
        }
        if output.restored.stores > 0 && moment.limit != Some(Millis::MAX) {
            output.restored.notes.push(
                "format 1 has only the newest settings of each store, so check their clients"
                    .to_owned(),
            );
        }
        Ok(())
    }
}

fn highest_of(timelines: &[Timeline]) -> i64 {
    timelines
        .iter()
        .map(Timeline::last_revision)
        .max()
        .unwrap_or(0)
}

async fn read_store(
    restore: &Restore,
    (source, name): (&Archive, &str),
    found: &Found<'_>,
    notes: &mut Vec<String>,
    scratch: &Path,
) -> Result<Replay> {
    let (timeline, revision) = (found.timeline, found.revision);
    let (replay, base) = read(source, timeline, &found.bases(), revision, scratch).await?;
    let newer_base = timeline.bases.iter().filter(|other| {
        found.mark.is_none_or(|mark| other.time <= mark.time) && other.revision <= revision
    });
    let users = newer_base
        .map(|other| other.users)
        .chain(found.mark.map(|mark| mark.users))
        .max();
    let written = timeline
        .deltas
        .iter()
        .find(|delta| delta.last >= revision)
        .map_or(0, |delta| delta.time);
    if users > Some(base.users) {
        let since = timestamp(base.time);
        restore.accept_users(format!("users or roles of the store {name} changed after the base of {since}, and the archive has only those of the base"), notes)?;
    } else if let Some(mark) = found.mark.filter(|mark| {
        mark.revision < revision && written - mark.time.max(base.time) > MARK_LAG_MAX
    }) {
        restore.accept_users(
            format!(
                "the archive does not know the users and roles of the store {name} after {}",
                timestamp(mark.time)
            ),
            notes,
        )?;
    }
    let (replay, may_be_on) = blocking(move || {
        let backup = replay.base.as_ref().context("the store has no base")?;
        let may_be_on = !backup.has_authentication()?
            && backup.table(schema::AUTH_USERS)?.contains_key(&b"root"[..]);
        Ok((replay, may_be_on))
    })
    .await?;
    if may_be_on {
        notes.push(format!("authentication is off in the store {name}, but format 1 does not record `auth enable`: if it was on, enable it again"));
    }
    Ok(replay)
}

async fn add_store(
    restore: &Restore,
    archive: &Archive,
    name: &str,
    (moment, highest): (Moment, i64),
    output: &mut Output,
    scratch: &Path,
) -> Result<()> {
    let (notes, time) = (&mut output.restored.notes, moment.time);
    let record = stores::record(archive, name).await.split_damage()?;
    let latest = moment.limit.map_or(time, |limit| limit - 1);
    if let Ok(record) = &record {
        let is_newest = moment.limit == Some(Millis::MAX);
        if let Some(deleted) = record.deleted.filter(|_| is_newest) {
            let deleted = timestamp(deleted);
            notes.push(format!("the store {name} was gone at {deleted}. If the cluster was replaced then, restore an earlier time"));
            return Ok(());
        }
        // The archiver of the next cluster may have written the deletion, and the last segment of this timeline.
        let is_doubtful = |deleted: &Millis| {
            moment.limit.is_some() && (time - IDLE_LAG_MAX..=time).contains(deleted)
        };
        if let Some(deleted) = record.deleted.filter(is_doubtful) {
            let problem = format!(
                "the store {name} is left out: it was gone at {}, perhaps with its cluster",
                timestamp(deleted)
            );
            return restore.accept_store(problem, notes);
        }
        if record.created > latest || record.deleted.is_some_and(|deleted| deleted <= time) {
            return Ok(());
        }
    }
    let source = stores::archive_of(archive, name)?;
    let timelines = catalogue::timelines(&source).await?;
    let begun_by = |time| {
        timelines
            .iter()
            .rposition(|timeline| !timeline.bases.is_empty() && timeline.first_time() <= time)
    };
    // After the end of a timeline, the stores may belong to the next cluster.
    let certain = if moment.limit == Some(Millis::MAX) {
        latest
    } else {
        time
    };
    let Some(place) = begun_by(certain).or(begun_by(latest)) else {
        let is_later =
            record.is_err() && timelines.iter().all(|timeline| timeline.start() > latest);
        return match is_later {
            true => Ok(()),
            false => restore.accept_store(
                format!("the store {name} is left out, because at the target it {NO_BASE}"),
                notes,
            ),
        };
    };
    let (timeline, later) = (&timelines[place], &timelines[place + 1..]);
    let end = timeline.last_time();
    if record.is_err() && timeline.check_key(&source).is_err() && end < time {
        notes.push(format!(
            "the store {name} is left out: it ends at {}, with an earlier key",
            timestamp(end)
        ));
        return Ok(());
    }
    if timeline.first_time() > certain {
        let problem = format!(
            "the store {name} begins at {}, after the end of the timeline, so it may belong to another cluster",
            timestamp(timeline.first_time())
        );
        restore.accept_store(problem, notes)?;
    }
    let has_missed = later
        .iter()
        .any(|next| next.start() <= certain && !next.deltas.is_empty());
    if time - end > IDLE_LAG_MAX || has_missed {
        restore.accept_store(
            format!(
                "the archive lacks the requested state of the store {name}, whose history ends at {}",
                timestamp(end)
            ),
            notes,
        )?;
    } else if end < time {
        notes.push(format!(
            "format 1 does not show whether the store {name} had writes after {}",
            timestamp(end)
        ));
    }

    let mut settings = record
        .as_ref()
        .ok()
        .and_then(|record| record.settings.clone())
        .unwrap_or_default();
    if record.is_err() || !later.iter().all(Timeline::is_of_same_store) {
        let cause = record.as_ref().map_or_else(ToString::to_string, |_| {
            "its name may since belong to another store".to_owned()
        });
        restore.accept_store(format!("the store {name} comes back without clients, because its settings at the target are unknown: {cause}"), notes)?;
        settings = StoreSettings {
            name: name.to_owned(),
            clients: Vec::new(),
            ..settings
        };
    }
    let target = Target {
        time: Some(timestamp(time)).filter(|_| end > latest && timeline.first_time() <= time),
        timeline: Some(timeline.id.clone()),
        ..Target::default()
    };
    let found = target::find(&target, &source, &timelines).await?;
    let replay = read_store(restore, (&source, name), &found, notes, scratch).await?;
    let other = Some((name.to_owned(), settings.encode_to_vec().into()));
    output
        .add(
            replay,
            Placement {
                other,
                id: None,
                settings: None,
                raised: restore.raise(highest_of(&timelines).max(highest)),
            },
        )
        .await
}
