//! Keeps the revisions of the source until the standby takes them. So a compaction of the source does no harm while the
//! standby is restored, has no quorum, or is full.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use clap::Args;
use mainstay_cli::{stdio, units};
use mainstay_client::Revision;
use mainstay_proto::admin::ReplayRequest;
use prost::Message;

use crate::report::START_AGAIN;

/// One replay has about this size. All stores of the target wait while it is applied.
const BATCH_BYTES: usize = 256 << 10;
/// A file is freed when all its batches are replayed.
const FILE_BYTES: u64 = 64 << 20;

#[derive(Clone, Debug, Args)]
pub struct Scratch {
    /// The directory for temporary files: the backup of a store, and the revisions that the standby lacks. That of the system by default.
    #[arg(long, value_name = "DIR", value_parser = stdio::named_path())]
    scratch_dir: Option<PathBuf>,
    /// The most bytes of such revisions.
    #[arg(long, value_name = "BYTES", default_value = "8GiB", value_parser = units::bytes)]
    max_scratch_bytes: u64,
}

impl Scratch {
    pub(crate) fn folder(&self) -> Result<tempfile::TempDir> {
        let dir = self.scratch_dir.clone().unwrap_or_else(std::env::temp_dir);
        tempfile::tempdir_in(dir).context("cannot make a folder in --scratch-dir")
    }

    /// A file without a name, which the system frees even if the command is killed.
    pub(crate) fn file(&self) -> Result<File> {
        let dir = self.scratch_dir.clone().unwrap_or_else(std::env::temp_dir);
        tempfile::tempfile_in(&dir).with_context(|| {
            format!(
                "cannot create a file in {}; choose another --scratch-dir",
                dir.display()
            )
        })
    }
}

/// Whole revisions in a file, encoded for a replay.
struct Batch {
    last: i64,
    file: Arc<File>,
    offset: u64,
    bytes: usize,
}

pub struct Spool {
    scratch: Scratch,
    batches: VecDeque<Batch>,
    batch_bytes: u64,
    /// The revisions after the batches, with their numbers. While the standby keeps up, nothing gets into a file.
    recent: VecDeque<(i64, Vec<u8>)>,
    recent_bytes: usize,
}

impl Spool {
    pub fn new(scratch: &Scratch) -> Result<Spool> {
        // A wrong directory must show now.
        scratch.file()?;
        Ok(Spool {
            scratch: scratch.clone(),
            batches: VecDeque::new(),
            batch_bytes: 0,
            recent: VecDeque::new(),
            recent_bytes: 0,
        })
    }

    pub fn push(&mut self, revision: &Revision) -> Result<()> {
        let mut encoded = Vec::new();
        for event in &revision.events {
            event.encode_length_delimited(&mut encoded)?;
        }
        ensure!(
            encoded.len() < ReplayRequest::BYTES_MAX,
            "revision {} has {} bytes, but a standby takes at most {}. {START_AGAIN}",
            revision.number,
            encoded.len(),
            ReplayRequest::BYTES_MAX
        );
        if self.recent_bytes + encoded.len() > BATCH_BYTES {
            self.write_recent().context("cannot keep the revisions that the standby lacks; run the command again with more room in --scratch-dir")?;
        }
        self.recent_bytes += encoded.len();
        self.recent.push_back((revision.number, encoded));
        Ok(())
    }

    fn joined_recent(&self) -> Vec<u8> {
        Vec::from_iter(self.recent.iter().map(|(_, events)| events.as_slice())).concat()
    }

    fn write_recent(&mut self) -> Result<()> {
        let Some(&(last, _)) = self.recent.back() else {
            return Ok(());
        };
        self.batch_bytes += self.recent_bytes as u64;
        ensure!(
            self.batch_bytes <= self.scratch.max_scratch_bytes,
            "they exceed --max-scratch-bytes"
        );
        let file = match self.batches.back() {
            Some(batch) if batch.offset < FILE_BYTES => batch.file.clone(),
            _ => Arc::new(self.scratch.file()?),
        };
        let offset = (&*file).seek(SeekFrom::End(0))?;
        (&*file).write_all(&self.joined_recent())?;
        self.recent.clear();
        self.batches.push_back(Batch {
            last,
            file,
            offset,
            bytes: std::mem::take(&mut self.recent_bytes),
        });
        Ok(())
    }

    /// Frees the revisions up to this one, and returns the next events. They can begin with some of those revisions.
    pub fn after(&mut self, revision: i64) -> Result<Bytes> {
        while let Some(batch) = self.batches.pop_front_if(|batch| batch.last <= revision) {
            self.batch_bytes -= batch.bytes as u64;
        }
        while let Some((_, events)) = self.recent.pop_front_if(|(number, _)| *number <= revision) {
            self.recent_bytes -= events.len();
        }
        let Some(batch) = self.batches.front() else {
            return Ok(self.joined_recent().into());
        };
        let mut events = vec![0; batch.bytes];
        (&*batch.file).seek(SeekFrom::Start(batch.offset))?;
        (&*batch.file)
            .read_exact(&mut events)
            .context("cannot read a temporary file")?;
        Ok(events.into())
    }
}

#[cfg(test)]
mod tests {
    use mainstay_client::{Event, KeyValue};
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    fn spool(max_scratch_bytes: u64) -> Spool {
        Spool::new(&Scratch {
            scratch_dir: None,
            max_scratch_bytes,
        })
        .unwrap()
    }

    fn revision(number: i64, bytes: usize) -> Revision {
        let kv = KeyValue {
            mod_revision: number,
            value: vec![number as u8; bytes].into(),
            ..KeyValue::default()
        };
        Revision {
            number,
            events: vec![
                Event {
                    kv: Some(kv),
                    ..Event::default()
                };
                2
            ],
        }
    }

    #[test]
    fn a_reader_at_any_pace_gets_each_revision_whole() {
        let mut random = StdRng::seed_from_u64(1);
        let mut spool = spool(u64::MAX);
        let (mut pushed, mut read) = (Vec::new(), Vec::new());
        while read.len() < 1000 {
            for _ in 0..random.random_range(0..12) {
                let next = revision(1 + pushed.len() as i64 / 2, 1 << random.random_range(0..19));
                spool.push(&next).unwrap();
                pushed.extend(next.events);
            }
            let known = read.len() as i64 / 2;
            let events =
                ReplayRequest::decode_events(spool.after(known).unwrap()).map(Result::unwrap);
            read.extend(events.filter(|event| event.kv.as_ref().unwrap().mod_revision > known));
            assert_eq!(read.len() % 2, 0);
        }
        assert!(pushed.starts_with(&read));
    }

    #[test]
    fn only_unread_revisions_count_for_the_limit() {
        let mut spool = spool(1 << 20);
        for number in 1..20 {
            spool.push(&revision(number, 100_000)).unwrap();
            spool.after(number - 2).unwrap();
        }
        let error = (20..30)
            .try_for_each(|number| spool.push(&revision(number, 100_000)))
            .unwrap_err();
        assert!(format!("{error:#}").contains("--max-scratch-bytes"));
    }
}
