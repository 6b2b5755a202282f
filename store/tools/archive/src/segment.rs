//! A segment: some seconds of a timeline. Its header is never encrypted, so the chain and the times can be checked without the key.

use std::io::{Read, Write};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use mainstay_bbolt::trailer::Hasher;
use mainstay_intent::revision_after_restore;
use mainstay_proto::admin::{Stamp, StoreChanges, StoreCursor};
use mainstay_proto::peer::LogId;
use prost::Message;

use crate::state::State;
use crate::{Key, Millis, timestamp};

/// A revision, and the number of events of the next one.
pub type Position = (i64, u32);

pub fn position(cursor: &StoreCursor) -> Position {
    (cursor.revision, cursor.events)
}

const MAGIC: &[u8; 8] = b"MSTYSEG\x02";
/// Applies with and without compression. Only one revision of etcd that deletes millions of keys comes near it.
pub const BYTES_MAX: u64 = 1 << 31;
/// The file of a restore may be written this long before the cluster that it replaces stops.
const RESTORE_LEAD_MAX: Millis = 600_000;
/// The clocks of two archivers may differ by this much.
const CLOCK_ERROR_MAX: Millis = 10_000;

pub type Checksum = [u8; 32];

/// What all segments of a timeline have in common.
#[derive(Clone, PartialEq, Message)]
pub struct Origin {
    #[prost(uint64, tag = "1")]
    pub timeline: u64,
    /// Random. Files of another timeline with the same number have another one.
    #[prost(fixed64, tag = "2")]
    pub nonce: u64,
    #[prost(fixed64, tag = "3")]
    pub cluster: u64,
    #[prost(string, optional, tag = "4")]
    pub key_id: Option<String>,
    /// Why the timeline began.
    #[prost(string, tag = "5")]
    pub reason: String,
    /// Timelines with the same number here continue each other. Those of format 1 count as 0.
    #[prost(uint64, tag = "6")]
    pub history: u64,
    /// Of the default store, when the timeline began.
    #[prost(int64, tag = "7")]
    pub first_revision: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Header {
    #[prost(message, required, tag = "1")]
    pub origin: Origin,
    /// From 1, without a gap.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The checksum of the segment before.
    #[prost(bytes = "vec", tag = "3")]
    pub previous: Vec<u8>,
    #[prost(int64, tag = "4")]
    pub first_time: Millis,
    #[prost(int64, tag = "5")]
    pub last_time: Millis,
    /// The first segment since the clock last went back.
    #[prost(uint64, tag = "6")]
    pub clock_since: u64,
    /// How long archivers have run for this archive. Files expire by this time, which no wrong clock changes.
    #[prost(int64, tag = "7")]
    pub uptime: Millis,
    #[prost(int64, tag = "8")]
    pub retention: Millis,
    /// Of the default store, at the end of the segment.
    #[prost(int64, tag = "9")]
    pub revision: i64,
    /// Of any store that the archive has had.
    #[prost(int64, tag = "10")]
    pub highest_revision: i64,
    #[prost(message, optional, tag = "11")]
    pub proof: Option<Stamp>,
    /// The highest later timeline after whose start the cluster has still answered.
    #[prost(uint64, optional, tag = "12")]
    pub outlived: Option<u64>,
    /// The timelines up to this one were found when the place had changed. Those of other histories are not its past.
    #[prost(uint64, optional, tag = "13")]
    pub found_up_to: Option<u64>,
    /// The timeline that a copy of the cluster has taken from this archiver.
    #[prost(uint64, optional, tag = "14")]
    pub forked_from: Option<u64>,
    /// The first time of the timeline.
    #[prost(int64, optional, tag = "15")]
    pub began: Option<Millis>,
    /// The last earlier segment at whose end each store had the base that it needed. So a reader can tell a lost base from a late one.
    #[prost(uint64, optional, tag = "16")]
    pub had_bases_at: Option<u64>,
    /// The position of the cluster's log when a store last changed. A member whose log reaches it has all archived writes.
    #[prost(message, optional, tag = "17")]
    pub last_change: Option<LogId>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Body {
    /// The state before the first step. At least every hundredth segment has it.
    #[prost(message, optional, tag = "1")]
    pub state: Option<State>,
    /// Never empty.
    #[prost(message, repeated, tag = "2")]
    pub steps: Vec<Step>,
}

/// One answer of the cluster. It ends with a cut unless a store is behind.
#[derive(Clone, PartialEq, Message)]
pub struct Step {
    /// All its writes were made before this time.
    #[prost(int64, tag = "1")]
    pub time: Millis,
    /// The cluster had no later write before this time.
    #[prost(int64, tag = "2")]
    pub fresh_until: Millis,
    #[prost(message, repeated, tag = "3")]
    pub entries: Vec<Entry>,
    #[prost(uint64, repeated, tag = "4")]
    pub deleted: Vec<u64>,
    #[prost(uint64, tag = "5")]
    pub last_store_id: u64,
    #[prost(message, optional, tag = "6")]
    pub proof: Option<Stamp>,
    #[prost(message, optional, tag = "7")]
    pub evidence: Option<Evidence>,
}

/// What has changed in one store.
#[derive(Clone, PartialEq, Message)]
pub struct Entry {
    #[prost(message, required, tag = "1")]
    pub before: StoreCursor,
    #[prost(message, required, tag = "2")]
    pub changes: StoreChanges,
}

/// Takes the place of a stamp for a cluster that has none.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Evidence {
    #[prost(fixed64, tag = "1")]
    pub cluster: u64,
    /// Of the events of the last revision. Empty if the cluster has none.
    #[prost(bytes = "vec", tag = "2")]
    pub hash: Vec<u8>,
    /// Only of a young cluster, because a script can end two of these with the same write.
    #[prost(message, optional, tag = "3")]
    pub history: Option<HistoryHash>,
}

/// The answer of `HashKV` for the last revision.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct HistoryHash {
    #[prost(fixed32, tag = "1")]
    pub hash: u32,
    #[prost(int64, tag = "2")]
    pub compact_revision: i64,
}

impl Header {
    /// Whether this timeline has grown after the start of that later one.
    pub fn has_outlived(&self, timeline: u64) -> bool {
        self.origin.timeline < timeline && Some(timeline) <= self.outlived
    }

    /// Like [`Header::has_outlived`], also if its archiver could not see the later one.
    pub fn has_grown_beside(&self, later: &Header) -> bool {
        let by_clocks = later
            .began
            .is_some_and(|began| self.last_time.saturating_sub(began) > CLOCK_ERROR_MAX);
        self.has_outlived(later.origin.timeline)
            || (self.origin.timeline < later.origin.timeline
                && self.origin.history != later.origin.history
                && by_clocks)
    }

    /// Whether its end is later. Only for timelines that have grown side by side, the clocks decide.
    pub fn ends_after(&self, other: &Header) -> bool {
        match self.has_outlived(other.origin.timeline) || other.has_outlived(self.origin.timeline) {
            true => self.last_time > other.last_time,
            false => self.origin.timeline > other.origin.timeline,
        }
    }

    /// The uptime at which the retention begins.
    pub fn cutoff(&self) -> Millis {
        self.uptime.saturating_sub(self.retention)
    }

    /// Whether the timeline began with a restore after the end of another one. A restore raises the revision far, to a number
    /// that tells its time.
    pub fn was_restored_after(&self, revision: i64, time: Millis) -> bool {
        let earliest = timestamp(time.saturating_sub(RESTORE_LEAD_MAX));
        let first = self.origin.first_revision;
        first.saturating_sub(revision) > 100_000_000
            && first >= revision_after_restore(0, earliest.into())
    }
}

/// Pairs of timelines of different histories that have grown side by side, as production does beside a rehearsal. The
/// one that began first comes first.
pub fn overlaps<'a>(headers: &[&'a Header]) -> Vec<[&'a Origin; 2]> {
    let pairs = headers
        .iter()
        .flat_map(|first| headers.iter().map(move |second| (*first, *second)));
    pairs
        .filter(|(first, second)| {
            first.origin.history != second.origin.history
                && (first.has_grown_beside(second)
                    || second.forked_from == Some(first.origin.timeline))
        })
        .map(|(first, second)| [&first.origin, &second.origin])
        .collect()
}

impl Entry {
    pub fn after(&self) -> StoreCursor {
        self.changes.cursor.unwrap_or_default()
    }
}

impl Step {
    pub fn is_cut(&self) -> bool {
        self.entries.iter().all(|entry| !entry.changes.is_behind)
    }

    pub fn last_time(&self) -> Millis {
        self.time.max(self.fresh_until)
    }

    pub fn entry(&self, store: u64) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.before.id == store)
    }
}

impl Body {
    /// Keeps only what [`State::apply`] needs, and frees the buffers of the rest.
    pub fn into_outline(mut self) -> Body {
        let entries = self.steps.iter_mut().flat_map(|step| &mut step.entries);
        for changes in entries.map(|entry| &mut entry.changes) {
            (changes.events, changes.leases) = (Bytes::new(), Vec::new());
            changes.users = changes.users.take().map(|_| Default::default());
            changes.settings = Bytes::copy_from_slice(&changes.settings);
        }
        if let Some(state) = &mut self.state {
            state.copy_settings();
        }
        self
    }
}

pub fn sha256(parts: &[&[u8]]) -> Checksum {
    let mut hasher = Hasher::default();
    parts.iter().for_each(|part| hasher.add(part));
    hasher.finish()
}

/// A segment as it is stored.
#[derive(Clone)]
pub struct Sealed {
    pub header: Header,
    pub checksum: Checksum,
    pub file: Bytes,
    /// Where the body begins.
    body_at: usize,
}

impl Sealed {
    pub fn new(header: Header, body: &Body, key: Option<&Key>) -> Result<Sealed> {
        let plain = body.encode_to_vec();
        ensure!(
            plain.len() as u64 <= BYTES_MAX / 8 * 7,
            "one revision is too large for an archive"
        );
        let mut file = [&MAGIC[..], &header.encode_length_delimited_to_vec()].concat();
        let body_at = file.len();
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&plain)?;
        let compressed = encoder.finish()?;
        match key {
            Some(key) => key.encrypt(&binding(&file), &compressed[..], &mut file)?,
            None => file.extend(compressed),
        }
        let checksum = sha256(&[&file]);
        file.extend(checksum);
        Ok(Sealed {
            header,
            checksum,
            file: file.into(),
            body_at,
        })
    }

    pub fn read(file: Bytes) -> Result<Sealed> {
        let (content, checksum) = file.split_last_chunk().context("it is cut off")?;
        ensure!(
            sha256(&[content]) == *checksum,
            "it is damaged: its checksum is wrong"
        );
        let mut rest = content
            .strip_prefix(MAGIC)
            .context("it is not a segment of format 2")?;
        Ok(Sealed {
            header: Header::decode_length_delimited(&mut rest)?,
            checksum: *checksum,
            body_at: content.len() - rest.len(),
            file,
        })
    }

    pub fn body(&self, key: Option<&Key>) -> Result<Body> {
        let content = &self.file[..self.file.len() - size_of::<Checksum>()];
        let ((start, mut compressed), mut decrypted) = (content.split_at(self.body_at), Vec::new());
        if let Some(key) = key {
            key.decrypt(&binding(start), compressed, &mut decrypted)?;
            compressed = &decrypted;
        }
        let mut plain = Vec::new();
        DeflateDecoder::new(compressed)
            .take(BYTES_MAX + 1)
            .read_to_end(&mut plain)?;
        ensure!(
            plain.len() as u64 <= BYTES_MAX,
            "it has more than {BYTES_MAX} bytes"
        );
        let body = Body::decode(Bytes::from(plain))?;
        ensure!(!body.steps.is_empty(), "it is empty");
        Ok(body)
    }

    /// Whether this segment was written after the one with that checksum.
    pub fn follows(&self, previous: &Checksum) -> bool {
        self.header.previous == previous
    }
}

/// The name under which a body is encrypted, so that nobody without the key can change the header.
fn binding(start: &[u8]) -> String {
    hex::encode(sha256(&[start]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_restore_after_the_end_of_a_timeline_replaces_it() {
        let (end, day) = (1_800_000_000_000, 86_400_000);
        let restored_at = |time| {
            let mut header = Header::default();
            header.origin.first_revision = revision_after_restore(5000, timestamp(time).into());
            header
        };
        assert!(restored_at(end + day).was_restored_after(5000, end));
        assert!(restored_at(end - 1000).was_restored_after(5000, end));
        assert!(!restored_at(end - day).was_restored_after(5000, end));
        assert!(!Header::default().was_restored_after(5000, end));
    }
}
