//! Opens a log: reads every segment and fails if the log is corrupt or incomplete. Only then it
//! removes a torn tail.
//!
//! A power cut can damage only the last batch, because every earlier one was synced. So a wrong checksum
//! means corruption in two cases: the damaged bytes are not in the last segment, or a later batch of the
//! same generation says that these bytes were durable.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use crate::batch::{self, BATCH_HEADER, PAGE};
use crate::mark::{self, Mark, Position};
use crate::replay::{Replay, ValidPart};
use crate::segment::{FIRST_BATCH, FileName, Segment, SegmentHeader};
use crate::segments::TrackedSegment;
use crate::spare::{SPARES_MAX, Spare};
use crate::window::Window;
use crate::{BATCH_BYTES_MAX, EntryId, Error, Options, Recovery, TornTail};

/// A log that was read and found complete. No file has been changed yet; [`crate::Wal::open_checked`]
/// does that.
pub struct CheckedLog {
    pub(crate) options: Options,
    replay: Replay,
    segments: VecDeque<TrackedSegment>,
    /// `None` if the log has no segment.
    tail: Option<Tail>,
    spare_numbers: Vec<u64>,
    /// The mark, unless a new one must be written.
    pub(crate) mark: Option<Mark>,
}

/// The end of the last segment.
struct Tail {
    valid: ValidPart,
    /// Offset where the batches after the valid ones end.
    torn_end: u64,
}

/// The content of a log directory.
pub(crate) struct RecoveredLog {
    pub replay: Replay,
    pub segments: VecDeque<TrackedSegment>,
    /// Offset of the next batch in the last segment.
    pub end: u64,
    /// `ValidPart::recorded_durable_offset` of the last segment.
    pub recorded_durable_offset: u64,
    pub spares: Vec<Spare>,
    /// The highest number in the name of a spare file.
    pub spare_number: u64,
    pub recovery: Recovery,
}

impl CheckedLog {
    /// Reads the log in `options.dir`, which may be missing. Passes the id, the kind and the payload
    /// of each entry to `visit`, including entries that were truncated or purged later.
    ///
    /// # Errors
    /// If the log is damaged, incomplete or of another format, or if a system call fails.
    pub fn read(
        options: Options,
        mut visit: impl FnMut(EntryId, u8, &[u8]),
    ) -> Result<CheckedLog, Error> {
        let options = options.normalized();
        let (sequences, spare_numbers) = list(&options)?;
        let segments = open_all(&options, &sequences)?;
        // The cache may have pages whose sync has failed. If their blocks were only reserved, ext4 loses every further write to
        // these pages too, although its sync succeeds.
        if let Some(last) = segments.last() {
            last.file.drop_from_cache();
        }
        let mut log = CheckedLog {
            options,
            replay: Replay::default(),
            segments: VecDeque::new(),
            tail: None,
            spare_numbers,
            mark: None,
        };
        for (at, segment) in segments.iter().enumerate() {
            let mut window = Window::new(segment)?;
            let limit = segments.get(at + 1).map(|next| next.header.previous_end);
            let replay = &mut log.replay;
            let mut valid = replay.apply_segment(segment, &mut window, limit, &mut visit)?;
            log.segments.push_back(TrackedSegment {
                segment: Arc::clone(segment),
                max_index: replay.take_max_index(),
            });
            match (limit, valid.error.take()) {
                (Some(_), Some(error)) => return Err(error),
                (Some(_), None) => {}
                (None, error) => log.tail = Some(check_tail(segment, &mut window, valid, error)?),
            }
        }
        log.replay.finish(&segments)?;
        if let Some(mark) = &log.options.mark {
            let headers: Vec<_> = segments.iter().map(|segment| segment.header).collect();
            log.mark = mark::check(mark, &log.options.dir, &headers, log.end())?;
        }
        Ok(log)
    }

    /// Whether the directory has a segment.
    pub fn exists(&self) -> bool {
        self.tail.is_some()
    }

    /// Whether a vote was saved.
    pub fn has_vote(&self) -> bool {
        self.replay.meta.vote.is_some()
    }

    /// See [`crate::State::purged`].
    pub fn purged(&self) -> Option<EntryId> {
        self.replay.visible.purged()
    }

    /// See [`crate::State::last`].
    pub fn last(&self) -> Option<EntryId> {
        self.replay.visible.last()
    }

    /// See [`Position::max_index`]. A segment is released only when its entries are purged.
    pub(crate) fn max_index(&self) -> u64 {
        let in_segments = self.segments.iter().filter_map(|tracked| tracked.max_index);
        let purged = self.purged().map(|purged| purged.index);
        in_segments.chain(purged).max().unwrap_or(0)
    }

    fn end(&self) -> Option<Position> {
        let header = self.segments.back()?.segment.header;
        Some(Position {
            sequence: header.sequence,
            generation: header.generation,
            offset: self.tail.as_ref()?.valid.end,
            max_index: self.max_index(),
        })
    }

    /// Creates the directory if it is missing, and removes a torn tail.
    pub(crate) fn repair(self) -> Result<RecoveredLog, Error> {
        let options = &self.options;
        prepare_dir(options)?;
        let (mut end, mut recorded_durable_offset, mut torn_tail) = (FIRST_BATCH, 0, None);
        if let (Some(last), Some(tail)) = (self.segments.back(), &self.tail) {
            (end, recorded_durable_offset) = (tail.valid.end, tail.valid.recorded_durable_offset);
            torn_tail = repair_tail(options, &last.segment, tail)?;
        } else {
            mark::remove_id(&options.dir)?;
        }
        Ok(RecoveredLog {
            spares: open_spares(options, &self.spare_numbers)?,
            spare_number: self.spare_numbers.iter().copied().max().unwrap_or(0),
            recovery: Recovery {
                segments: self.segments.len(),
                entries: self.replay.index.len() as u64,
                torn_tail,
            },
            replay: self.replay,
            segments: self.segments,
            end,
            recorded_durable_offset,
        })
    }
}

fn prepare_dir(options: &Options) -> Result<(), Error> {
    let (dir, storage) = (&options.dir, &options.storage);
    storage
        .create_dir(dir)
        .map_err(|e| Error::io("create directory", dir, e))?;
    if options.sync {
        // An earlier process may have ended after it changed a file name and before it synced the directory.
        storage
            .sync_dir(dir)
            .map_err(|e| Error::io("sync directory", dir, e))?;
        let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
        let parent = parent.unwrap_or(Path::new("."));
        storage
            .sync_dir(parent)
            .map_err(|e| Error::io("sync directory", parent, e))?;
    }
    Ok(())
}

/// The numbers of the segments and of the spare files, ascending.
pub(crate) fn list(options: &Options) -> Result<(Vec<u64>, Vec<u64>), Error> {
    let names = match options.storage.list(&options.dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        names => names.map_err(|e| Error::io("list", &options.dir, e))?,
    };
    let (mut sequences, mut spares) = (Vec::new(), Vec::new());
    for name in names {
        match FileName::parse(&name) {
            Some(FileName::Segment(sequence)) => sequences.push(sequence),
            Some(FileName::Spare(number)) => spares.push(number),
            None => {}
        }
    }
    sequences.sort_unstable();
    spares.sort_unstable();
    Ok((sequences, spares))
}

/// Opens the segments and checks that each one follows the previous one.
fn open_all(options: &Options, sequences: &[u64]) -> Result<Vec<Arc<Segment>>, Error> {
    let mut segments: Vec<Arc<Segment>> = Vec::new();
    for &sequence in sequences {
        let path = FileName::Segment(sequence).path(&options.dir);
        let file = options
            .storage
            .open(&path)
            .map_err(|e| Error::io("open", &path, e))?;
        let len = file
            .len()
            .map_err(|e| Error::io("get the length of", &path, e))?;
        let mut page = vec![0; usize::try_from(len).unwrap_or(PAGE).min(PAGE)];
        file.read_at(&mut page, 0)
            .map_err(|e| Error::io("read", &path, e))?;
        let header = SegmentHeader::decode(&page, &path)?;
        let malformed = |what| Error::Malformed {
            file: path.clone(),
            offset: 0,
            what,
        };
        if header.sequence != sequence {
            return Err(malformed("the header belongs to another segment"));
        }
        if let Some(previous) = segments.last() {
            if previous.header.sequence + 1 != sequence {
                let file = FileName::Segment(previous.header.sequence + 1).path(&options.dir);
                return Err(Error::MissingSegment { file });
            }
            if previous.header.generation != header.previous_generation {
                return Err(malformed("this segment does not follow the previous one"));
            }
        }
        segments.push(Arc::new(Segment { path, file, header }));
    }
    Ok(segments)
}

/// Checks that no durable batch is lost at the end of the last segment. `error` says why the batch
/// after the valid part is invalid.
fn check_tail(
    segment: &Segment,
    window: &mut Window<'_>,
    valid: ValidPart,
    error: Option<Error>,
) -> Result<Tail, Error> {
    let mut torn_end = valid.end + valid.torn_bytes;
    if let Some(error) = error {
        let later = later_batches(segment, window, valid.end)?;
        if later.proves_corruption {
            return Err(error);
        }
        torn_end = torn_end.max(later.end);
    }
    Ok(Tail { valid, torn_end })
}

/// Zeroes a torn batch, and syncs the segment before anything is appended.
fn repair_tail(
    options: &Options,
    segment: &Segment,
    tail: &Tail,
) -> Result<Option<TornTail>, Error> {
    let io = |op| move |e| Error::io(op, &segment.path, e);
    let valid = &tail.valid;
    let zero_to = (valid.end + BATCH_BYTES_MAX as u64)
        .max(tail.torn_end)
        .min(segment.header.capacity);
    let window = &mut Window::new(segment)?;
    let dirty_bytes = zero(segment, window, valid.end, zero_to).map_err(io("write"))?;
    let len = segment.file.len().map_err(io("get the length of"))?;
    if len < segment.header.capacity {
        segment
            .file
            .allocate(segment.header.capacity)
            .map_err(io("allocate"))?;
    }
    if options.sync {
        // After a failed sync, Linux keeps the pages in its cache, but never writes them unless they are written again.
        for at in (valid.unproved_from..valid.end).step_by(PAGE) {
            segment
                .file
                .write_at(window.get(at, PAGE)?, at)
                .map_err(io("write"))?;
        }
        segment.file.sync().map_err(io("sync"))?;
    }
    // In a recycled file, bytes without a header of this generation are old and not part of a torn batch.
    let bytes = if segment.header.recycled {
        valid.torn_bytes
    } else {
        valid.torn_bytes.max(dirty_bytes)
    };
    let tail = TornTail {
        file: segment.path.clone(),
        offset: valid.end,
        bytes,
    };
    Ok((bytes > 0).then_some(tail))
}

/// The batches that `later_batches` found after the valid part of a segment.
struct LaterBatches {
    /// Whether one of these batches says that bytes after the valid part were durable.
    proves_corruption: bool,
    /// Offset where the last of them ends.
    end: u64,
}

/// Searches for batch headers of the segment's generation after an invalid batch at `offset`. The records of
/// these batches are not checked. A valid header proves that this log wrote the header, and that the bytes
/// below its durable offset were durable at that time.
fn later_batches(
    segment: &Segment,
    window: &mut Window<'_>,
    offset: u64,
) -> Result<LaterBatches, Error> {
    let generation = segment.header.generation;
    let mut later = LaterBatches {
        proves_corruption: false,
        end: offset,
    };
    let mut at = offset;
    while at < window.end {
        let bytes = window.get(at, BATCH_HEADER)?;
        if batch::may_be_header(bytes, generation)
            && let Ok(header) = batch::header(bytes, generation, at)
        {
            later.proves_corruption |= header.durable_offset > offset;
            later.end = at + batch::padded(header.body_len) as u64;
        }
        at += PAGE as u64;
    }
    Ok(later)
}

/// Fills `from..to` with zeros, and skips parts that are already zero. Returns the number of bytes from the
/// start of the range up to and including the last byte that was not zero.
fn zero(segment: &Segment, window: &mut Window<'_>, from: u64, to: u64) -> std::io::Result<u64> {
    static ZEROS: [u8; 16 * PAGE] = [0; 16 * PAGE];
    let (mut at, mut dirty_bytes) = (from, 0);
    while at < to {
        let len = usize::try_from(to - at)
            .unwrap_or(ZEROS.len())
            .min(ZEROS.len());
        let bytes = window.get(at, len).map_err(std::io::Error::other)?;
        let last_nonzero = bytes.iter().rposition(|byte| *byte != 0);
        if let (Some(last), Some(zeros)) = (last_nonzero, ZEROS.get(..bytes.len())) {
            dirty_bytes = at - from + last as u64 + 1;
            segment.file.write_at(zeros, at)?;
        }
        at += len as u64;
    }
    Ok(dirty_bytes)
}

/// Opens the spare files. Removes those that do not have the size of a segment, such as incomplete ones, and keeps
/// at most `SPARES_MAX`.
fn open_spares(options: &Options, numbers: &[u64]) -> Result<Vec<Spare>, Error> {
    let mut spares = Vec::new();
    for &number in numbers {
        let path = FileName::Spare(number).path(&options.dir);
        let file = options
            .storage
            .open(&path)
            .map_err(|e| Error::io("open", &path, e))?;
        let len = file
            .len()
            .map_err(|e| Error::io("get the length of", &path, e))?;
        if len == options.segment_bytes && spares.len() < SPARES_MAX {
            // It may have been a segment, so its content is unknown.
            spares.push(Spare {
                path,
                file,
                recycled: true,
            });
        } else {
            drop(file);
            options
                .storage
                .remove(&path)
                .map_err(|e| Error::io("remove", &path, e))?;
        }
    }
    Ok(spares)
}
