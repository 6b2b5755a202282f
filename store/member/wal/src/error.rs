//! The errors of the log, with the file and the offset where they occurred.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Why an operation on the log failed. It can be cloned because one failed sync fails many callers.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// A system call failed.
    #[error("cannot {op} {}: {source}", file.display())]
    Io {
        /// The operation, such as "write".
        op: &'static str,
        /// The file or directory.
        file: PathBuf,
        /// The error of the operating system.
        source: Arc<io::Error>,
    },
    /// The disk is full or over quota (ENOSPC, EDQUOT).
    #[error("no space left for the raft log: cannot {op} {}: {source}", file.display())]
    NoSpace {
        /// The operation, such as "write".
        op: &'static str,
        /// The file.
        file: PathBuf,
        /// The error of the operating system.
        source: Arc<io::Error>,
    },
    /// Bytes that were durable no longer match their checksum. The log does not open. The damaged part is not
    /// removed, because it may contain committed entries (Alagappan et al., FAST'18).
    #[error(
        "raft log is corrupt: {} at offset {offset}: expected checksum {expected:#010x}, \
         actual {actual:#010x}", file.display()
    )]
    Checksum {
        /// Segment file.
        file: PathBuf,
        /// Offset of the record or batch header in bytes.
        offset: u64,
        /// The checksum stored on disk.
        expected: u32,
        /// The checksum of the bytes as they are now.
        actual: u32,
    },
    /// The checksums are valid, but the content is not: for example, an entry is missing.
    #[error("raft log is corrupt: {} at offset {offset}: {what}", file.display())]
    Malformed {
        /// Segment file.
        file: PathBuf,
        /// Offset in bytes.
        offset: u64,
        /// What is wrong.
        what: &'static str,
    },
    /// A newer version of this program wrote the segment, in a format that this version does not know.
    #[error(
        "a newer release wrote this log: {} has raft log format version {found}, this program reads version {supported}",
        file.display()
    )]
    Version {
        /// Segment file.
        file: PathBuf,
        /// The version in the file.
        found: u8,
        /// The only version that this program reads.
        supported: u8,
    },
    /// A record has a valid checksum and a class that this version does not know.
    #[error(
        "a newer release wrote this log: {} has a record of an unknown class at offset {offset}",
        file.display()
    )]
    UnknownRecord {
        /// Segment file.
        file: PathBuf,
        /// Offset in bytes.
        offset: u64,
    },
    /// The directory is missing or has no segment, but the member has had a log.
    #[error("raft log is missing: {} contains no log, but this member has written one", dir.display())]
    Missing {
        /// The log's directory.
        dir: PathBuf,
    },
    /// The log lacks a part that was durable according to its mark.
    #[error("raft log in {} is incomplete or an older copy: {what}", dir.display())]
    Incomplete {
        /// The log's directory.
        dir: PathBuf,
        /// What is missing.
        what: String,
    },
    /// The mark belongs to another log or to another member.
    #[error("raft log in {} is not the log of this member, which {} describes", dir.display(), mark.display())]
    Foreign {
        /// The log's directory.
        dir: PathBuf,
        /// The file with the mark.
        mark: PathBuf,
    },
    /// The log has had a mark, but the member has none.
    #[error(
        "raft log may belong to another data directory: {} is missing or damaged (if the log is \
         certainly the right one and complete, delete {})", mark.display(), id_file.display()
    )]
    NoMark {
        /// The file with the mark.
        mark: PathBuf,
        /// The file that shows that the log has had a mark.
        id_file: PathBuf,
    },
    /// A segment in the middle of the log is missing.
    #[error("raft log is corrupt: segment {} is missing", file.display())]
    MissingSegment {
        /// The missing file.
        file: PathBuf,
    },
    /// The entry does not follow the last one. To replace entries, truncate first, then append.
    #[error("cannot append entry {got} to the raft log: next index is {expected}")]
    Gap {
        /// The next index.
        expected: u64,
        /// The index in the call.
        got: u64,
    },
    /// The index is already purged.
    #[error(
        "cannot truncate the raft log after entry {index}: entries up to {purged} are already purged"
    )]
    Purged {
        /// The index in the call.
        index: u64,
        /// Index of the newest purged entry.
        purged: u64,
    },
    /// An entry's payload, a vote or a committed hint (the last index known to be committed) exceeds
    /// [`crate::RECORD_BYTES_MAX`].
    #[error("record of {bytes} bytes exceeds the limit of {max}")]
    TooLarge {
        /// Size of the record.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// An earlier write or sync failed, and the process must end. The content of the disk is unknown: after
    /// a failed fsync the kernel may have dropped the pages, so a second fsync proves nothing.
    #[error("raft log has stopped: {0}")]
    Poisoned(Arc<Error>),
    /// A callback panicked and ended the writer thread.
    #[error("the thread that writes the raft log has panicked")]
    Panicked,
    /// The log was closed.
    #[error("raft log is closed")]
    Closed,
}

impl Error {
    /// Adds the operation and the file to a system error. A full disk is [`Error::NoSpace`].
    pub(crate) fn io(op: &'static str, file: &Path, source: io::Error) -> Self {
        let full = matches!(
            source.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        );
        let (file, source) = (file.to_path_buf(), Arc::new(source));
        if full {
            Self::NoSpace { op, file, source }
        } else {
            Self::Io { op, file, source }
        }
    }

    /// Whether the disk has failed a read.
    pub fn is_bad_sector(&self) -> bool {
        matches!(self, Self::Io { op: "read", source, .. } if rustix::io::Errno::from_io_error(source) == Some(rustix::io::Errno::IO))
    }

    /// Wraps the error that stopped the log in [`Error::Poisoned`], which all later callers get.
    pub(crate) fn poison(self) -> Self {
        match self {
            Self::Poisoned(_) => self,
            other => Self::Poisoned(Arc::new(other)),
        }
    }
}
