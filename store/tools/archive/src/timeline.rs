//! The files of a timeline, by their names. Other files are ignored.

mod unlisted;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::Path;

use anyhow::{Result, ensure};
use futures::{Stream, StreamExt, stream};
use mainstay_bbolt::{Form, Input, trailer};

use crate::backup::Backup;
use crate::files::PARALLEL_FILES;
use crate::place::{Damaged, SplitDamage};
use crate::segment::{self, Body, Checksum, Header, Origin, Sealed};
use crate::{Archive, blocking};

pub const FORMAT: u32 = 3;
/// It has only the format, so that other releases refuse the archive.
pub const DESCRIPTION: &str = "timeline.json";
pub const DESCRIPTION_TEXT: &str = "{\"format\": 3}\n";
/// The number of no timeline. Archivers of 0.4 have left a folder of this name, with only a description.
const MARK: u32 = u32::MAX;
pub const CUTS: &str = "cuts";
pub const BASES: &str = "base";
const ERASED: &str = ".deleted";
const COPY: &str = ".copy";
/// After so many refused segments, the others are not tried.
const REFUSALS_MAX: usize = 16;

/// Whether a folder is named like a timeline of any format.
pub fn is_name(folder: &str) -> bool {
    number(folder).is_some() || crate::v1::is_id(folder)
}

/// The number of the timeline in a folder of this name.
pub fn number(folder: &str) -> Option<u64> {
    let number = folder.parse::<u32>().ok()?;
    ((1..MARK).contains(&number) && number.to_string() == folder).then_some(number.into())
}

pub fn mark_name() -> String {
    format!("{MARK}/{DESCRIPTION}")
}

pub fn segment_name(timeline: u64, number: u64) -> String {
    format!("{timeline}/{CUTS}/{number:012}.seg")
}

pub fn segment_number(file_name: &str) -> Option<u64> {
    let digits = file_name
        .strip_suffix(".seg")
        .filter(|digits| digits.len() == 12)?;
    digits.parse().ok().filter(|segment| *segment > 0)
}

/// Says that a person has deleted the bases of this store.
pub fn erased_name(timeline: u64, store: u64) -> String {
    format!("{timeline}/{BASES}/{store}{ERASED}")
}

/// A backup of one store, in etcd's format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Base {
    pub store: u64,
    /// At the end of this segment, the store had this state or a later one.
    pub segment: u64,
    pub revision: i64,
    pub users_version: u64,
    /// Ties the content to the timeline and to the numbers above.
    tag: u64,
    pub form: Form,
    pub bytes: u64,
}

impl Base {
    /// Describes a file that ends with its checksum.
    pub fn of(
        file: &File,
        origin: &Origin,
        store: u64,
        segment: u64,
        (revision, users_version): (i64, u64),
    ) -> Result<Base> {
        let checksum = trailer::read(&Input::open(file)?)?;
        let numbers = [
            origin.nonce,
            store,
            segment,
            revision.unsigned_abs(),
            users_version,
        ];
        let hash = segment::sha256(&[numbers.map(u64::to_be_bytes).as_flattened(), &checksum]);
        let tag = hash.first_chunk().copied().map_or(0, u64::from_be_bytes);
        Ok(Base {
            store,
            segment,
            revision,
            users_version,
            tag,
            form: Form::of_file(file)?,
            bytes: file.metadata()?.len(),
        })
    }

    fn parse(name: &str, bytes: u64) -> Option<Base> {
        let (stem, form) = Form::split(name)?;
        let [store, segment, revision, users, tag] = Vec::from_iter(stem.split('-'))[..] else {
            return None;
        };
        let base = Base {
            store: store.parse().ok()?,
            segment: segment.parse().ok()?,
            revision: revision.parse().ok()?,
            users_version: users.parse().ok()?,
            tag: u64::from_str_radix(tag, 16).ok()?,
            form,
            bytes,
        };
        (base.file_name() == name).then_some(base)
    }

    pub fn file_name(&self) -> String {
        let Base {
            store,
            segment,
            revision,
            users_version,
            tag,
            ..
        } = self;
        let extension = self.form.extension();
        format!("{store}-{segment}-{revision}-{users_version}-{tag:016x}{extension}")
    }

    pub fn name(&self, timeline: u64) -> String {
        format!("{timeline}/{BASES}/{}", self.file_name())
    }

    /// All stores need the default store, so its bases can have a second file.
    pub fn copy_name(&self, timeline: u64) -> String {
        self.name(timeline) + COPY
    }
}

#[derive(Clone)]
pub struct Timeline {
    pub archive: Archive,
    pub number: u64,
    /// Sorted.
    pub segments: Vec<u64>,
    pub segment_bytes: BTreeMap<u64, u64>,
    /// Sorted.
    pub bases: Vec<Base>,
    pub erased: BTreeSet<u64>,
    /// The names of the second files.
    copies: BTreeSet<String>,
    /// Set if its files cannot be listed.
    pub refusal: Option<Damaged>,
    /// Of the last segment that can be read.
    pub header: Option<Header>,
    checksum: Checksum,
}

pub fn headers(timelines: &[Timeline]) -> Vec<&Header> {
    timelines
        .iter()
        .flat_map(|timeline| &timeline.header)
        .collect()
}

/// The timeline with the latest end.
pub fn newest(timelines: &[Timeline]) -> Option<&Timeline> {
    timelines
        .iter()
        .reduce(|best, next| match (&best.header, &next.header) {
            (Some(header), Some(of_next)) if header.ends_after(of_next) => best,
            _ => next,
        })
}

pub struct Segment {
    pub sealed: Sealed,
    pub body: Body,
}

impl Archive {
    /// The timelines of formats 2 and 3, oldest first.
    pub(crate) async fn timelines(&self) -> Result<Vec<Timeline>> {
        let mut timelines = Vec::new();
        for number in self.timeline_numbers().await? {
            let timeline = Timeline::open(self, number).await?;
            // A readable segment shows the format, whatever has happened to the description.
            if timeline.header.is_some()
                || self.has_description(number).await?
                || timeline.has_files()
            {
                timelines.push(timeline);
            }
        }
        Ok(timelines)
    }

    /// Creates a description, unless the file exists.
    pub(crate) async fn describe(&self, name: &str) -> Result<()> {
        if !self.exists(name).await? {
            self.create(name, DESCRIPTION_TEXT.into()).await?;
        }
        Ok(())
    }

    /// Fails if a later release has written it.
    async fn has_description(&self, timeline: u64) -> Result<bool> {
        let name = format!("{timeline}/{DESCRIPTION}");
        let text = match self.read(&name, 1 << 16).await.split_damage()? {
            Ok(text) => text,
            Err(damage) => return Ok(!damage.is_missing()),
        };
        let json = serde_json::from_slice::<serde_json::Value>(&text).ok();
        let format = json.and_then(|json| json.get("format")?.as_u64());
        ensure!(
            format.is_none_or(|format| format <= FORMAT.into()),
            "{name} has format {}, but this release reads only those up to {FORMAT}",
            format.unwrap_or_default()
        );
        Ok(true)
    }

    /// Checks the checksum and the numbers in the header.
    pub(crate) async fn sealed(&self, timeline: u64, number: u64) -> Result<Sealed> {
        let name = segment_name(timeline, number);
        let file = self.read(&name, segment::BYTES_MAX).await?;
        let sealed = blocking(move || Ok(Sealed::read(file))).await?;
        let sealed = sealed.map_err(|error| self.damaged(&name, error))?;
        match (sealed.header.origin.timeline, sealed.header.number) == (timeline, number) {
            true => Ok(sealed),
            false => Err(self.damaged(&name, "it is another segment than its name says")),
        }
    }

    /// The key must be that of the timeline.
    pub(crate) async fn unseal(&self, sealed: Sealed) -> Result<Segment> {
        let (name, key) = (
            segment_name(sealed.header.origin.timeline, sealed.header.number),
            self.key.clone(),
        );
        let open = move || {
            Ok(sealed
                .body(key.as_ref())
                .map(|body| Segment { sealed, body }))
        };
        blocking(open)
            .await?
            .map_err(|error| self.damaged(&name, error))
    }
}

impl Timeline {
    pub async fn open(archive: &Archive, number: u64) -> Result<Timeline> {
        // A base is stored after its segment, so in this order the list of segments has that too.
        let bases = archive
            .list(&format!("{number}/{BASES}"))
            .await
            .split_damage()?;
        let cuts = archive
            .list_start(&format!("{number}/{CUTS}"))
            .await
            .split_damage()?;
        let refusal = cuts.as_ref().and(bases.as_ref()).err().cloned();
        let ends_early = cuts.as_ref().is_ok_and(|listing| listing.ends_early);
        let [bases, cuts] = [bases, cuts].map(|listing| listing.unwrap_or_default().files);
        let parse = |(name, bytes): &(String, u64)| Some((segment_number(name)?, *bytes));
        let mut segment_bytes = BTreeMap::from_iter(cuts.iter().filter_map(parse));
        if refusal.is_none() {
            archive
                .add_unlisted(number, &mut segment_bytes, ends_early)
                .await?;
        }
        let erased = bases
            .iter()
            .filter_map(|(name, _)| name.strip_suffix(ERASED)?.parse().ok());
        let mut timeline = Timeline {
            archive: archive.clone(),
            number,
            segments: segment_bytes.keys().copied().collect(),
            segment_bytes,
            bases: bases
                .iter()
                .filter_map(|(name, bytes)| {
                    Base::parse(name.strip_suffix(COPY).unwrap_or(name), *bytes)
                })
                .collect(),
            erased: erased.collect(),
            copies: bases
                .iter()
                .filter(|(name, _)| name.ends_with(COPY))
                .map(|(name, _)| format!("{number}/{BASES}/{name}"))
                .collect(),
            refusal,
            header: None,
            checksum: Checksum::default(),
        };
        timeline.bases.sort();
        timeline
            .bases
            .dedup_by_key(|base| Base { bytes: 0, ..*base });
        timeline.read_header().await?;
        Ok(timeline)
    }

    async fn read_header(&mut self) -> Result<()> {
        let mut refusals = 0;
        for segment in self.segments.iter().rev() {
            match self
                .archive
                .sealed(self.number, *segment)
                .await
                .split_damage()?
            {
                Ok(sealed) => {
                    self.header = Some(sealed.header);
                    self.checksum = sealed.checksum;
                    break;
                }
                Err(_) if refusals == REFUSALS_MAX => break,
                Err(damage) => refusals += usize::from(damage.is_refused()),
            }
        }
        Ok(())
    }

    /// Fails if the place no longer has the files that were listed. Another archive has the same names.
    pub async fn check_place(&self) -> Result<()> {
        let last = self.header.as_ref().map_or(1, |header| header.number);
        let is_there = self
            .archive
            .ends_with(&segment_name(self.number, last), &self.checksum)
            .await?;
        ensure!(
            is_there,
            "the files of timeline {} have changed meanwhile",
            self.number
        );
        Ok(())
    }

    /// Format 3 differs from format 2 only in its compressed bases.
    pub fn format(&self) -> u32 {
        let is_plain = |base: &Base| base.form == Form::Plain;
        FORMAT - u32::from(!self.bases.is_empty() && self.bases.iter().all(is_plain))
    }

    pub fn has_files(&self) -> bool {
        !self.segments.is_empty() || !self.bases.is_empty() || self.refusal.is_some()
    }

    /// The file of a base, and its copy.
    pub fn files_of(&self, base: &Base) -> Vec<String> {
        let copy = self.copies.get(&base.copy_name(self.number)).cloned();
        [base.name(self.number)].into_iter().chain(copy).collect()
    }

    pub fn bytes(&self) -> u64 {
        let bases = self
            .bases
            .iter()
            .map(|base| base.bytes * self.files_of(base).len() as u64);
        bases.chain(self.segment_bytes.values().copied()).sum()
    }

    pub fn bases_of(&self, store: u64) -> &[Base] {
        let first = self.bases.partition_point(|base| base.store < store);
        &self.bases[first..self.bases.partition_point(|base| base.store <= store)]
    }

    /// The highest number that a segment is known to have had.
    pub fn last_segment(&self) -> u64 {
        let of_bases = self.bases.iter().map(|base| base.segment);
        of_bases
            .chain(self.segments.last().copied())
            .max()
            .unwrap_or(1)
    }

    pub fn check_key(&self) -> Result<()> {
        let check = |header: &Header| {
            let needed = header.origin.key_id.as_deref();
            self.archive.check_key(&self.number.to_string(), needed)
        };
        self.header.as_ref().map_or(Ok(()), check)
    }

    pub fn damaged(&self, segment: u64, reason: &str) -> anyhow::Error {
        self.archive
            .damaged(&segment_name(self.number, segment), reason)
    }

    pub async fn sealed(&self, number: u64) -> Result<Sealed> {
        let sealed = self.archive.sealed(self.number, number).await?;
        match self
            .header
            .as_ref()
            .is_some_and(|header| header.origin == sealed.header.origin)
        {
            true => Ok(sealed),
            false => Err(self.damaged(number, "it belongs to another timeline")),
        }
    }

    pub async fn segment(&self, number: u64) -> Result<Segment> {
        self.archive.unseal(self.sealed(number).await?).await
    }

    /// Reads these segments from the highest number down. One that the next does not follow counts as damaged.
    pub fn backwards(
        &self,
        numbers: impl Iterator<Item = u64> + Send + 'static,
    ) -> impl Stream<Item = (u64, Result<Sealed>)> + Send + Unpin + '_ {
        let read = move |number| async move { (number, self.sealed(number).await) };
        let mut next: Option<(u64, Vec<u8>)> = None;
        let check = move |(number, mut found): (u64, Result<Sealed>)| {
            if let (Ok(sealed), Some((next, previous))) = (&found, next.take())
                && next == number + 1
                && previous != sealed.checksum
            {
                found = Err(self.damaged(number, "the next segment follows another one"));
            }
            next = found
                .as_ref()
                .ok()
                .map(|sealed| (number, sealed.header.previous.clone()));
            (number, found)
        };
        stream::iter(numbers)
            .map(read)
            .buffered(PARALLEL_FILES)
            .map(check)
            .boxed()
    }

    /// `name` is one of the base's files.
    pub async fn download(&self, base: &Base, name: &str, scratch: &Path) -> Result<Backup> {
        let file = self.archive.download(name, scratch).await?;
        let origin = self.header.clone().unwrap_or_default().origin;
        let found = Base::of(
            &file,
            &origin,
            base.store,
            base.segment,
            (base.revision, base.users_version),
        )?;
        if found.tag != base.tag {
            return Err(self
                .archive
                .damaged(name, "it is another base than its name says"));
        }
        Backup::open(file)
    }
}
