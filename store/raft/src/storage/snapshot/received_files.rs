//! Writes the chunks of a snapshot into files, and computes their checksums meanwhile.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Component, Path};

use mainstay_mvcc::{SnapshotFile, SnapshotInfo};
use mainstay_proto::peer;
use mainstay_threads::Work;
use prost::Message;
use tokio::io::AsyncRead;

use super::frames::{self, OLD_SILENCE_MAX};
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
    /// The checksums of the files, if the sender is one of the first releases. Otherwise the chunks have them.
    checksums: Vec<u32>,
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
        let listed = begin.files.iter().filter(|_| begin.transfer == 0);
        Ok(ReceivedFiles {
            transfer: begin.transfer,
            info: SnapshotInfo {
                applied: meta.applied.clone(),
                revision: meta.revision,
                files: files.collect::<Result<_, _>>()?,
            },
            dir: ScratchDir::new(scratch, "receive"),
            complete: 0,
            checksums: listed.map(|file| file.crc32c).collect(),
        })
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
        let needed = total_bytes(missing).saturating_add(SPARE_BYTES);
        // Some file systems report no size.
        if size > 0 && needed > free {
            return Err(ReceiveError::NoSpace { needed, free });
        }
        Ok(())
    }

    /// Receives the missing files and the end message. After an error, the complete files can still be used.
    /// The caller must end this if no bytes arrive.
    pub async fn receive<R: AsyncRead + Unpin>(
        &mut self,
        reader: &mut R,
    ) -> Result<(), ReceiveError> {
        let mut progress = Progress::begin("receiving", &self.info.files, self.complete);
        while let Some(file) = self.info.files.get(self.complete) {
            self.receive_file(reader, file, &mut progress).await?;
            self.complete += 1;
        }
        match frames::read(reader, OLD_SILENCE_MAX).await?.kind {
            MessageKind::SnapshotEnd => Ok(()),
            _ => Err(ReceiveError::Protocol("expected the end")),
        }
    }

    async fn receive_file<R: AsyncRead + Unpin>(
        &self,
        reader: &mut R,
        listed: &SnapshotFile,
        progress: &mut Progress,
    ) -> Result<(), ReceiveError> {
        let path = self.dir.dir.join(&listed.name);
        // After a broken connection, a write to the old file may still be running.
        let create = move || {
            drop(std::fs::remove_file(&path));
            File::create(&path).map(|file| (file, 0))
        };
        let (mut writing, mut written, mut expected) = (Work::Write.spawn(create), 0_u64, 0);
        while written < listed.size {
            // The previous chunk is written while this one arrives.
            let frame = frames::read(reader, OLD_SILENCE_MAX).await?;
            if frame.kind != MessageKind::SnapshotChunk {
                return Err(ReceiveError::Protocol("expected a chunk"));
            }
            let chunk = peer::SnapshotChunk::decode(frame.payload)?;
            let end = written.saturating_add(chunk.data.len() as u64);
            if (chunk.file as usize, chunk.offset) != (self.complete, written) || end > listed.size
            {
                return Err(ReceiveError::Protocol(
                    "a chunk has a wrong file, offset or size",
                ));
            }
            (written, expected) = (end, chunk.crc32c);
            progress.advance(chunk.data.len());
            let (mut file, crc32c) = writing.await.map_err(io::Error::other)??;
            writing = Work::Write.spawn(move || {
                file.write_all(&chunk.data)?;
                Ok((file, crc32c::crc32c_append(crc32c, &chunk.data)))
            });
        }
        let (file, crc32c) = writing.await.map_err(io::Error::other)??;
        if crc32c
            != self
                .checksums
                .get(self.complete)
                .copied()
                .unwrap_or(expected)
        {
            return Err(ReceiveError::Checksum(listed.name.clone()));
        }
        // One large sync at the end would delay the syncs of the log for a long time.
        let synced = Work::Write.spawn(move || file.sync_all()).await;
        Ok(synced.map_err(io::Error::other)??)
    }
}
