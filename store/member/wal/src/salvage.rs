//! Replaces a damaged log with a new one that has the entries which still continue the store.
//!
//! The new log is written into a folder inside the old one. That folder's name says how far the exchange has come, so a
//! later call can finish it.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::batch::PAGE;
use crate::recovery::list;
use crate::segment::{FIRST_BATCH, FileName, SegmentHeader};
use crate::{Entry, EntryId, Error, LogItem, LogRecord, Options, Wal, inspect, mark};

const BEING_WRITTEN: &str = "salvage.tmp";
const WRITTEN: &str = "salvage.written";
const OLD_IS_ASIDE: &str = "salvage.ready";
const OLD: &str = "old";

/// What can be kept of a damaged log. No file has been changed yet.
#[derive(Default)]
pub struct Salvage {
    /// The last entry of the store.
    base: Option<EntryId>,
    /// The entries that follow it.
    pub entries: Vec<Entry>,
    /// The newest purge point that can be read.
    pub purged: Option<EntryId>,
    /// The highest index that the log is known to have had.
    pub max_index: u64,
    vote: Option<Bytes>,
    /// The damaged part may have replaced the kept entries, so later ones need not continue them.
    has_ended: bool,
}

impl Salvage {
    /// # Errors
    /// If the log is not that of its mark.
    pub fn read(options: &Options, base: Option<EntryId>) -> Result<Salvage, Error> {
        let headers = readable_headers(options)?;
        let marked = options
            .mark
            .as_ref()
            .map(|mark| mark::max_index_if_own(mark, &options.dir, &headers));
        let mut salvage = Salvage {
            base,
            max_index: marked.unwrap_or(Ok(0))?,
            ..Salvage::default()
        };
        inspect(&options.dir, |item| match item {
            LogItem::Record { record, .. } => salvage.add(record),
            // A header has no records. A batch on a page that cannot be read is reported by itself.
            LogItem::Damage {
                next: Some(FIRST_BATCH),
                ..
            }
            | LogItem::Damage {
                error: Error::Io { .. },
                ..
            } => {}
            LogItem::Damage { .. } => salvage.has_ended |= !salvage.entries.is_empty(),
            LogItem::Segment { .. } | LogItem::End { .. } => {}
        })?;
        Ok(salvage)
    }

    /// The last entry that is kept, in the log or in the store.
    pub fn last(&self) -> Option<EntryId> {
        self.entries.last().map(|entry| entry.id).or(self.base)
    }

    fn add(&mut self, record: LogRecord) {
        match record {
            // Without its header, a recycled segment can show its earlier content.
            LogRecord::Entry { id, .. }
                if self
                    .entries
                    .last()
                    .is_some_and(|last| id.index <= last.id.index && id.term <= last.id.term) => {}
            LogRecord::Entry { id, kind, payload } => {
                self.max_index = self.max_index.max(id.index);
                self.truncate_after(id.index.checked_sub(1));
                let follows = self.last().map_or(id.index == 0, |last| {
                    id.index == last.index + 1 && id.term >= last.term
                });
                if follows && !self.has_ended {
                    self.entries.push(Entry { id, kind, payload });
                }
            }
            LogRecord::Truncate(index) => self.truncate_after(index),
            LogRecord::Vote(vote) => self.vote = Some(vote),
            LogRecord::Purge(upto) => self.purged = Some(upto),
            LogRecord::Committed(_) | LogRecord::Unknown => {}
        }
    }

    fn truncate_after(&mut self, index: Option<u64>) {
        while self
            .entries
            .pop_if(|last| Some(last.id.index) > index)
            .is_some()
        {}
        self.has_ended &= !self.entries.is_empty();
    }

    /// # Errors
    /// If a system call fails.
    pub fn replace_log(self, options: &Options) -> Result<(), Error> {
        for number in list(options)?.1 {
            let spare = FileName::Spare(number).path(&options.dir);
            fs::remove_file(&spare).map_err(|e| Error::io("remove", &spare, e))?;
        }
        let dir = options.dir.join(BEING_WRITTEN);
        if dir.exists() {
            fs::remove_dir_all(&dir).map_err(|e| Error::io("remove", &dir, e))?;
        }
        let wal = Wal::open(Options {
            zero_next_segment: false,
            ..Options::new(&dir)
        })?;
        wal.save_space(true)?;
        // A failure also poisons the log.
        if let Some(vote) = self.vote {
            wal.save_vote(vote, Box::new(drop))?;
        }
        if let Some(base) = self.base {
            wal.purge(base, Box::new(drop))?;
        }
        wal.append(self.entries, Box::new(drop))?;
        wal.clone().close();
        wal.poisoned().map_or(Ok(()), Err)?;
        rename(options, &dir, &options.dir.join(WRITTEN))?;
        Salvage::finish(options)
    }

    /// Whether [`Salvage::replace_log`] was interrupted, so that the directory has parts of two logs.
    pub fn is_unfinished(dir: &Path) -> bool {
        [WRITTEN, OLD_IS_ASIDE]
            .iter()
            .any(|name| dir.join(name).exists())
    }

    /// # Errors
    /// If a system call fails.
    pub fn finish(options: &Options) -> Result<(), Error> {
        let dir = &options.dir;
        let new = dir.join(OLD_IS_ASIDE);
        if dir.join(WRITTEN).exists() {
            let old = dir.join(WRITTEN).join(OLD);
            fs::create_dir_all(&old).map_err(|e| Error::io("create directory", &old, e))?;
            move_segments(options, dir, &old)?;
            rename(options, &dir.join(WRITTEN), &new)?;
        }
        if new.join(OLD).exists() {
            let aside = unused_folder(dir);
            rename(options, &new.join(OLD), &aside)?;
            tracing::warn!(folder = %aside.display(), "saved the damaged log; delete it when you no longer need it");
        }
        move_segments(options, &new, dir)?;
        mark::remove_id(dir)?;
        if let Some(path) = options
            .mark
            .as_ref()
            .map(|mark| &mark.path)
            .filter(|path| path.exists())
        {
            rename(options, path, &path.with_extension("tmp"))?;
        }
        fs::remove_dir_all(&new).map_err(|e| Error::io("remove", &new, e))
    }
}

fn readable_headers(options: &Options) -> Result<Vec<SegmentHeader>, Error> {
    let read = |sequence: u64| {
        let path = FileName::Segment(sequence).path(&options.dir);
        let mut page = [0; PAGE];
        options
            .storage
            .open(&path)
            .ok()?
            .read_at(&mut page, 0)
            .ok()?;
        SegmentHeader::decode(&page, &path).ok()
    };
    Ok(list(options)?.0.into_iter().filter_map(read).collect())
}

fn unused_folder(dir: &Path) -> PathBuf {
    let mut folders = (1..u32::MAX).map(|number| dir.join(format!("damaged-{number}")));
    folders.find(|folder| !folder.exists()).unwrap_or_default()
}

fn move_segments(options: &Options, from: &Path, to: &Path) -> Result<(), Error> {
    let (sequences, _) = list(&Options::new(from))?;
    sequences
        .into_iter()
        .map(FileName::Segment)
        .try_for_each(|name| rename(options, &name.path(from), &name.path(to)))
}

fn rename(options: &Options, from: &Path, to: &Path) -> Result<(), Error> {
    let sync = |path: &Path| options.storage.sync_dir(&path.with_file_name("."));
    let renamed = options
        .storage
        .rename(from, to)
        .and_then(|()| sync(to))
        .and_then(|()| sync(from));
    renamed.map_err(|e| Error::io("rename", from, e))
}
