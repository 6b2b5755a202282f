//! Checks each file of a timeline, and the chain of its segments.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;

use anyhow::Result;
use futures::StreamExt;

use crate::locate::CUT_AGE_MAX;
use crate::place::{Damaged, SplitDamage};
use crate::segment::Entry;
use crate::timeline::{Base, Timeline, segment_name};
use crate::{Millis, timestamp};

/// Of each kind of hole, only the newest are printed.
const HOLES_SHOWN: usize = 10;
/// No whole file is smaller than its checksum.
const FILE_BYTES_MIN: u64 = 32;

pub fn check_names(timeline: &Timeline, problems: &mut Vec<String>) {
    let name = |segment| segment_name(timeline.number, segment);
    let next = timeline.segments.iter().skip(1).copied();
    for (segment, next) in timeline
        .segments
        .iter()
        .zip(next.chain([timeline.last_segment() + 1]))
    {
        match next - segment {
            1 => {}
            2 => problems.push(Damaged::missing(&name(segment + 1)).to_string()),
            more => problems.push(format!(
                "{}, and so are the next {}",
                Damaged::missing(&name(segment + 1)),
                more - 2
            )),
        }
    }
    let segments = timeline
        .segment_bytes
        .iter()
        .map(|(segment, bytes)| (name(*segment), *bytes));
    let bases = timeline
        .bases
        .iter()
        .map(|base| (base.name(timeline.number), base.bytes));
    for (name, _) in segments
        .chain(bases)
        .filter(|(_, bytes)| *bytes < FILE_BYTES_MIN)
    {
        problems.push(Damaged::new(&name, "it is cut off").to_string());
    }
}

/// Also prints the times and revisions that the timeline has never had. The bases in `read` need no check.
pub async fn read_all(
    timeline: &Timeline,
    only: Option<u64>,
    read: &BTreeSet<Base>,
    scratch: &Path,
    out: &mut impl Write,
    problems: &mut Vec<String>,
) -> Result<()> {
    let has_key = timeline.check_key().is_ok();
    // A file that was listed and is missing now has expired meanwhile.
    let mut report =
        |damage: Damaged| problems.extend((!damage.is_missing()).then(|| damage.to_string()));
    let (mut times, mut gaps, mut next_cut) = (Vec::new(), Vec::new(), None::<Millis>);
    let mut segments = timeline.backwards(timeline.segments.clone().into_iter().rev());
    while let Some((_, sealed)) = segments.next().await {
        let unsealed = match sealed {
            Ok(_) if !has_key => continue,
            Ok(sealed) => timeline.archive.unseal(sealed).await,
            Err(error) => Err(error),
        };
        let steps = unsealed
            .split_damage()?
            .map_err(&mut report)
            .map(|segment| segment.body.steps);
        for step in steps.iter().flatten().rev() {
            if step.is_cut()
                && let Some(next) = next_cut.replace(step.time)
                && next > step.fresh_until.saturating_add(CUT_AGE_MAX)
                && times.len() < HOLES_SHOWN
            {
                times.push(format!(
                    "no cut between {} and {}",
                    timestamp(step.last_time()),
                    timestamp(next)
                ));
            }
            let lacks_base = |entry: &&Entry| {
                let (id, revision) = (entry.before.id, entry.after().revision);
                let has_base = timeline.erased.contains(&id)
                    || timeline
                        .bases_of(id)
                        .iter()
                        .any(|base| base.revision >= revision);
                entry.changes.has_gap && !has_base && only.is_none_or(|only| only == id)
            };
            for entry in step
                .entries
                .iter()
                .filter(lacks_base)
                .take(HOLES_SHOWN.saturating_sub(gaps.len()))
            {
                gaps.push(format!(
                    "the store with the id {} has no base from {} on",
                    entry.before.id,
                    timestamp(step.time)
                ));
            }
            for entry in step
                .entries
                .iter()
                .filter(|entry| entry.changes.has_gap && entry.before.revision > 1)
            {
                if only.is_none_or(|id| id == entry.before.id) && gaps.len() < HOLES_SHOWN {
                    let (id, first, last) = (
                        entry.before.id,
                        entry.before.revision + 1,
                        entry.after().revision,
                    );
                    let time = timestamp(step.time);
                    gaps.push(format!("revisions {first} to {last} of the store with the id {id} were compacted before {time}"));
                }
            }
        }
    }
    for hole in times.iter().rev().chain(gaps.iter().rev()) {
        writeln!(out, "  hole       {hole}")?;
    }
    let is_due =
        |base: &&Base| has_key && !read.contains(base) && only.is_none_or(|id| id == base.store);
    for base in timeline.bases.iter().filter(is_due) {
        if let Err(damage) = timeline.download(base, scratch).await.split_damage()? {
            report(damage);
        }
    }
    Ok(())
}
