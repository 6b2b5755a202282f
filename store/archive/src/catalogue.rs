//! What an archive contains, from the names of its files. Other files are ignored.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use futures::TryStreamExt;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use serde::{Deserialize, Serialize};

use crate::{Archive, Key, Millis};

pub const FORMAT: u32 = 1;
const ID_TIME: &str = "%Y%m%dT%H%M%S";
const DESCRIPTION: &str = "timeline.json";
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
    /// The timeline whose history this one continues after a gap. Only such a timeline expires as a whole.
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
    pub description: Description,
    /// Both lists are sorted by time.
    pub bases: Vec<Base>,
    pub deltas: Vec<Delta>,
}

impl Timeline {
    /// A new id, which begins with the time. So ids sort by age.
    pub fn new_id() -> String {
        let now = Timestamp::now();
        let (time, millis) = (now.strftime(ID_TIME), now.subsec_millisecond());
        format!("{time}Z-{millis:03}{:04x}", rand::random::<u16>())
    }

    /// When the timeline began, if it continues another one after a gap.
    pub fn gap_at(&self) -> Option<Timestamp> {
        self.description.continues.as_ref()?;
        let start = DateTime::strptime(ID_TIME, self.id.split('Z').next()?).ok()?;
        Offset::UTC.to_timestamp(start).ok()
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

impl Archive {
    /// All timelines, oldest first. Those without a base cannot be restored.
    pub(crate) async fn timelines(&self) -> Result<Vec<Timeline>> {
        let (mut found, mut described) = (BTreeMap::<String, Timeline>::new(), Vec::new());
        let mut files = self.store.list(None);
        while let Some(file) = files.try_next().await.context("cannot list the archive")? {
            match file.location.as_ref().split('/').collect::<Vec<_>>()[..] {
                [id, DESCRIPTION] => described.push(id.to_owned()),
                [id, folder, name] => drop(
                    found
                        .entry(id.to_owned())
                        .or_default()
                        .add(folder, name, file.size),
                ),
                _ => {}
            }
        }
        for id in described {
            found.entry(id).or_default().description.format = FORMAT;
        }
        let mut timelines = Vec::new();
        for (id, mut timeline) in found {
            if timeline.description.format == 0
                && timeline.bases.is_empty()
                && timeline.deltas.is_empty()
            {
                continue;
            }
            timeline.id = id;
            let name = timeline.description_name();
            timeline.description = self
                .description(&name)
                .await
                .with_context(|| format!("cannot read {name}"))?;
            timeline
                .bases
                .sort_by_key(|base| (base.time, base.revision));
            timeline
                .deltas
                .sort_by_key(|delta| (delta.time, delta.last));
            timelines.push(timeline);
        }
        Ok(timelines)
    }

    async fn description(&self, name: &str) -> Result<Description> {
        let description: Description =
            serde_json::from_slice(&self.read(name, DESCRIPTION_BYTES_MAX).await?)?;
        let format = description.format;
        ensure!(
            format == FORMAT,
            "it has format {format}, but this release reads format {FORMAT}"
        );
        Ok(description)
    }

    pub(crate) fn check_key(&self, timeline: &Timeline) -> Result<()> {
        let (id, given) = (&timeline.id, self.key.as_ref().map(Key::id));
        match (&timeline.description.key_id, given) {
            (Some(needed), None) => {
                anyhow::bail!("timeline {id} is encrypted; give its key, which has the id {needed}")
            }
            (None, Some(_)) => anyhow::bail!("timeline {id} is not encrypted; leave the key out"),
            (Some(needed), Some(given)) if *needed != given => {
                anyhow::bail!(
                    "wrong key: timeline {id} needs the key with the id {needed}, not {given}"
                )
            }
            _ => Ok(()),
        }
    }
}
