//! Chooses the timeline that has a target.

use anyhow::{Result, bail, ensure};

use super::Target;
use crate::locate::Located;
use crate::state::{DEFAULT_NAME, DEFAULT_STORE, StoreState};
use crate::timeline::Timeline;
use crate::{Archive, Millis, timestamp, v1};

pub(crate) struct Chosen {
    /// `None` if the target is in the part of the archive that has format 1.
    pub timeline: Option<Timeline>,
    /// The highest revision of the timelines that the archive has.
    pub highest_revision: i64,
    pub notes: Vec<String>,
}

/// A timeline that may have the target.
struct Candidate {
    timeline: Option<Timeline>,
    history: u64,
    /// The uptime at its end.
    end: Millis,
    last_time: Millis,
    /// Of the default store, at its end.
    revision: i64,
    description: String,
}

impl Target {
    pub(crate) async fn choose(&self, archive: &Archive) -> Result<Chosen> {
        let timelines = archive.timelines().await?;
        let headers = || {
            timelines
                .iter()
                .filter_map(|timeline| timeline.header.as_ref())
        };
        let highest_revision = headers()
            .map(|header| header.highest_revision)
            .max()
            .unwrap_or(0);
        let chosen = |timeline, notes| {
            Ok(Chosen {
                timeline,
                highest_revision,
                notes,
            })
        };
        let is_newest = self.revision.is_none() && self.time.is_none();
        let Some(newest) = timelines.last() else {
            ensure!(
                !is_newest || self.timeline.is_some() || !v1::has_moved(archive).await?,
                "this folder of a store ends at the upgrade of its archiver; give the whole archive, and `--store`"
            );
            return chosen(None, Vec::new());
        };
        let (mut all, mut fitting) = (Vec::new(), Vec::new());
        if let Some(description) = v1::describe(archive, self).await? {
            all.push(description.clone());
            if v1::has_target(archive, self).await? {
                fitting.push(Candidate {
                    timeline: None,
                    history: 0,
                    end: 0,
                    last_time: 0,
                    revision: 0,
                    description,
                });
            }
        }
        for timeline in &timelines {
            let description = describe(timeline).await?;
            all.push(description.clone());
            let is_named = self
                .timeline
                .as_ref()
                .map(|id| *id == timeline.number.to_string());
            if is_named == Some(true) {
                return chosen(Some(timeline.clone()), Vec::new());
            }
            let header = timeline.header.as_ref();

            if is_named.is_none()
                && (timeline.bytes() > 0 || timeline.number == newest.number)
                && self.may_be_in(timeline).await?
            {
                fitting.push(Candidate {
                    timeline: Some(timeline.clone()),
                    history: header.map_or(u64::MAX, |header| header.origin.history),
                    end: header.map_or(Millis::MAX, |header| header.uptime),
                    last_time: header.map_or(0, |header| header.last_time),
                    revision: header.map_or(0, |header| header.revision),
                    description,
                });
            }
        }
        // Of the timelines of one history, any gives the same state at a time or a revision.
        let has_key = |it: &Candidate| it.timeline.as_ref().is_none_or(|it| it.check_key().is_ok());
        let place = fitting.iter().rposition(|it| is_newest || has_key(it));
        let Some(best) = place
            .or(fitting.len().checked_sub(1))
            .map(|place| fitting.remove(place))
        else {
            return match (&self.timeline, &timelines[..]) {
                (Some(id), _) => bail!(
                    "no timeline {id:?} has the target. The archive has {}",
                    all.join("; ")
                ),
                // Its own error is more exact.
                (None, [only]) if all.len() == 1 => chosen(Some(only.clone()), Vec::new()),
                (None, _) => bail!(
                    "the target is not in the archive, which has {}",
                    all.join("; ")
                ),
            };
        };
        fitting.retain(|other| other.history != best.history);
        let cutoff = newest
            .header
            .as_ref()
            .map_or(0, |header| header.uptime.saturating_sub(header.retention));
        let others = Vec::from_iter(fitting.iter().map(|other| &*other.description)).join("; ");
        // A cluster that was created again has the newest timeline, but not the data.
        let header = best
            .timeline
            .as_ref()
            .and_then(|timeline| timeline.header.as_ref());
        let is_replaced = |other: &Candidate| {
            other.end < cutoff
                || header.is_some_and(|it| it.was_restored_after(other.revision, other.last_time))
        };
        ensure!(
            fitting.iter().all(|other| is_newest && is_replaced(other)),
            "several timelines fit; name one with the option `timeline`: {others}; {}",
            best.description
        );
        let number = best.timeline.as_ref().map_or(0, |timeline| timeline.number);
        let may_go_on = number == 0
            && timelines[0].number == 1
            && !v1::may_be_deleted(archive, self.store_name()).await?;
        for later in timelines.iter().filter(|timeline| timeline.number > number) {
            ensure!(
                !self.may_be_other_store(later, may_go_on).await?,
                "timeline {} may have had another store named {}. To read the earlier one, name its timeline: {}",
                later.number,
                self.store_name(),
                best.description
            );
        }
        let mut notes = Vec::new();
        if (is_newest || (self.time.is_none() && self.store.is_some()))
            && self.timeline.is_none()
            && best
                .timeline
                .as_ref()
                .is_none_or(|it| it.number != newest.number)
        {
            notes.push(format!(
                "this state of the store {} is not from the newest timeline, {}",
                self.store_name(),
                newest.number
            ));
        }
        if !fitting.is_empty() {
            notes.push(format!(
                "the archive also has the last state of an earlier cluster: {others}"
            ));
        }
        chosen(best.timeline, notes)
    }

    /// Without a time, a name means the last store that had it. With `may_go_on`, the target is in a store that
    /// existed at the end of format 1, and the timeline after that is still there.
    async fn may_be_other_store(&self, later: &Timeline, may_go_on: bool) -> Result<bool> {
        let name = self.store_name();
        if name == DEFAULT_NAME || self.time.is_some() || self.timeline.is_some() {
            return Ok(false);
        }
        let Some(header) = later.header.as_ref().filter(|_| later.check_key().is_ok()) else {
            return Ok(true);
        };
        let (Some(Located { state, .. }), None) = later.newest_readable().await? else {
            return Ok(true);
        };
        let is_continued =
            |store: &StoreState| may_go_on && header.origin.history == 0 && store.since == 1;
        Ok(match state.named(name) {
            Some(store) => !is_continued(store),
            None => state.has_forgotten || state.deleted.iter().any(|store| store.name == name),
        })
    }

    /// True also if the timeline cannot be read.
    async fn may_be_in(&self, timeline: &Timeline) -> Result<bool> {
        if let Some(time) = self.time {
            return Ok(!timeline
                .segments_at(time.as_millisecond())
                .await?
                .is_empty());
        }
        let (store, last, needs_base) = match (self.store_name(), &timeline.header) {
            (DEFAULT_NAME, Some(header)) => (DEFAULT_STORE, header.revision, true),
            (name, Some(_)) if timeline.check_key().is_ok() => {
                let (Some(newest), None) = timeline.newest_readable().await? else {
                    return Ok(true);
                };
                let deleted = newest
                    .state
                    .deleted
                    .iter()
                    .rfind(|store| store.name == name);
                // A higher revision must not lead to an earlier store with this name.
                match (newest.state.named(name), deleted) {
                    (Some(store), _) => (
                        store.cursor.id,
                        i64::MAX,
                        store.since == 1 && store.gap_until > 0,
                    ),
                    (None, Some(store)) => (store.id, i64::MAX, false),
                    (None, None) => return Ok(false),
                }
            }
            _ => return Ok(true),
        };
        let bases = timeline.bases_of(store).iter().map(|base| base.revision);
        let first = bases.min().filter(|_| needs_base).unwrap_or(1);
        Ok(self
            .revision
            .is_none_or(|revision| (first..=last).contains(&revision)))
    }
}

async fn describe(timeline: &Timeline) -> Result<String> {
    let number = timeline.number;
    let Some(header) = &timeline.header else {
        return Ok(format!("timeline {number}, which is damaged"));
    };
    let stores = match timeline.check_key() {
        Ok(()) => timeline
            .newest_readable()
            .await?
            .0
            .map(|newest| newest.state.stores.len().saturating_sub(1)),
        Err(_) => None,
    };
    let stores = stores.map_or(String::new(), |count| format!(" and {count} other stores"));
    Ok(format!(
        "timeline {number} of the cluster {:x}, which ends at {} with revision {}{stores}",
        header.origin.cluster,
        timestamp(header.last_time),
        header.revision,
    ))
}
