//! Unpacks the frames of a compressed file on demand.
//!
//! `zeekstd::Decoder` is not used: it does not compare a frame with its size in the seek table, and it never returns if the
//! frames end before the table says so.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;

use parking_lot::Mutex;
use zeekstd::SeekTable;
use zstd_safe::DCtx;

use crate::Error;
use crate::form::FRAME_MAGIC;

/// The largest frame that is read, packed or unpacked. Other tools write 2 MiB by default.
const FRAME_BYTES_MAX: u64 = 8 << 20;
/// So many unpacked frames stay in memory. A scan reads each branch before the leaves, which lie in earlier frames.
const CACHED_FRAMES: usize = 16;

pub(super) struct Frames {
    table: SeekTable,
    cache: Mutex<Box<Cache>>,
}

#[derive(Default)]
struct Cache {
    context: DCtx<'static>,
    packed: Vec<u8>,
    /// The number of a frame chooses its slot.
    slots: [Slot; CACHED_FRAMES],
}

#[derive(Default)]
struct Slot {
    frame: Option<u32>,
    content: Vec<u8>,
}

/// Reads the seek table, and checks that it describes the whole file.
pub(crate) fn read_table(file: &File) -> Result<SeekTable, Error> {
    let mut reader = At { file, offset: 0 };
    let table = SeekTable::from_seekable(&mut reader).map_err(|error| {
        Error::damaged(format!(
            "it is compressed, but has no seek table at its end ({error}). So it is cut off, unless another tool has \
             compressed it; unpack such a file with `zstd -d`"
        ))
    })?;
    let table_bytes = table.clone().into_serializer().encoded_len() as u64;
    // Other tools add a checksum to each entry of the table.
    let checksum_bytes = u64::from(table.num_frames()) * size_of::<u32>() as u64;
    let after_frames = file.metadata()?.len().checked_sub(table.size_comp());
    if after_frames != Some(table_bytes) && after_frames != Some(table_bytes + checksum_bytes) {
        return Err(Error::damaged("its seek table does not match its length"));
    }
    let largest = table
        .max_frame_size_comp()
        .max(table.max_frame_size_decomp());
    if largest > FRAME_BYTES_MAX {
        return Err(Error::damaged(format!(
            "it has a frame of {largest} bytes, and the limit is {FRAME_BYTES_MAX}"
        )));
    }
    Ok(table)
}

/// A reader that leaves the position of the file alone, which its other handles share.
struct At<'a> {
    file: &'a File,
    offset: u64,
}

impl io::Read for At<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.offset)?;
        self.offset += count as u64;
        Ok(count)
    }
}

impl io::Seek for At<'_> {
    fn seek(&mut self, position: io::SeekFrom) -> io::Result<u64> {
        let offset = match position {
            io::SeekFrom::Start(offset) => Some(offset),
            io::SeekFrom::Current(by) => self.offset.checked_add_signed(by),
            io::SeekFrom::End(by) => self.file.metadata()?.len().checked_add_signed(by),
        };
        self.offset = offset.ok_or(ErrorKind::UnexpectedEof)?;
        Ok(self.offset)
    }
}

impl Frames {
    pub(super) fn new(table: SeekTable) -> Frames {
        Frames {
            table,
            cache: Mutex::default(),
        }
    }

    pub(super) fn read_exact_at(
        &self,
        file: &File,
        mut buffer: &mut [u8],
        mut offset: u64,
    ) -> Result<(), Error> {
        let mut cache = self.cache.lock();
        while !buffer.is_empty() {
            if offset >= self.table.size_decomp() {
                return Err(Error::damaged("it ends too early"));
            }
            let frame = self.table.frame_index_decomp(offset);
            let skipped = offset - self.table.frame_start_decomp(frame)?;
            let content = cache.unpack(file, &self.table, frame)?;
            let rest = content.get(skipped as usize..).unwrap_or_default();
            offset += io::Write::write(&mut buffer, rest)? as u64;
        }
        Ok(())
    }
}

impl Cache {
    /// The result has exactly the size that the table declares.
    fn unpack(&mut self, file: &File, table: &SeekTable, frame: u32) -> Result<&[u8], Error> {
        let slot = &mut self.slots[frame as usize % CACHED_FRAMES];
        if slot.frame == Some(frame) {
            return Ok(&slot.content);
        }
        slot.frame = None;
        self.packed
            .resize(table.frame_size_comp(frame)? as usize, 0);
        file.read_exact_at(&mut self.packed, table.frame_start_comp(frame)?)?;
        let declared = table.frame_size_decomp(frame)? as usize;
        slot.content.resize(declared, 0);
        let damaged = |reason: &str| {
            Error::damaged(format!(
                "frame {frame} does not unpack to the {declared} bytes that it declares: {reason}"
            ))
        };
        // The library would also try the formats from before Zstandard 1.0.
        if !self.packed.starts_with(&FRAME_MAGIC) {
            return Err(damaged("it is no frame"));
        }
        match self.context.decompress(&mut slot.content[..], &self.packed) {
            Ok(bytes) if bytes == declared => slot.frame = Some(frame),
            Ok(_) => return Err(damaged("it is shorter")),
            Err(code) => return Err(damaged(zstd_safe::get_error_name(code))),
        }
        Ok(&slot.content)
    }
}
