//! Reads a stopped log for diagnosis. Nothing is written, and damage does not end the reading.
//! After an invalid batch, the reader searches page by page for the next valid one.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::batch::{self, BATCH_HEADER, PAGE};
use crate::bytes_at::u64_at;
use crate::record::Record;
use crate::segment::{FIRST_BATCH, FileName, SegmentHeader};
use crate::{EntryId, Error, SEGMENT_BYTES_MAX};

/// A part of the log. [`inspect`] reports the parts in the order in which they are on disk.
#[derive(Debug)]
pub enum LogItem {
    Segment {
        file: PathBuf,
        sequence: u64,
        bytes: u64,
        recycled: bool,
    },
    /// A record of the last reported segment.
    Record { offset: u64, record: LogRecord },
    /// Invalid data, and the offset of the next valid batch, if there is one. At the end of the last
    /// segment, the invalid data may be a batch that was being written when the power failed.
    Damage { error: Error, next: Option<u64> },
    /// The batches of the segment end here.
    End { offset: u64 },
}

/// A record with its payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogRecord {
    Entry {
        id: EntryId,
        kind: u8,
        payload: Bytes,
    },
    Vote(Bytes),
    Committed(Bytes),
    /// Removes the entries after the index; `None` removes all.
    Truncate(Option<u64>),
    Purge(EntryId),
    /// A record that this version does not know.
    Unknown,
}

/// Reports everything in the log directory `dir` to `report`. Fails only if the directory cannot be listed.
pub fn inspect(dir: &Path, mut report: impl FnMut(LogItem)) -> Result<(), Error> {
    let io_error = |op, source: std::io::Error| Error::Io {
        op,
        file: dir.to_owned(),
        source: Arc::new(source),
    };
    let mut sequences = Vec::new();
    for entry in fs::read_dir(dir).map_err(|error| io_error("list", error))? {
        let name = entry.map_err(|error| io_error("list", error))?.file_name();
        if let Some(FileName::Segment(sequence)) = name.to_str().and_then(FileName::parse) {
            sequences.push(sequence);
        }
    }
    sequences.sort_unstable();
    let mut previous = None;
    for sequence in sequences {
        if let Some(last) = previous
            .replace(sequence)
            .filter(|last| last + 1 != sequence)
        {
            let error = Error::MissingSegment {
                file: FileName::Segment(last + 1).path(dir),
            };
            report(LogItem::Damage { error, next: None });
        }
        let file = FileName::Segment(sequence).path(dir);
        match read(&file) {
            Ok(bytes) => report_segment(&file, sequence, &bytes, &mut report),
            Err(error) => {
                if let Some(bytes) = error
                    .is_bad_sector()
                    .then(|| readable_pages(&file))
                    .flatten()
                {
                    report_segment(&file, sequence, &bytes, &mut report);
                }
                report(LogItem::Damage { error, next: None });
            }
        }
    }
    Ok(())
}

fn read(file: &Path) -> Result<Bytes, Error> {
    let length = fs::metadata(file).map(|meta| meta.len());
    let read = length.and_then(|length| match length > SEGMENT_BYTES_MAX {
        true => Err(std::io::Error::other("it is larger than any segment")),
        false => fs::read(file),
    });
    read.map(Bytes::from).map_err(|source| Error::Io {
        op: "read",
        file: file.to_owned(),
        source: Arc::new(source),
    })
}

/// The other pages become zeros.
fn readable_pages(path: &Path) -> Option<Bytes> {
    let file = fs::File::open(path).ok()?;
    let mut bytes = vec![0; usize::try_from(file.metadata().ok()?.len()).ok()?];
    for (offset, page) in (0..).step_by(PAGE).zip(bytes.chunks_mut(PAGE)) {
        if file.read_exact_at(page, offset).is_err() {
            page.fill(0);
        }
    }
    Some(bytes.into())
}

/// The last entry of a log according to its valid batches; `None` if the log is empty.
pub fn last_entry(dir: &Path) -> Result<Option<EntryId>, Error> {
    let mut end = LogEnd::default();
    inspect(dir, |item| {
        if let LogItem::Record { record, .. } = item {
            end.apply(&record);
        }
    })?;
    Ok(end.last())
}

/// Computes the last entry of a log from its records.
#[derive(Default)]
struct LogEnd {
    /// The first entry of each term. After a truncation an earlier term may be the last one again.
    terms: Vec<EntryId>,
    last: Option<u64>,
    purged: Option<EntryId>,
}

impl LogEnd {
    fn apply(&mut self, record: &LogRecord) {
        match record {
            LogRecord::Entry { id, .. } => {
                if self.terms.last().is_none_or(|first| first.term != id.term) {
                    self.terms.push(*id);
                }
                self.last = Some(id.index);
            }
            LogRecord::Truncate(upto) => {
                self.terms
                    .retain(|first| upto.is_some_and(|upto| first.index <= upto));
                self.last = upto.filter(|_| !self.terms.is_empty()).min(self.last);
            }
            LogRecord::Purge(upto) => self.purged = Some(*upto),
            LogRecord::Vote(_) | LogRecord::Committed(_) | LogRecord::Unknown => {}
        }
    }

    fn last(&self) -> Option<EntryId> {
        let entry = self.last.zip(self.terms.last());
        let entry = entry.map(|(index, first)| EntryId {
            index,
            term: first.term,
        });
        // After a snapshot was installed, there may be no entry after the purge point. Then the purge point
        // is the last entry. Take the term from the purge point: `terms` has only older entries, whose terms
        // may differ.
        let is_last = |purged: &EntryId| entry.is_none_or(|entry| entry.index <= purged.index);
        self.purged.filter(is_last).or(entry)
    }
}

fn report_segment(file: &Path, sequence: u64, bytes: &Bytes, report: &mut impl FnMut(LogItem)) {
    let header = SegmentHeader::decode(bytes.get(..PAGE).unwrap_or(bytes), file);
    report(LogItem::Segment {
        file: file.to_owned(),
        sequence,
        bytes: bytes.len() as u64,
        recycled: header.as_ref().is_ok_and(|header| header.recycled),
    });
    let generation = match header {
        Ok(header) => header.generation,
        Err(error) => {
            // The segment header is damaged. We need only the generation, which is also in every batch header.
            let generation = first_generation(bytes);
            let next = generation.map(|_| FIRST_BATCH);
            report(LogItem::Damage { error, next });
            match generation {
                Some(generation) => generation,
                None => return,
            }
        }
    };
    let mut walk = Walk {
        file,
        bytes,
        generation,
        offset: FIRST_BATCH,
    };
    while walk.step(report) {}
}

/// The generation in the first page that looks like a batch.
fn first_generation(bytes: &Bytes) -> Option<u64> {
    let mut pages = bytes.chunks(PAGE).skip(1);
    pages.find_map(|page| {
        let generation = u64_at(page, 8)?;
        batch::may_be_header(page, generation).then_some(generation)
    })
}

struct Walk<'a> {
    file: &'a Path,
    bytes: &'a Bytes,
    generation: u64,
    offset: u64,
}

impl Walk<'_> {
    /// Reports the batch at the current offset and moves to the next; false at the end.
    fn step(&mut self, report: &mut impl FnMut(LogItem)) -> bool {
        let at = usize::try_from(self.offset).unwrap_or(usize::MAX);
        let rest = self.bytes.get(at..).unwrap_or_default();
        let mismatch = match batch::header(rest, self.generation, self.offset) {
            Ok(header) => {
                let length = BATCH_HEADER.saturating_add(header.body_len);
                let batch_bytes = rest.get(..length).unwrap_or(rest);
                let body_check =
                    batch::check_body(batch_bytes, header, self.generation, self.offset);
                if body_check.is_ok() && batch_bytes.len() == length {
                    self.report_records(batch_bytes, report);
                    self.offset += batch::padded(header.body_len) as u64;
                    return true;
                }
                match body_check {
                    Err(batch::BodyError::Record(_, mismatch)) => Some(mismatch),
                    _ => None,
                }
            }
            Err(mismatch) => Some(mismatch),
        };
        let next = self.next_valid();
        if next.is_none() && !batch::may_be_header(rest, self.generation) {
            report(LogItem::End {
                offset: self.offset,
            });
            return false;
        }
        report(LogItem::Damage {
            error: self.error(mismatch),
            next,
        });
        self.offset = next.unwrap_or(self.offset);
        next.is_some()
    }

    fn report_records(&self, batch: &[u8], report: &mut impl FnMut(LogItem)) {
        let copy = |bytes: &[u8]| Bytes::copy_from_slice(bytes);
        for (from, record) in batch::records(batch) {
            let record = match record {
                Some(Record::Entry { id, kind, payload }) => LogRecord::Entry {
                    id,
                    kind,
                    payload: copy(payload),
                },
                Some(Record::Vote(vote)) => LogRecord::Vote(copy(vote)),
                Some(Record::Committed(hint)) => LogRecord::Committed(copy(hint)),
                Some(Record::Truncate(index)) => LogRecord::Truncate(index),
                Some(Record::Purge(upto)) => LogRecord::Purge(upto),
                None => LogRecord::Unknown,
            };
            let offset = self.offset + from as u64;
            report(LogItem::Record { offset, record });
        }
    }

    /// Offset of the next page that starts with a valid batch header of this segment.
    fn next_valid(&self) -> Option<u64> {
        let mut offset = self.offset.checked_add(PAGE as u64)?;
        loop {
            let rest = self.bytes.get(usize::try_from(offset).ok()?..)?;
            if rest.is_empty() {
                return None;
            }
            let may_be_header = batch::may_be_header(rest, self.generation);
            if may_be_header && batch::header(rest, self.generation, offset).is_ok() {
                return Some(offset);
            }
            offset = offset.checked_add(PAGE as u64)?;
        }
    }

    fn error(&self, mismatch: Option<crate::record::Mismatch>) -> Error {
        let (file, offset) = (self.file.to_owned(), self.offset);
        match mismatch {
            Some(mismatch) => Error::Checksum {
                file,
                offset,
                expected: mismatch.expected,
                actual: mismatch.actual,
            },
            None => Error::Malformed {
                file,
                offset,
                what: "a batch is cut short or lacks records",
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Entry, Options, Wal};

    /// Writes a log with one entry in each batch.
    fn create_log(dir: &Path, batches: u64) {
        let dir = dir.to_owned();
        crate::interleavings::run_once(move || write_log(&dir, batches));
    }

    fn write_log(dir: &Path, batches: u64) {
        let wal = Wal::open(Options::new(dir)).unwrap();
        for index in 1..=batches {
            let entry = Entry {
                id: EntryId { term: 1, index },
                kind: 7,
                payload: Bytes::from(vec![index as u8; 100]),
            };
            let (done, results) = shuttle::sync::mpsc::channel();
            let callback = Box::new(move |result| drop(done.send(result)));
            wal.append(vec![entry], callback).unwrap();
            results.recv().unwrap().unwrap();
        }
        wal.close();
    }

    fn list_items(dir: &Path) -> (Vec<u64>, Vec<Option<u64>>) {
        let (mut indexes, mut damage) = (Vec::new(), Vec::new());
        inspect(dir, |item| match item {
            LogItem::Record {
                record: LogRecord::Entry { id, .. },
                ..
            } => indexes.push(id.index),
            LogItem::Damage { next, .. } => damage.push(next),
            _ => {}
        })
        .unwrap();
        (indexes, damage)
    }

    #[test]
    fn every_entry_is_reported_and_no_file_changes() {
        let dir = tempfile::tempdir().unwrap();
        create_log(dir.path(), 5);
        let file = FileName::Segment(1).path(dir.path());
        let before = fs::read(&file).unwrap();
        assert_eq!(list_items(dir.path()), (vec![1, 2, 3, 4, 5], vec![]));
        assert_eq!(fs::read(&file).unwrap(), before);
        assert!(inspect(&dir.path().join("none"), |_| {}).is_err());
    }

    #[test]
    fn truncations_and_purges_change_the_last_entry() {
        let dir = tempfile::tempdir().unwrap();
        create_log(dir.path(), 5);
        assert_eq!(
            last_entry(dir.path()).unwrap(),
            Some(EntryId { term: 1, index: 5 })
        );
        let entry = |term, index| LogRecord::Entry {
            id: EntryId { term, index },
            kind: 7,
            payload: Bytes::new(),
        };
        let last_of = |records: &[LogRecord]| {
            let mut end = LogEnd::default();
            records.iter().for_each(|record| end.apply(record));
            end.last().map(|id| (id.term, id.index))
        };
        let two_terms = || vec![entry(1, 1), entry(1, 2), entry(2, 3), entry(2, 4)];
        let last_with = |more: Vec<LogRecord>| last_of(&[two_terms(), more].concat());
        assert_eq!(last_of(&[]), None);
        assert_eq!(last_with(vec![]), Some((2, 4)));
        assert_eq!(last_with(vec![LogRecord::Truncate(Some(2))]), Some((1, 2)));
        assert_eq!(
            last_with(vec![LogRecord::Truncate(Some(3)), entry(5, 4)]),
            Some((5, 4))
        );
        assert_eq!(last_with(vec![LogRecord::Truncate(None)]), None);
        let purge = |term, index| LogRecord::Purge(EntryId { term, index });
        assert_eq!(last_with(vec![purge(2, 3)]), Some((2, 4)));
        assert_eq!(last_with(vec![purge(7, 30)]), Some((7, 30)));
        let back_to_snapshot = vec![purge(7, 30), entry(7, 31), LogRecord::Truncate(Some(30))];
        assert_eq!(last_with(back_to_snapshot), Some((7, 30)));
        assert_eq!(
            last_with(vec![purge(1, 2), LogRecord::Truncate(Some(2))]),
            Some((1, 2))
        );
    }

    #[test]
    fn entries_after_damage_are_found() {
        let dir = tempfile::tempdir().unwrap();
        create_log(dir.path(), 5);
        let path = FileName::Segment(1).path(dir.path());
        let file = fs::File::options().write(true).open(&path).unwrap();
        // Damage the payload of the second batch.
        file.write_all_at(b"x", FIRST_BATCH + PAGE as u64 + 90)
            .unwrap();
        let third_batch = FIRST_BATCH + 2 * PAGE as u64;
        assert_eq!(
            list_items(dir.path()),
            (vec![1, 3, 4, 5], vec![Some(third_batch)])
        );
        // The entries are found even if the segment header is damaged too.
        file.write_all_at(&[0; 64], 0).unwrap();
        let (indexes, damage) = list_items(dir.path());
        assert_eq!(indexes, [1, 3, 4, 5]);
        assert_eq!(damage, [Some(FIRST_BATCH), Some(third_batch)]);
    }
}
