//! The mark: a small file outside of the log's directory that says which log belongs to a member,
//! and how far that log was durable. Without it, a missing log would look like a new one, and an
//! older copy would look complete.
//!
//! The mark is written after the log, so it may be behind the log but is never ahead of it. A
//! release that does not know the mark leaves it behind, which is therefore harmless.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::Error;
use crate::segment::{FileName, SegmentHeader};

/// File in the log's directory with the random id that the mark also has.
pub const ID_FILE: &str = "log-id";
const FORMAT: &str = "mainstay-log-mark ";
const VERSION: u8 = 1;

/// Where the mark of a log is, and whose log it is.
#[derive(Clone, Debug)]
pub struct MarkOptions {
    /// The file. Its directory must exist, and must not be the log's directory.
    pub path: PathBuf,
    /// The id of the member.
    pub owner: u64,
    /// Opens a log that is missing or ends before the mark. The log of another owner is still
    /// refused.
    pub accept_loss: bool,
}

/// How far a log is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// Sequence number and generation of the newest segment.
    pub sequence: u64,
    pub generation: u64,
    /// Offset where its batches end.
    pub offset: u64,
    /// The highest index that an entry has ever had, even if it was truncated or purged since.
    pub max_index: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    pub owner: u64,
    pub log_id: u64,
    pub position: Position,
}

impl Mark {
    /// The text always has the same length and fits into one sector, so it can be overwritten in place.
    pub fn encode(&self) -> String {
        let Position {
            sequence,
            generation,
            offset,
            max_index,
        } = self.position;
        let fields = [
            self.owner,
            self.log_id,
            sequence,
            generation,
            offset,
            max_index,
        ];
        let fields = fields.map(|field| format!("{field:016x}")).join(" ");
        let text = format!("{FORMAT}{VERSION}\n{fields}\n");
        format!("{text}{:08x}\n", crc32c::crc32c(text.as_bytes()))
    }

    fn decode(text: &str) -> Option<Mark> {
        let mut fields = text.lines().nth(1)?.split(' ');
        let mut field = || u64::from_str_radix(fields.next()?, 16).ok();
        let mark = Mark {
            owner: field()?,
            log_id: field()?,
            position: Position {
                sequence: field()?,
                generation: field()?,
                offset: field()?,
                max_index: field()?,
            },
        };
        // This also compares the version and the checksum.
        (mark.encode() == text).then_some(mark)
    }

    /// `None` if the file is missing, empty or damaged.
    fn read(path: &Path) -> Result<Option<Mark>, Error> {
        let text = read_text(path)?;
        let version = text
            .lines()
            .next()
            .and_then(|line| line.strip_prefix(FORMAT));
        match version.and_then(|version| version.parse().ok()) {
            Some(found) if found > VERSION => Err(Error::Version {
                file: path.to_owned(),
                found,
                supported: VERSION,
            }),
            _ => Ok(Mark::decode(&text)),
        }
    }
}

/// Compares the log in `dir` with its mark, and changes nothing. `segments` are the headers of the
/// log's segments; `end` is `None` if there are none. Returns the mark if it stays in use.
pub(crate) fn check(
    options: &MarkOptions,
    dir: &Path,
    segments: &[SegmentHeader],
    end: Option<Position>,
) -> Result<Option<Mark>, Error> {
    let loss = match end {
        None if Mark::read(&options.path)?.is_none() => return Ok(None),
        None => Error::Missing {
            dir: dir.to_owned(),
        },
        Some(end) => {
            let mark = own_mark(options, dir, segments)?;
            match mark.and_then(|mark| missing_part(dir, mark.position, end)) {
                Some(loss) => loss,
                None => return Ok(mark),
            }
        }
    };
    if options.accept_loss {
        tracing::warn!(%loss, "accepting that acknowledged writes may be lost");
        return Ok(None);
    }
    Err(loss)
}

/// Like [`check`], with the headers of a damaged log that can still be read. Returns 0 without a mark.
pub(crate) fn max_index_if_own(
    options: &MarkOptions,
    dir: &Path,
    segments: &[SegmentHeader],
) -> Result<u64, Error> {
    let mark = own_mark(options, dir, segments)?;
    Ok(mark.map_or(0, |mark| mark.position.max_index))
}

fn own_mark(
    options: &MarkOptions,
    dir: &Path,
    segments: &[SegmentHeader],
) -> Result<Option<Mark>, Error> {
    match (Mark::read(&options.path)?, read_id(dir)?) {
        // A release without marks has written this log, or the first start was interrupted.
        (None, None) => Ok(None),
        (None, Some(_)) => Err(Error::NoMark {
            mark: options.path.clone(),
            id_file: dir.join(ID_FILE),
        }),
        (Some(mark), id) if mark.owner == options.owner && is_same_log(&mark, id, segments) => {
            Ok(Some(mark))
        }
        (Some(_), _) => Err(Error::Foreign {
            dir: dir.to_owned(),
            mark: options.path.clone(),
        }),
    }
}

/// The id and the generation of the mark's segment must not differ, and one of them must be known.
fn is_same_log(mark: &Mark, id: Option<u64>, segments: &[SegmentHeader]) -> bool {
    let generation = segments.iter().find_map(|header| {
        match header.sequence.checked_sub(mark.position.sequence) {
            Some(0) => Some(header.generation),
            Some(1) => Some(header.previous_generation),
            _ => None,
        }
    });
    let same_id = id.map(|id| id == mark.log_id);
    let same_generation = generation.map(|generation| generation == mark.position.generation);
    match (same_id, same_generation) {
        (None, None) => false,
        _ => same_id != Some(false) && same_generation != Some(false),
    }
}

fn missing_part(dir: &Path, marked: Position, end: Position) -> Option<Error> {
    let what = if end.sequence < marked.sequence {
        let file = FileName::Segment(marked.sequence).path(dir);
        format!("its newest segment {} is missing", file.display())
    } else if end.sequence == marked.sequence && end.offset < marked.offset {
        let file = FileName::Segment(end.sequence).path(dir);
        let (file, found, expected) = (file.display(), end.offset, marked.offset);
        format!("{file} ends at offset {found}, but was durable up to offset {expected}")
    } else if end.max_index < marked.max_index {
        // Only the oldest segments had entries, and they are gone.
        format!("the segment with entry {} is missing", marked.max_index)
    } else {
        return None;
    };
    let dir = dir.to_owned();
    Some(Error::Incomplete { dir, what })
}

fn read_id(dir: &Path) -> Result<Option<u64>, Error> {
    let text = read_text(&dir.join(ID_FILE))?;
    Ok(u64::from_str_radix(text.trim_end(), 16).ok())
}

/// Call this before the first segment of a log is created: an earlier log may have left its id.
pub(crate) fn remove_id(dir: &Path) -> Result<(), Error> {
    let path = dir.join(ID_FILE);
    match fs::remove_file(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::io("remove", &path, error)),
        _ => Ok(()),
    }
}

/// Creates the files that connect a log and its mark. `is_new` is false if the mark exists already.
/// The mark comes before the id, because [`check`] refuses an id without a mark.
pub(crate) fn link(path: &Path, dir: &Path, mark: &Mark, is_new: bool) -> Result<(), Error> {
    let id_file = dir.join(ID_FILE);
    if is_new {
        mainstay_durable::write(path, mark.encode())
            .map_err(|error| Error::io("write", path, error))?;
    }
    if read_id(dir)? != Some(mark.log_id) {
        let written = mainstay_durable::write(&id_file, format!("{:016x}\n", mark.log_id));
        written.map_err(|error| Error::io("write", &id_file, error))?;
    }
    Ok(())
}

/// The id for a new mark: the one that the log already has, or else `random`.
pub(crate) fn id_or(dir: &Path, random: u64) -> Result<u64, Error> {
    Ok(read_id(dir)?.unwrap_or(random))
}

/// A missing file gives an empty text.
fn read_text(path: &Path) -> Result<String, Error> {
    match fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(Error::io("read", path, error)),
    }
}
