//! The segments of the log: where the next batch goes, when a new segment starts, and when an old one is
//! no longer needed.

use std::collections::VecDeque;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;
use std::time::Instant;

use crate::batch::PAGE;
use crate::mark::{self, Mark, Position};
use crate::mark_writer::MarkWriter;
use crate::segment::{FIRST_BATCH, FileName, Segment, SegmentHeader};
use crate::spare::{Spare, Spares};
use crate::{Error, Options};

/// Size in bytes of the very first segment. It is not zeroed, which makes its syncs slower (see `spare.rs`). So the
/// log moves on to a zeroed file as soon as one is ready.
const FIRST_SEGMENT_BYTES: u64 = 1 << 20;
/// While the log saves space.
const SMALL_SEGMENT_BYTES: u64 = 4 << 20;
/// If no larger one fits on the volume.
const SMALLEST_SEGMENT_BYTES: u64 = 256 << 10;
const CREATE: &str = "create";
const ALLOCATE: &str = "allocate";

/// All segments in order. New batches go to the last one, the active segment.
pub(crate) struct Segments {
    options: Options,
    pub spares: Arc<Spares>,
    sealed: VecDeque<TrackedSegment>,
    active: TrackedSegment,
    /// Offset of the next batch.
    end: u64,
    /// Everything in the active segment below this offset is durable.
    durable_offset: u64,
    /// The durable offset in the header of the newest batch. It can be lower than `durable_offset`.
    recorded_durable_offset: u64,
    /// See [`Position::max_index`].
    max_index: u64,
    mark_writer: Option<MarkWriter>,
}

/// A segment and the highest entry index in it, including truncated entries.
pub(crate) struct TrackedSegment {
    pub segment: Arc<Segment>,
    pub max_index: Option<u64>,
}

impl Segments {
    /// Continues with the segments that recovery found, or creates the first one.
    pub fn open(
        options: Options,
        spares: Arc<Spares>,
        mut found: VecDeque<TrackedSegment>,
        end: u64,
        recorded_durable_offset: u64,
    ) -> Result<Self, Error> {
        let durable_offset = if options.sync { end } else { 0 };
        if let Some(active) = found.pop_back() {
            return Ok(Self {
                options,
                spares,
                sealed: found,
                active,
                end,
                durable_offset,
                recorded_durable_offset,
                max_index: 0,
                mark_writer: None,
            });
        }
        let capacity = options.segment_bytes.min(FIRST_SEGMENT_BYTES);
        let spare = create_file(&options, &spares, capacity)?;
        let first = SegmentHeader {
            sequence: 1,
            generation: new_generation(),
            capacity,
            recycled: false,
            previous_generation: 0,
            previous_end: 0,
        };
        let active = TrackedSegment {
            segment: create_segment(&options, spare, first)?,
            max_index: None,
        };
        let (sealed, end) = (VecDeque::new(), FIRST_BATCH);
        Ok(Self {
            options,
            spares,
            sealed,
            active,
            end,
            durable_offset: durable_offset.min(FIRST_BATCH),
            recorded_durable_offset: 0,
            max_index: 0,
            mark_writer: None,
        })
    }

    /// Keeps the mark up to date from now on, if the options name one. `found` is the mark on disk;
    /// without it a new one is written.
    pub fn start_marking(&mut self, found: Option<Mark>, max_index: u64) -> Result<(), Error> {
        self.max_index = max_index;
        let (dir, Some(options)) = (&self.options.dir, &self.options.mark) else {
            return Ok(());
        };
        let mark = match found {
            Some(mark) => mark,
            None => Mark {
                owner: options.owner,
                log_id: mark::id_or(dir, new_generation())?,
                position: self.position(),
            },
        };
        mark::link(&options.path, dir, &mark, found.is_none())?;
        let writer = MarkWriter::start(options.path.clone(), mark, self.options.sync)?;
        self.mark_writer = Some(writer);
        self.advance_mark();
        Ok(())
    }

    fn position(&self) -> Position {
        let header = &self.active.segment.header;
        Position {
            sequence: header.sequence,
            generation: header.generation,
            offset: self.end,
            max_index: self.max_index,
        }
    }

    /// Call this only while everything that was written is durable.
    fn advance_mark(&self) {
        if let Some(writer) = &self.mark_writer {
            writer.advance(self.position());
        }
    }

    pub fn active(&self) -> &Arc<Segment> {
        &self.active.segment
    }

    /// Offset of the next batch.
    pub fn end(&self) -> u64 {
        self.end
    }

    pub fn durable_offset(&self) -> u64 {
        self.durable_offset
    }

    /// Whether the active segment has no batch yet.
    pub fn at_start(&self) -> bool {
        self.end == FIRST_BATCH
    }

    /// Bytes left in the active segment.
    pub fn free_bytes(&self) -> usize {
        let capacity = self.active.segment.header.capacity;
        usize::try_from(capacity.saturating_sub(self.end)).unwrap_or(usize::MAX)
    }

    /// Whether closing the log must add a batch without entries, to record that the last batch is durable.
    pub fn needs_closing_batch(&self) -> bool {
        self.recorded_durable_offset < self.end && !self.at_start()
    }

    /// Starts a new segment if the next batch does not fit, or if a spare file can replace the small first segment.
    /// `bytes` is the size of the next batch. `bytes_at_start` is its size if it becomes the first batch of a segment:
    /// then it also contains the vote, the purge point and the committed hint (the last index known to be committed).
    pub fn make_room(&mut self, bytes: usize, bytes_at_start: usize) -> Result<(), Error> {
        let bytes = if self.at_start() {
            bytes_at_start
        } else {
            bytes
        };
        let capacity = self.active.segment.header.capacity;
        let has_wrong_size = match self.spares.saves_space() {
            // A large segment must end, so that a purge can free it.
            true => capacity > self.wanted_capacity(),
            false => capacity < self.options.segment_bytes && self.spares.has_spare(),
        };
        let fits = bytes <= self.free_bytes();
        // The size limit of the log sees only the segments that have entries.
        let has_entries = self.active.max_index.is_some();
        if fits && !(has_entries && has_wrong_size) {
            return Ok(());
        }
        let needed = (FIRST_BATCH + bytes_at_start as u64).next_multiple_of(PAGE as u64);
        let wanted = self.wanted_capacity();
        let smallest = needed.max(SMALLEST_SEGMENT_BYTES);
        match self.roll(needed.max(wanted)) {
            // The log is unchanged.
            Err(Error::NoSpace {
                op: CREATE | ALLOCATE,
                ..
            }) if fits || smallest < wanted => match fits {
                true => Ok(()),
                false => self.roll(smallest),
            },
            result => result,
        }
    }

    fn wanted_capacity(&self) -> u64 {
        match self.spares.saves_space() {
            true => self.options.segment_bytes.min(SMALL_SEGMENT_BYTES),
            false => self.options.segment_bytes,
        }
    }

    /// Syncs the active segment, then starts a new one. The new header records where
    /// the previous segment ends.
    fn roll(&mut self, capacity: u64) -> Result<(), Error> {
        if self.durable_offset < self.end {
            self.sync()?;
        }
        let spare = if capacity == self.options.segment_bytes {
            self.spares.take()
        } else {
            None
        };
        let spare = match spare {
            Some(spare) => spare,
            None => create_file(&self.options, &self.spares, capacity)?,
        };
        let previous = self.active.segment.header;
        let header = SegmentHeader {
            sequence: previous.sequence + 1,
            generation: new_generation(),
            capacity,
            recycled: spare.recycled,
            previous_generation: previous.generation,
            previous_end: self.end,
        };
        let next = TrackedSegment {
            segment: create_segment(&self.options, spare, header)?,
            max_index: None,
        };
        self.sealed
            .push_back(std::mem::replace(&mut self.active, next));
        (self.end, self.recorded_durable_offset) = (FIRST_BATCH, 0);
        self.durable_offset = if self.options.sync { FIRST_BATCH } else { 0 };
        self.advance_mark();
        self.options.observer.rolled();
        Ok(())
    }

    /// Writes a complete batch at [`Segments::end`].
    pub fn write(&mut self, batch: &[u8]) -> Result<(), Error> {
        let Segment { file, path, .. } = &*self.active.segment;
        file.write_at(batch, self.end)
            .map_err(|e| Error::io("write", path, e))?;
        self.end += batch.len() as u64;
        self.spares.set_free_bytes(self.free_bytes());
        self.recorded_durable_offset = self.durable_offset;
        Ok(())
    }

    /// Makes the written batches durable. Never retry after a failure: the kernel may have dropped the pages,
    /// and a second sync would succeed although the data is lost.
    pub fn sync(&mut self) -> Result<(), Error> {
        if self.options.sync {
            let Segment { file, path, .. } = &*self.active.segment;
            let start = Instant::now();
            file.sync().map_err(|e| Error::io("sync", path, e))?;
            self.options.observer.synced(start.elapsed());
            self.durable_offset = self.end;
        }
        self.advance_mark();
        Ok(())
    }

    /// Updates the highest entry index in the active segment.
    pub fn update_max_index(&mut self, index: u64) {
        self.active.max_index = self.active.max_index.max(Some(index));
        self.max_index = self.max_index.max(index);
    }

    /// Releases the oldest segments that have no entry after `purged`. Before the call, the purge must be durable,
    /// and the active segment must have a durable copy of the vote, the purge point and the committed hint.
    pub fn reclaim(&mut self, purged: u64) -> Result<(), Error> {
        while self
            .sealed
            .front()
            .is_some_and(|oldest| oldest.max_index <= Some(purged))
        {
            let Some(oldest) = self.sealed.pop_front() else {
                break;
            };
            let Segment { path, file, header } = &*oldest.segment;
            self.spares.recycle(path, file, header.capacity)?;
        }
        Ok(())
    }
}

/// Creates a file and reserves its blocks. It does not zero them: that would delay the log too long.
fn create_file(options: &Options, spares: &Spares, capacity: u64) -> Result<Spare, Error> {
    let path = spares.new_path();
    let file = options
        .storage
        .create(&path)
        .map_err(|e| Error::io(CREATE, &path, e))?;
    if let Err(error) = file.allocate(capacity) {
        // A part of the file may have got its blocks.
        let removed = options.storage.remove(&path);
        return Err(Error::io(ALLOCATE, &path, removed.err().unwrap_or(error)));
    }
    Ok(Spare {
        path,
        file,
        recycled: false,
    })
}

/// Turns a spare file into a segment: writes the header, then renames the file. The header is durable
/// before the rename, so every segment has a valid header.
fn create_segment(
    options: &Options,
    spare: Spare,
    header: SegmentHeader,
) -> Result<Arc<Segment>, Error> {
    let Spare {
        path: from, file, ..
    } = spare;
    file.write_at(&header.encode(), 0)
        .map_err(|e| Error::io("write", &from, e))?;
    if options.sync {
        file.sync().map_err(|e| Error::io("sync", &from, e))?;
    }
    let path = FileName::Segment(header.sequence).path(&options.dir);
    options
        .storage
        .rename(&from, &path)
        .map_err(|e| Error::io("rename", &from, e))?;
    if options.sync {
        let synced = options.storage.sync_dir(&options.dir);
        synced.map_err(|e| Error::io("sync directory", &options.dir, e))?;
    }
    Ok(Arc::new(Segment { path, file, header }))
}

/// A random generation number. The randomness comes from `RandomState`, which seeds the standard library's hash maps.
fn new_generation() -> u64 {
    loop {
        let number = RandomState::new().build_hasher().finish();
        if number != 0 {
            return number;
        }
    }
}
