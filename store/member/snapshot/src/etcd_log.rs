//! Reads the entries of etcd's log that the member's database does not contain yet.
//!
//! ```text
//! file    <sequence>-<index of its first entry>.wal, both 16 hexadecimal digits
//! record  length and padding (8), message {type, checksum, data}, padding
//! ```
//! The checksum is a CRC-32C over the data of all records so far. Each file begins with a record
//! that contains the current checksum. The rest of a file after its last record is zero.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use mainstay_apply::LogPosition;
use mainstay_ids::{ClusterId, MemberId};
use prost::Message;

use crate::Error;

/// Record types.
const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const HARD_STATE: i64 = 3;
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;
/// A disk writes each sector completely or not at all.
const SECTOR_BYTES: usize = 512;
/// Maximum total size of the entries that the database does not contain yet. Normally a database
/// lags behind its log by only a tenth of a second.
const TAIL_BYTES_MAX: usize = 1 << 30;

/// The log entries after an index, and the raft state of the member.
#[derive(Debug, Default)]
pub struct LogTail {
    /// In order and without gaps.
    pub entries: Vec<LogEntry>,
    /// The last index known to be committed.
    pub commit: u64,
    /// The latest term that the member knew, and its vote in that term. `vote` is 0 if it did not vote.
    pub term: u64,
    pub vote: MemberId,
    /// Term of the last entry before `entries`, if the log still has it.
    pub term_before: Option<u64>,
    /// Ids of the member and its cluster; 0 if the log does not contain them.
    pub member: MemberId,
    pub cluster: ClusterId,
    /// Where the member has taken or received a snapshot, the oldest first. As in etcd, only committed ones count.
    pub snapshots: Vec<LogPosition>,
}

#[derive(Clone, PartialEq, Message)]
pub struct LogEntry {
    /// 0 for a request, otherwise a membership change.
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(uint64, tag = "3")]
    pub index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub data: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct HardState {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    vote: u64,
    #[prost(uint64, tag = "3")]
    commit: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Metadata {
    #[prost(uint64, tag = "1")]
    member: u64,
    #[prost(uint64, tag = "2")]
    cluster: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Snapshot {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
}

/// Reads the log files of a directory, and returns the entries whose index is greater than `after`.
/// The last file may contain a record that was written only partly. Such a record was never
/// acknowledged, so the log ends before that record, as in etcd. Any other damage is an error. It is
/// also an error if the log begins after index `after + 1`.
pub fn read_log_tail(dir: &Path, after: u64) -> Result<LogTail, Error> {
    let mut tail = LogTail::default();
    let mut bytes = 0;
    for_each_record(dir, |record, path| {
        let damaged = |error| Error::damaged(format!("{}: {error}", path.display()));
        bytes += tail.process(record, after, damaged)?;
        if bytes > TAIL_BYTES_MAX {
            return Err(Error::Unsupported(
                "its log has more than 1 GiB of entries that are not in its database".to_owned(),
            ));
        }
        Ok(())
    })?;
    tail.snapshots.retain(|at| at.index <= tail.commit);
    Ok(tail)
}

/// Visits the entries of the log in the order in which they were written, also replaced ones.
pub(crate) fn for_each_entry(dir: &Path, mut visit: impl FnMut(LogEntry)) -> Result<(), Error> {
    for_each_record(dir, |record, path| {
        let damaged = |error| Error::damaged(format!("{}: {error}", path.display()));
        if record.kind == ENTRY {
            visit(LogEntry::decode(record.data).map_err(damaged)?);
        }
        Ok(())
    })
}

fn for_each_record(
    dir: &Path,
    mut visit: impl FnMut(Record, &Path) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut checksum = 0;
    let files = files(dir)?;
    let last_file = files.len().saturating_sub(1);
    for (at, path) in files.iter().enumerate() {
        let name = path.display();
        let mut records = Records::open(path)?;
        loop {
            let record = match records.next() {
                Ok(Some(record)) => record,
                Ok(None) => break,
                Err(ReadError::Truncated) if at == last_file => break,
                Err(ReadError::Truncated) => {
                    return Err(Error::damaged(format!("{name} is truncated")));
                }
                Err(ReadError::Io(error)) => return Err(Error::unreadable(path, &error)),
            };
            let record = match record.check(&mut checksum) {
                Ok(record) => record,
                Err(_) if at == last_file && record.has_empty_sector() => break,
                Err(reason) => return Err(Error::damaged(format!("{name}: {reason}"))),
            };
            visit(record, path)?;
        }
    }
    Ok(())
}

impl LogTail {
    /// Processes a record. Returns how many bytes of entry data were added to the tail.
    fn process(
        &mut self,
        record: Record,
        after: u64,
        damaged: impl Fn(prost::DecodeError) -> Error,
    ) -> Result<usize, Error> {
        let data = record.data;
        match record.kind {
            ENTRY => {
                let entry = LogEntry::decode(data).map_err(damaged)?;
                if entry.index == after {
                    self.term_before = Some(entry.term);
                }
                let kept_bytes = if entry.index > after {
                    entry.data.len()
                } else {
                    0
                };
                add_entry(&mut self.entries, entry, after)?;
                return Ok(kept_bytes);
            }
            HARD_STATE => {
                let state = HardState::decode(data).map_err(damaged)?;
                (self.term, self.commit) = (state.term, state.commit);
                self.vote = MemberId(state.vote);
            }
            METADATA => {
                let found = Metadata::decode(data).map_err(damaged)?;
                self.member = MemberId(found.member);
                self.cluster = ClusterId(found.cluster);
            }
            SNAPSHOT => {
                let Snapshot { index, term } = Snapshot::decode(data).map_err(damaged)?;
                if index == after {
                    self.term_before = Some(term);
                }
                self.snapshots.push(LogPosition { term, index });
            }
            _ => {}
        }
        Ok(0)
    }
}

/// Removes all entries whose index is at least that of `entry`, because a new leader has overwritten them. Then adds
/// `entry`, unless its index is at most `after`.
fn add_entry(entries: &mut Vec<LogEntry>, entry: LogEntry, after: u64) -> Result<(), Error> {
    if entry.index <= after {
        entries.clear();
        return Ok(());
    }
    let position = usize::try_from(entry.index - after - 1).unwrap_or(usize::MAX);
    if position > entries.len() {
        return Err(Error::Unsupported(format!(
            "its log does not have entry {}, and neither does its database",
            after.saturating_add(entries.len() as u64).saturating_add(1)
        )));
    }
    entries.truncate(position);
    entries.push(entry);
    Ok(())
}

/// The log files in order. A gap in their sequence numbers is an error.
fn files(dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).map_err(|error| Error::unreadable(dir, &error))? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        let Some(stem) = name.and_then(|name| name.strip_suffix(".wal")) else {
            continue;
        };
        let sequence = stem
            .split_once('-')
            .and_then(|(sequence, _)| u64::from_str_radix(sequence, 16).ok());
        if let Some(sequence) = sequence {
            found.push((sequence, path));
        }
    }
    found.sort();
    let gap = found.windows(2).any(|pair| match pair {
        [(before, _), (after, _)] => before.checked_add(1) != Some(*after),
        _ => false,
    });
    if gap {
        return Err(Error::damaged("a log file is missing"));
    }
    Ok(found.into_iter().map(|(_, path)| path).collect())
}

/// Reads the undecoded records of a file.
struct Records {
    input: BufReader<File>,
    /// Unread bytes of the file.
    left: u64,
    /// Offset of the next byte in its sector.
    sector_offset: usize,
}

/// An undecoded record.
struct RawRecord {
    message: Bytes,
    /// The message and its padding.
    padded: Bytes,
    /// Offset of the message in its first sector.
    sector_offset: usize,
}

impl RawRecord {
    /// Decodes the record. `checksum` covers all records before it, and is updated.
    fn check(&self, checksum: &mut u32) -> Result<Record, String> {
        let record = Record::decode(self.message.clone()).map_err(|error| error.to_string())?;
        if record.kind != CHECKSUM {
            *checksum = crc32c::crc32c_append(*checksum, &record.data);
        } else if *checksum == 0 {
            *checksum = record.checksum;
        }
        match record.checksum == *checksum {
            true => Ok(record),
            false => Err("wrong checksum".to_owned()),
        }
    }

    /// Whether a sector of the record contains only zeros. etcd allocates its files in advance, so
    /// a sector of zeros shows that a power failure interrupted the write. If a record has a wrong
    /// checksum but no such sector, the record is damaged.
    fn has_empty_sector(&self) -> bool {
        let (mut rest, mut sector_bytes) = (&self.padded[..], SECTOR_BYTES - self.sector_offset);
        while !rest.is_empty() {
            let (sector, after) = rest.split_at(sector_bytes.min(rest.len()));
            if sector.iter().all(|byte| *byte == 0) {
                return true;
            }
            (rest, sector_bytes) = (after, SECTOR_BYTES);
        }
        false
    }
}

enum ReadError {
    /// The file ends inside a record.
    Truncated,
    /// Never the end of the log: the entries behind it may be acknowledged.
    Io(io::Error),
}

impl Records {
    fn open(path: &Path) -> Result<Records, Error> {
        let file = File::open(path).map_err(|error| Error::unreadable(path, &error))?;
        let left = file.metadata()?.len();
        Ok(Records {
            input: BufReader::new(file),
            left,
            sector_offset: 0,
        })
    }

    fn next(&mut self) -> Result<Option<RawRecord>, ReadError> {
        let mut head = [0; 8];
        if self.left < head.len() as u64 {
            return Ok(None);
        }
        self.read(&mut head)?;
        let head = u64::from_le_bytes(head);
        if head == 0 {
            return Ok(None);
        }
        // If the highest bit is set, the lowest three bits of the top byte are the length of the
        // padding.
        let bytes = head & (u64::MAX >> 8);
        let padding = if head >> 63 == 1 { (head >> 56) & 7 } else { 0 };
        if bytes.saturating_add(padding) > self.left {
            return Err(ReadError::Truncated);
        }
        let sector_offset = self.sector_offset;
        let mut padded =
            vec![0; usize::try_from(bytes + padding).map_err(|_| ReadError::Truncated)?];
        self.read(&mut padded)?;
        let padded = Bytes::from(padded);
        let bytes = usize::try_from(bytes).map_err(|_| ReadError::Truncated)?;
        Ok(Some(RawRecord {
            message: padded.slice(..bytes),
            padded,
            sector_offset,
        }))
    }

    fn read(&mut self, into: &mut [u8]) -> Result<(), ReadError> {
        self.left = self.left.saturating_sub(into.len() as u64);
        self.sector_offset = (self.sector_offset + into.len()) % SECTOR_BYTES;
        self.input.read_exact(into).map_err(ReadError::Io)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add_record(out: &mut Vec<u8>, checksum: &mut u32, kind: i64, data: Vec<u8>) {
        *checksum = crc32c::crc32c_append(*checksum, &data);
        let record = Record {
            kind,
            checksum: *checksum,
            data: data.into(),
        };
        let bytes = record.encode_to_vec();
        let padding = (8 - bytes.len() % 8) % 8;
        let top = if padding > 0 {
            0x80 | padding as u64
        } else {
            0
        };
        out.extend_from_slice(&(bytes.len() as u64 | top << 56).to_le_bytes());
        out.extend_from_slice(&bytes);
        out.resize(out.len() + padding, 0);
    }

    fn entry(term: u64, index: u64) -> Vec<u8> {
        let data = format!("{term}.{index}").into();
        let kind = 0;
        LogEntry {
            kind,
            term,
            index,
            data,
        }
        .encode_to_vec()
    }

    fn log() -> Vec<u8> {
        let (mut out, mut checksum) = (Vec::new(), 0);
        add_record(&mut out, &mut checksum, CHECKSUM, Vec::new());
        for index in 1..=6 {
            add_record(&mut out, &mut checksum, ENTRY, entry(1, index));
        }
        // A new leader overwrites the last two entries.
        add_record(&mut out, &mut checksum, ENTRY, entry(2, 5));
        let state = HardState {
            term: 2,
            vote: 1,
            commit: 4,
        }
        .encode_to_vec();
        add_record(&mut out, &mut checksum, HARD_STATE, state);
        out
    }

    fn read(bytes: &[u8], after: u64) -> Result<LogTail, Error> {
        read_files(&[bytes], after)
    }

    fn read_files(files: &[&[u8]], after: u64) -> Result<LogTail, Error> {
        let dir = tempfile::tempdir().unwrap();
        for (sequence, bytes) in files.iter().enumerate() {
            let name = format!("{sequence:016x}-{:016x}.wal", 0);
            fs::write(dir.path().join(name), bytes).unwrap();
        }
        read_log_tail(dir.path(), after)
    }

    #[test]
    fn overwritten_entries_are_replaced() {
        let mut whole = log();
        whole.resize(whole.len() + 4096, 0);
        let tail = read(&whole, 3).unwrap();
        let data: Vec<_> = tail.entries.iter().map(|entry| &entry.data[..]).collect();
        assert_eq!((tail.commit, data), (4, vec![&b"1.4"[..], b"2.5"]));
        // The database has the new entry 5, so the old entry 6 is not part of the log.
        assert!(read(&whole, 5).unwrap().entries.is_empty());
        assert!(read(&whole, 9).unwrap().entries.is_empty());
    }

    #[test]
    fn a_truncated_log_is_shorter_and_a_damaged_one_is_refused() {
        let whole = log();
        let mut entries_max = 0;
        for length in 0..whole.len() {
            let entries = read(&whole[..length], 0).unwrap().entries.len();
            entries_max = entries_max.max(entries);
        }
        assert_eq!(entries_max, 6);
        let mut refusals = 0;
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 4;
            refusals += usize::from(read(&flipped, 0).is_err());
        }
        assert!(refusals > whole.len() / 2, "only {refusals} refusals");
    }

    #[test]
    fn a_record_with_an_unwritten_sector_ends_the_last_file() {
        let (mut whole, mut checksum) = (Vec::new(), 0);
        add_record(&mut whole, &mut checksum, CHECKSUM, Vec::new());
        add_record(&mut whole, &mut checksum, ENTRY, entry(1, 1));
        let large = LogEntry {
            kind: 0,
            term: 1,
            index: 2,
            data: vec![7; 3 * SECTOR_BYTES].into(),
        };
        add_record(&mut whole, &mut checksum, ENTRY, large.encode_to_vec());
        let end = whole.len();
        whole.resize(end + 4096, 0);
        assert_eq!(read(&whole, 0).unwrap().entries.len(), 2);
        for sectors in [512..end, 512..1024, 1024..1536, 1536..end] {
            let mut torn = whole.clone();
            torn[sectors].fill(0);
            assert_eq!(read(&torn, 0).unwrap().entries.len(), 1);
            // If another file follows, the same record is an error.
            assert!(read_files(&[&torn, &[]], 0).is_err());
        }
        // Zeros that do not fill a sector are damage.
        whole[520..1024].fill(0);
        assert!(read(&whole, 0).is_err());
    }

    #[test]
    fn a_file_that_cannot_be_read_does_not_end_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let path = |sequence: u64| dir.path().join(format!("{sequence:016x}-{:016x}.wal", 0));
        fs::write(path(0), log()).unwrap();
        // A directory opens like a file, and then every read fails. The entry gives it a length.
        fs::create_dir_all(path(1).join("some entry")).unwrap();
        let error = read_log_tail(dir.path(), 0).unwrap_err();
        assert!(matches!(error, Error::Io(_)), "{error}");
        assert!(error.to_string().contains("0000000000000001-"), "{error}");
    }

    #[test]
    fn a_log_that_begins_too_late_is_refused() {
        let (mut out, mut checksum) = (Vec::new(), 0);
        add_record(&mut out, &mut checksum, ENTRY, entry(1, 9));
        assert!(matches!(read(&out, 7), Err(Error::Unsupported(_))));
        assert_eq!(read(&out, 8).unwrap().entries.len(), 1);
    }
}
