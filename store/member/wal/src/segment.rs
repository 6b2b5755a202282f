//! A segment file: its name and its header page.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::batch::PAGE;
use crate::bytes_at::{u32_at, u64_at};
use crate::storage::File;
use crate::{Error, SEGMENT_BYTES_MAX};

/// Offset of the first batch. The header fills the page before it.
pub(crate) const FIRST_BATCH: u64 = PAGE as u64;

/// The only format version.
pub(crate) const VERSION: u8 = 1;

const MAGIC: [u8; 8] = *b"MSTNDWAL";
const RECYCLED: u8 = 1;
const HEADER_BYTES: usize = 60;
const CHECKSUM_AT: usize = 56;
/// No log has this many segments.
const SEQUENCE_MAX: u64 = 1 << 62;

/// The fields of a segment's header page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    /// Number of the segment in the log, also in the file name.
    pub sequence: u64,
    /// A new random number each time the file becomes a segment. The checksum of each batch depends on it,
    /// so old bytes in a recycled file are never valid. Clients do not know the number, so they cannot store
    /// a value that looks like a batch.
    pub generation: u64,
    /// Size of the file in bytes.
    pub capacity: u64,
    /// Whether the file may hold old bytes of an earlier segment.
    pub recycled: bool,
    /// Generation of the previous segment, 0 for the first one.
    pub previous_generation: u64,
    /// Offset where the batches of the previous segment end. All of them are durable.
    pub previous_end: u64,
}

impl SegmentHeader {
    pub fn encode(&self) -> [u8; PAGE] {
        let mut page = [0; PAGE];
        page[..8].copy_from_slice(&MAGIC);
        page[8] = VERSION;
        page[9] = if self.recycled { RECYCLED } else { 0 };
        page[16..24].copy_from_slice(&self.sequence.to_le_bytes());
        page[24..32].copy_from_slice(&self.generation.to_le_bytes());
        page[32..40].copy_from_slice(&self.capacity.to_le_bytes());
        page[40..48].copy_from_slice(&self.previous_generation.to_le_bytes());
        page[48..56].copy_from_slice(&self.previous_end.to_le_bytes());
        let sum = crc32c::crc32c(&page[..CHECKSUM_AT]);
        page[CHECKSUM_AT..HEADER_BYTES].copy_from_slice(&sum.to_le_bytes());
        page
    }

    /// Reads the header of `file`. The header was durable before the file got its `.wal` name, so an
    /// invalid header is corruption and not a torn write.
    pub fn decode(page: &[u8], file: &Path) -> Result<Self, Error> {
        let malformed = |what| Error::Malformed {
            file: file.to_path_buf(),
            offset: 0,
            what,
        };
        if page.get(..8) != Some(&MAGIC[..]) {
            return Err(malformed("this is not a segment of the raft log"));
        }
        let found = page.get(8).copied().unwrap_or(0);
        if found > VERSION {
            let file = file.to_path_buf();
            return Err(Error::Version {
                file,
                found,
                supported: VERSION,
            });
        }
        let field = |at| u64_at(page, at).ok_or_else(|| malformed("the header is cut short"));
        let expected = u32_at(page, CHECKSUM_AT).unwrap_or(0);
        let actual = crc32c::crc32c(page.get(..CHECKSUM_AT).unwrap_or_default());
        if expected != actual {
            let file = file.to_path_buf();
            return Err(Error::Checksum {
                file,
                offset: 0,
                expected,
                actual,
            });
        }
        let header = Self {
            sequence: field(16)?,
            generation: field(24)?,
            capacity: field(32)?,
            recycled: page.get(9) == Some(&RECYCLED),
            previous_generation: field(40)?,
            previous_end: field(48)?,
        };
        // The log allocates a file of this size, and counts on from this sequence number.
        let is_size = (FIRST_BATCH..=SEGMENT_BYTES_MAX).contains(&header.capacity)
            && header.capacity.is_multiple_of(PAGE as u64);
        if !is_size || header.sequence > SEQUENCE_MAX {
            return Err(malformed(
                "the header has an impossible size or sequence number",
            ));
        }
        Ok(header)
    }
}

/// An open segment, shared by the writer and the readers.
pub(crate) struct Segment {
    pub path: PathBuf,
    pub file: Arc<dyn File>,
    pub header: SegmentHeader,
}

/// Deletes the files of the log in `dir`, which must be closed. Other files stay.
///
/// # Errors
/// If a system call fails. A missing directory is no error.
pub fn remove_files(dir: &Path) -> std::io::Result<()> {
    if !dir.try_exists()? {
        return Ok(());
    }
    for entry in dir.read_dir()? {
        let name = entry?.file_name();
        if name == crate::ID_FILE || name.to_str().and_then(FileName::parse).is_some() {
            std::fs::remove_file(dir.join(name))?;
        }
    }
    Ok(())
}

/// The name of a file in the log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileName {
    /// A segment, with its sequence number.
    Segment(u64),
    /// A file for a later segment. The number only makes the name unique.
    Spare(u64),
}

impl FileName {
    pub fn path(self, dir: &Path) -> PathBuf {
        dir.join(match self {
            Self::Segment(sequence) => format!("{sequence:016x}.wal"),
            Self::Spare(number) => format!("{number:016x}.spare"),
        })
    }

    /// `None` for files that do not belong to the log; they are ignored.
    pub fn parse(name: &str) -> Option<Self> {
        let (stem, extension) = name.split_once('.')?;
        let number = u64::from_str_radix(stem, 16).ok()?;
        let parsed = match extension {
            "wal" => Self::Segment(number),
            "spare" => Self::Spare(number),
            _ => return None,
        };
        // Accept only the canonical form, so that two names never mean the same segment.
        (parsed.path(Path::new("")).to_str() == Some(name)).then_some(parsed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: SegmentHeader = SegmentHeader {
        sequence: 7,
        generation: 99,
        capacity: 1 << 20,
        recycled: true,
        previous_generation: 98,
        previous_end: 8192,
    };

    #[test]
    fn a_header_can_be_decoded_unless_a_bit_is_flipped() {
        let page = EXAMPLE.encode();
        assert_eq!(
            SegmentHeader::decode(&page, Path::new("x")).unwrap(),
            EXAMPLE
        );
        for bit in 0..HEADER_BYTES * 8 {
            let mut bad = page;
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(
                SegmentHeader::decode(&bad, Path::new("x")).is_err(),
                "bit {bit}"
            );
        }
    }

    #[test]
    fn the_error_names_an_unknown_version() {
        let mut page = EXAMPLE.encode();
        page[8] = 2;
        let error = SegmentHeader::decode(&page, Path::new("x")).unwrap_err();
        let text = "a newer release wrote this log: x has raft log format version 2, this program reads version 1";
        assert_eq!(error.to_string(), text);
    }

    #[test]
    fn only_canonical_names_are_parsed() {
        for name in [FileName::Segment(0x2a), FileName::Spare(3)] {
            assert_eq!(
                FileName::parse(name.path(Path::new("")).to_str().unwrap()),
                Some(name)
            );
        }
        for other in [
            "2a.wal",
            "000000000000002A.wal",
            "lock",
            "+00000000000002a.wal",
            "x.wal",
        ] {
            assert_eq!(FileName::parse(other), None, "{other}");
        }
    }
}
