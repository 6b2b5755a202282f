//! Opens a log: reads every segment, removes a torn tail, and fails if the log is corrupt.
//!
//! A power cut can damage only the last batch, because every earlier one was synced. So a wrong checksum
//! means corruption in two cases: the damaged bytes are not in the last segment, or a later batch of the
//! same generation says that these bytes were durable.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use crate::batch::{self, BATCH_HEADER, PAGE};
use crate::replay::{Replay, ValidPart};
use crate::segment::{FIRST_BATCH, FileName, Segment, SegmentHeader};
use crate::segments::TrackedSegment;
use crate::spare::{SPARES_MAX, Spare};
use crate::window::Window;
use crate::{BATCH_BYTES_MAX, Error, Options, Recovery, TornTail};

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

/// Reads the log in `options.dir`, which is created if missing.
pub(crate) fn recover(options: &Options) -> Result<RecoveredLog, Error> {
    let (sequences, spare_numbers) = list(options)?;
    let segments = open_all(options, &sequences)?;
    let mut replay = Replay::default();
    let mut tracked = VecDeque::new();
    let mut torn_tail = None;
    let (mut end, mut recorded_durable_offset) = (FIRST_BATCH, 0);
    for (at, segment) in segments.iter().enumerate() {
        let mut window = Window::new(segment)?;
        let limit = segments.get(at + 1).map(|next| next.header.previous_end);
        let mut valid = replay.apply_segment(segment, &mut window, limit)?;
        tracked.push_back(TrackedSegment {
            segment: Arc::clone(segment),
            max_index: replay.take_max_index(),
        });
        match (limit, valid.error.take()) {
            (Some(_), Some(error)) => return Err(error),
            (Some(_), None) => {}
            (None, error) => {
                (end, recorded_durable_offset) = (valid.end, valid.recorded_durable_offset);
                torn_tail = repair_tail(options, segment, &mut window, &valid, error)?;
            }
        }
    }
    replay.finish(&segments)?;
    let spares = open_spares(options, &spare_numbers)?;
    let recovery = Recovery {
        segments: segments.len(),
        entries: replay.index.len() as u64,
        torn_tail,
    };
    let spare_number = spare_numbers.iter().copied().max().unwrap_or(0);
    Ok(RecoveredLog {
        replay,
        segments: tracked,
        end,
        recorded_durable_offset,
        spares,
        spare_number,
        recovery,
    })
}

/// The numbers of the segments and of the spare files, ascending.
fn list(options: &Options) -> Result<(Vec<u64>, Vec<u64>), Error> {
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
    let names = storage.list(dir).map_err(|e| Error::io("list", dir, e))?;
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

/// Repairs the end of the last segment: checks that no durable batch is lost, zeroes a torn batch, and
/// syncs the segment before anything is appended.
fn repair_tail(
    options: &Options,
    segment: &Segment,
    window: &mut Window<'_>,
    valid: &ValidPart,
    error: Option<Error>,
) -> Result<Option<TornTail>, Error> {
    let io = |op| move |e| Error::io(op, &segment.path, e);
    let mut zero_to = valid.end + BATCH_BYTES_MAX as u64;
    if let Some(error) = error {
        let later = later_batches(segment, window, valid.end)?;
        if later.proves_corruption {
            return Err(error);
        }
        zero_to = zero_to.max(later.end);
    }
    zero_to = zero_to
        .max(valid.end + valid.torn_bytes)
        .min(segment.header.capacity);
    let dirty_bytes = zero(segment, window, valid.end, zero_to).map_err(io("write"))?;
    let len = segment.file.len().map_err(io("get the length of"))?;
    if len < segment.header.capacity {
        segment
            .file
            .allocate(segment.header.capacity)
            .map_err(io("allocate"))?;
    }
    if options.sync {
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
