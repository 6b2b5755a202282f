//! `archive delete`: only a person removes the last state of a timeline.

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};

use crate::check::Check;
use crate::segment::Header;
use crate::state::{DEFAULT_NAME, DEFAULT_STORE};
use crate::timeline::{DESCRIPTION, Timeline, erased_name, headers, mark_name, segment_name};
use crate::{Archive, Millis};

/// An archiver writes a segment once a minute.
const SILENCE_MIN: Millis = 90_000;

/// What `--force` turns off.
pub struct Guard<'a> {
    pub scratch: &'a Path,
    pub now: Millis,
}

impl Guard<'_> {
    fn check_ended(&self, header: &Header, all: &[&Header]) -> Result<()> {
        let number = header.origin.timeline;
        let is_beside =
            |other: &&Header| other.has_grown_beside(header) || header.has_grown_beside(other);
        ensure!(
            !all.iter().any(is_beside) || self.now.saturating_sub(header.last_time) > SILENCE_MIN,
            "timeline {number} may still grow: stop its archiver and wait two minutes, or add --force"
        );
        Ok(())
    }

    /// `stores` are those that lose bases.
    async fn check_remains(&self, later: &[&Timeline], stores: &[u64]) -> Result<()> {
        let check = Check {
            scratch: Some(self.scratch),
            store: None,
            max_age: None,
            now: self.now,
        };
        let mut reasons = Vec::new();
        for timeline in later.iter().rev() {
            let problems = match timeline.check_key() {
                Ok(()) => check.problems_of_newest(timeline).await?,
                Err(_) if stores.iter().all(|id| !timeline.bases_of(*id).is_empty()) => Vec::new(),
                Err(error) => vec![format!(
                    "a store has no base in timeline {}, and {error}",
                    timeline.number
                )],
            };
            let Some(problem) = problems.into_iter().next() else {
                return Ok(());
            };
            reasons.push(problem);
        }
        bail!(
            "it may have the only state that can be restored: {}. To delete it anyway, add --force",
            reasons.join("; ")
        )
    }
}

/// Returns the number of deleted files. If it is interrupted, run it again.
pub async fn delete(
    archive: &Archive,
    id: &str,
    store: Option<&str>,
    guard: Option<&Guard<'_>>,
) -> Result<usize> {
    ensure!(
        store != Some(DEFAULT_NAME),
        "the default store can be deleted only with its timeline"
    );
    let timelines = archive.timelines().await?;
    timelines.last().context(
        "the archive has no timeline of format 2 yet, so all its timelines may still be needed",
    )?;
    let doomed = timelines
        .iter()
        .find(|timeline| timeline.number.to_string() == id);
    let is_later = |other: &&Timeline| {
        doomed.is_none_or(|doomed| {
            other.number > doomed.number
                || other.header.as_ref().is_some_and(|header| {
                    header.has_outlived(doomed.number)
                        || doomed
                            .header
                            .as_ref()
                            .is_some_and(|end| header.has_grown_beside(end))
                })
        })
    };
    let later = Vec::from_iter(timelines.iter().filter(is_later));
    ensure!(
        !later.is_empty(),
        "timeline {id} is the newest one; only one that has ended can be deleted"
    );
    if let Some(guard) = guard {
        if let Some(header) = doomed.and_then(|doomed| doomed.header.as_ref()) {
            guard.check_ended(header, &headers(&timelines))?;
            let has_its_data = |other: &Header| {
                other.origin.history == header.origin.history
                    || other.was_restored_after(header.revision, header.last_time)
                    || other.has_grown_beside(header)
            };
            ensure!(
                later
                    .iter()
                    .flat_map(|later| &later.header)
                    .any(has_its_data),
                "it may have the only state of its cluster: no later timeline continues it, or begins with a restore. To delete it anyway, add --force"
            );
        }
        let bases = doomed
            .iter()
            .filter(|_| store.is_none())
            .flat_map(|doomed| &doomed.bases);
        guard
            .check_remains(
                &later,
                &Vec::from_iter(bases.map(|base| base.store).chain([DEFAULT_STORE])),
            )
            .await?;
    }
    match doomed {
        Some(timeline) => delete_files(timeline, store).await,
        None => archive.format_1().delete(id, store).await,
    }
}

async fn delete_files(timeline: &Timeline, store: Option<&str>) -> Result<usize> {
    let archive = &timeline.archive;
    let (number, mut bases) = (timeline.number, timeline.bases.clone());
    let mut names = Vec::new();
    if let Some(name) = store {
        timeline.check_key()?;
        let state = timeline.newest().await?.state;
        let deleted = state
            .deleted
            .iter()
            .filter(|store| store.name == name)
            .map(|store| store.id);
        let ids = Vec::from_iter(deleted.chain(state.named(name).map(|store| store.cursor.id)));
        ensure!(!ids.is_empty(), "timeline {number} has no store {name:?}");

        ensure!(
            ids.len() == 1,
            "{} stores have had the name {name:?} in timeline {number}; the deleted ones expire with the retention",
            ids.len()
        );
        for store in &ids {
            archive
                .create(&erased_name(number, *store), "deleted\n".into())
                .await?;
        }
        bases.retain(|base| ids.contains(&base.store));
    } else {
        names.extend(
            timeline
                .erased
                .iter()
                .map(|store| erased_name(number, *store)),
        );
        names.extend(
            timeline
                .segments
                .iter()
                .map(|segment| segment_name(number, *segment)),
        );
        names.push(format!("{number}/{DESCRIPTION}"));
    }
    names.splice(..0, bases.iter().flat_map(|base| timeline.files_of(base)));
    let count = archive.delete_all(names).await?;
    if archive.timelines().await?.is_empty() && archive.exists(&mark_name()).await? {
        return Ok(count + archive.delete_all(vec![mark_name()]).await?);
    }
    Ok(count)
}
