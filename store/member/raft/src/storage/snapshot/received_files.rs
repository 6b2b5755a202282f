//! Writes the chunks of a snapshot into files, and computes their checksums meanwhile.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Component, Path};
use std::time::Duration;

use mainstay_mvcc::{SnapshotFile, SnapshotInfo};
use mainstay_proto::peer;
use mainstay_threads::Work;
use prost::Message;
use tokio::io::AsyncRead;
use tokio::task::JoinHandle;

use super::frames;
use super::progress::{Progress, total_bytes};
use super::receive::ReceiveError;
use super::scratch_dir::ScratchDir;
use crate::codec::DecodeError;
use crate::peer::frame::MessageKind;
use crate::process::file_system::FileSystem;

/// Maximum files in one snapshot. RocksDB has about 30 for each gigabyte.
const FILES_MAX: usize = 100_000;
/// A snapshot leaves at least this much of the disk free, for the log.
const SPARE_BYTES: u64 = 16 << 20;

/// The files that have arrived. Dropping this value deletes them, unless a store has taken them over.
pub struct ReceivedFiles {
    pub transfer: u64,
    pub info: SnapshotInfo,
    pub dir: ScratchDir,
    /// The number of files that are complete and durable.
    pub complete: usize,
    /// The next file, if a part of it has arrived.
    open: Option<OpenFile>,
}

struct OpenFile {
    bytes: u64,
    /// The checksum of these bytes according to the sender.
    expected: u32,
    /// Writes the last chunk while the next one arrives, and returns the file with its checksum.
    writing: JoinHandle<io::Result<(File, u32)>>,
}

impl ReceivedFiles {
    pub fn new(scratch: &Path, begin: &peer::SnapshotBegin) -> Result<ReceivedFiles, ReceiveError> {
        let meta = begin.meta.as_ref().ok_or(DecodeError::Missing("meta"))?;
        if begin.files.len() > FILES_MAX {
            return Err(ReceiveError::Protocol("too many files"));
        }
        let files = begin.files.iter().map(|file| {
            let (name, size) = (file.name.clone(), file.size);
            // Only plain file names: a path could point outside the directory.
            let mut parts = Path::new(&file.name).components();
            match (parts.next(), parts.next()) {
                (Some(Component::Normal(_)), None) => Ok(SnapshotFile { name, size }),
                _ => Err(ReceiveError::Name(name)),
            }
        });
        Ok(ReceivedFiles {
            transfer: begin.transfer,
            info: SnapshotInfo {
                applied: meta.applied.clone(),
                revision: meta.revision,
                files: files.collect::<Result<_, _>>()?,
            },
            dir: ScratchDir::new(scratch, "receive"),
            complete: 0,
            open: None,
        })
    }

    /// The bytes of the next file that have arrived.
    pub fn offset(&self) -> u64 {
        self.open.as_ref().map_or(0, |open| open.bytes)
    }

    /// Creates the directory. Fails if the missing files do not fit on the disk.
    pub async fn prepare(&self) -> Result<(), ReceiveError> {
        let dir = self.dir.dir.clone();
        let prepare = move || std::fs::create_dir_all(&dir).and_then(|()| FileSystem::of(&dir));
        let FileSystem { size, free } = Work::Write
            .spawn(prepare)
            .await
            .map_err(io::Error::other)??;
        let missing = self.info.files.get(self.complete..).unwrap_or_default();
        let needed = (total_bytes(missing) - self.offset()).saturating_add(SPARE_BYTES);
        // Some file systems report no size.
        if size > 0 && needed > free {
            return Err(ReceiveError::NoSpace { needed, free });
        }
        Ok(())
    }

    /// Receives the missing files and the end message. After an error, what has arrived can still be used.
    /// The caller must end this if no bytes arrive.
    pub async fn receive<R: AsyncRead + Unpin>(
        &mut self,
        reader: &mut R,
    ) -> Result<(), ReceiveError> {
        let mut progress = Progress::begin("receiving", &self.info.files, self.complete);
        while let Some(file) = self.info.files.get(self.complete).cloned() {
            self.receive_file(reader, &file, &mut progress).await?;
            self.complete += 1;
        }
        match frames::read(reader, Duration::MAX).await?.kind {
            MessageKind::SnapshotEnd => Ok(()),
            _ => Err(ReceiveError::Protocol("expected the end")),
        }
    }

    async fn receive_file<R: AsyncRead + Unpin>(
        &mut self,
        reader: &mut R,
        listed: &SnapshotFile,
        progress: &mut Progress,
    ) -> Result<(), ReceiveError> {
        while self.offset() < listed.size {
            let frame = frames::read(reader, Duration::MAX).await?;
            if frame.kind != MessageKind::SnapshotChunk {
                return Err(ReceiveError::Protocol("expected a chunk"));
            }
            let chunk = peer::SnapshotChunk::decode(frame.payload)?;
            let end = chunk.offset.saturating_add(chunk.data.len() as u64);
            if (chunk.file as usize, chunk.offset) != (self.complete, self.offset())
                || end > listed.size
            {
                return Err(ReceiveError::Protocol(
                    "a chunk has a wrong file, offset or size",
                ));
            }
            progress.advance(chunk.data.len());
            let writing = self.take_open(listed).writing;
            let (mut file, crc32c) = writing.await.map_err(io::Error::other)??;
            self.open = Some(OpenFile {
                bytes: end,
                expected: chunk.crc32c,
                writing: Work::Write.spawn(move || {
                    file.write_all(&chunk.data)?;
                    Ok((file, crc32c::crc32c_append(crc32c, &chunk.data)))
                }),
            });
        }
        let OpenFile {
            expected, writing, ..
        } = self.take_open(listed);
        let (file, crc32c) = writing.await.map_err(io::Error::other)??;
        if crc32c != expected {
            return Err(ReceiveError::Checksum(listed.name.clone()));
        }
        // One large sync at the end would delay the syncs of the log for a long time.
        let synced = Work::Write.spawn(move || file.sync_all()).await;
        Ok(synced.map_err(io::Error::other)??)
    }

    /// Creates the file if it is not open.
    fn take_open(&mut self, listed: &SnapshotFile) -> OpenFile {
        let path = self.dir.dir.join(&listed.name);
        // After a broken connection, a write to the old file may still be running.
        let create = move || {
            drop(std::fs::remove_file(&path));
            File::create(&path).map(|file| (file, 0))
        };
        self.open.take().unwrap_or_else(|| OpenFile {
            bytes: 0,
            expected: 0,
            writing: Work::Write.spawn(create),
        })
    }
}
