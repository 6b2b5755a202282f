//! What an archive contains, from the names of its files. Other files are ignored.

use anyhow::{Result, ensure};
use jiff::civil::DateTime;
use jiff::tz::Offset;
use serde::{Deserialize, Serialize};

use crate::place::SplitDamage;
use crate::timeline::DESCRIPTION;
use crate::{Archive, Millis};

pub const FORMAT: u32 = 1;
const DESCRIPTION_BYTES_MAX: u64 = 1 << 16;

/// The file `timeline.json`. It is never encrypted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Description {
    pub format: u32,
    /// The id of the cluster, hexadecimal.
    pub cluster: String,
    pub key_id: Option<String>,
    /// Why the timeline was started.
    pub reason: String,
    /// The timeline whose history this one continues after a gap.
    pub continues: Option<String>,
}

/// A backup in etcd's format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Base {
    pub revision: i64,
    /// The revision of users and roles.
    pub users: u64,
    pub time: Millis,
    pub bytes: u64,
}

/// A segment with the revisions `first..=last`. If it has only marks, `first` is `last + 1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delta {
    pub first: i64,
    pub last: i64,
    /// When the segment was closed. No mark in it is later.
    pub time: Millis,
    pub bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// Begins with the time of its start.
    pub id: String,
    /// Its format is 0 if the file is missing or damaged.
    pub description: Description,
    /// Both lists are sorted by time.
    pub bases: Vec<Base>,
    pub deltas: Vec<Delta>,
}

/// The time with which the id of a timeline begins.
fn start_of(id: &str) -> Option<Millis> {
    let start = DateTime::strptime("%Y%m%dT%H%M%S", id.split_once("Z-")?.0).ok()?;
    Some(Offset::UTC.to_timestamp(start).ok()?.as_millisecond())
}

pub fn is_id(folder: &str) -> bool {
    start_of(folder).is_some()
}

impl Timeline {
    /// Rounded down to seconds.
    pub fn start(&self) -> Millis {
        start_of(&self.id).unwrap_or(0)
    }

    pub fn check_key(&self, archive: &Archive) -> Result<()> {
        match self.description.format {
            FORMAT => archive.check_key(&self.id, self.description.key_id.as_deref()),
            _ => Ok(()),
        }
    }

    /// Whether the store is certainly that of the timeline before.
    pub fn is_of_same_store(&self) -> bool {
        self.description.continues.is_some() || self.description.reason == "the key has changed"
    }

    pub fn description_name(&self) -> String {
        format!("{}/{DESCRIPTION}", self.id)
    }

    pub fn base_name(&self, base: &Base) -> String {
        format!(
            "{}/base/{:019}-{}-{}.db",
            self.id, base.revision, base.users, base.time
        )
    }

    pub fn delta_name(&self, delta: &Delta) -> String {
        format!(
            "{}/delta/{:019}-{:019}-{}.seg",
            self.id, delta.first, delta.last, delta.time
        )
    }

    /// Adds a file, if it has one of our names.
    fn add(&mut self, folder: &str, name: &str, bytes: u64) -> Option<()> {
        let (numbers, extension) = name.split_once('.')?;
        let number = |text: &str| text.parse().ok().filter(|number| *number < i64::MAX);
        let numbers: Vec<i64> = numbers.split('-').map(number).collect::<Option<_>>()?;
        match (folder, extension, &numbers[..]) {
            ("base", "db", &[revision, users, time]) => {
                let users = users.try_into().ok()?;
                self.bases.push(Base {
                    revision,
                    users,
                    time,
                    bytes,
                });
            }
            ("delta", "seg", &[first, last, time]) => self.deltas.push(Delta {
                first,
                last,
                time,
                bytes,
            }),
            _ => {}
        }
        Some(())
    }

    pub fn first_revision(&self) -> i64 {
        self.bases
            .iter()
            .map(|base| base.revision)
            .min()
            .unwrap_or(0)
    }

    pub fn last_revision(&self) -> i64 {
        let bases = self.bases.iter().map(|base| base.revision);
        bases
            .chain(self.deltas.iter().map(|delta| delta.last))
            .max()
            .unwrap_or(0)
    }

    pub fn first_time(&self) -> Millis {
        self.bases.first().map_or(0, |base| base.time)
    }

    pub fn last_time(&self) -> Millis {
        let base = self.bases.last().map(|base| base.time);
        base.max(self.deltas.last().map(|delta| delta.time))
            .unwrap_or(0)
    }

    /// The segments that have the revisions after `after` up to `last`, sorted by their first revision.
    pub fn deltas_between(&self, after: i64, last: i64) -> Result<Vec<&Delta>> {
        let is_needed = |delta: &&Delta| delta.first.max(after + 1) <= delta.last.min(last);
        let mut needed: Vec<&Delta> = self.deltas.iter().filter(is_needed).collect();
        needed.sort_by_key(|delta| (delta.first, delta.last));
        let mut good = after;
        for delta in &needed {
            if delta.first <= good + 1 {
                good = good.max(delta.last);
            }
        }
        ensure!(
            good >= last,
            "the segment {}/delta/{:019}-* is missing; the last good revision is {good}",
            self.id,
            good + 1
        );
        Ok(needed)
    }
}

/// All timelines, oldest first. Those without a base cannot be restored.
pub async fn timelines(archive: &Archive) -> Result<Vec<Timeline>> {
    let (mut ids, mut timelines) = (archive.list("").await?.folders, Vec::new());
    ids.sort();
    for id in ids.into_iter().filter(|id| is_id(id)) {
        let mut timeline = Timeline {
            id,
            ..Timeline::default()
        };
        for folder in ["base", "delta"] {
            for (name, bytes) in archive
                .list(&format!("{}/{folder}", timeline.id))
                .await?
                .files
            {
                timeline.add(folder, &name, bytes);
            }
        }
        let name = timeline.description_name();
        let text = archive
            .read(&name, DESCRIPTION_BYTES_MAX)
            .await
            .split_damage()?;
        timeline.description = text
            .ok()
            .and_then(|text| serde_json::from_slice(&text).ok())
            .unwrap_or_default();
        let format = timeline.description.format;
        ensure!(
            format <= FORMAT,
            "{name} has format {format}, but its folder is one of format {FORMAT}"
        );
        timeline
            .bases
            .sort_by_key(|base| (base.time, base.revision));
        timeline
            .deltas
            .sort_by_key(|delta| (delta.time, delta.last));
        if format == FORMAT || !timeline.bases.is_empty() || !timeline.deltas.is_empty() {
            timelines.push(timeline);
        }
    }
    Ok(timelines)
}
