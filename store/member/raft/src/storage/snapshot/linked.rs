//! The files of a snapshot on the member that sends it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use mainstay_mvcc::{Error, SnapshotInfo, verify_snapshot};
use mainstay_threads::Work;

use super::Source;
use super::scratch_dir::ScratchDir;
use crate::process::random;

/// Bytes of a file per frame. Sending a snapshot of any size needs only this much memory plus the
/// socket buffers.
const CHUNK_BYTES: u64 = 1 << 20;

/// A directory with links to the files of this member's store, or copies, and their description.
pub struct LinkedSnapshot {
    /// Tells the receiver whether it has a part of these files already. Never 0.
    pub id: u64,
    pub links: ScratchDir,
    pub info: SnapshotInfo,
}

impl LinkedSnapshot {
    pub async fn create(source: Source) -> Result<LinkedSnapshot, Error> {
        let link = move || {
            std::fs::create_dir_all(&source.scratch)?;
            let links = ScratchDir::new(&source.scratch, "send");
            let info = (source.store)().snapshot_to(&links.dir);
            let info = info.inspect_err(report_damage)?;
            let id = random::number().max(1);
            Ok(LinkedSnapshot { id, links, info })
        };
        Work::Write.spawn(link).await.map_err(io::Error::other)?
    }

    /// Reads all files to find damage.
    pub async fn verify(&self) -> Result<(), Error> {
        let dir = self.links.dir.clone();
        let verified = Work::Read.spawn(move || verify_snapshot(&dir)).await;
        verified
            .map_err(io::Error::other)?
            .inspect_err(report_damage)
    }
}

/// If the files are damaged, logs what the administrator must do. No receiver would be able to use
/// these files, so retries do not help.
fn report_damage(error: &Error) {
    if matches!(error, Error::Corrupt { .. }) {
        tracing::error!(
            %error,
            "the store of this member is damaged, so it cannot send a snapshot: \
             move the leadership to another member, then replace this one"
        );
    }
}

/// Reads one file.
pub struct Chunks {
    file: Arc<File>,
    size: u64,
    offset: u64,
    /// The checksum of all chunks so far.
    pub crc32c: u32,
}

impl Chunks {
    pub async fn open(path: &Path, size: u64) -> io::Result<Chunks> {
        let path = path.to_owned();
        Ok(Chunks {
            file: Arc::new(Work::Read.spawn(move || File::open(path)).await??),
            size,
            offset: 0,
            crc32c: 0,
        })
    }

    /// The next chunk and its offset.
    pub async fn next(&mut self) -> io::Result<Option<(u64, Bytes)>> {
        let (file, offset, crc32c) = (self.file.clone(), self.offset, self.crc32c);
        let length = CHUNK_BYTES.min(self.size - offset);
        if length == 0 {
            return Ok(None);
        }
        let read = move || {
            let mut data = vec![0; length as usize];
            file.read_exact_at(&mut data, offset)?;
            io::Result::Ok((crc32c::crc32c_append(crc32c, &data), data))
        };
        let (crc32c, data) = Work::Read.spawn(read).await??;
        (self.offset, self.crc32c) = (offset + length, crc32c);
        Ok(Some((offset, data.into())))
    }
}
