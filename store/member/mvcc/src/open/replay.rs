//! Reads the records from which the index is built. Most of that time is spent on decompression, so several threads
//! read different files. The caller gets the keys in the order of their revisions.

use std::{
    collections::VecDeque,
    mem,
    sync::mpsc::{Receiver, SyncSender, sync_channel},
    thread,
};

use crate::{db::Db, error::Error, format::revision::Revision, index::Latest};

/// A thread sends keys in chunks of about this size.
const CHUNK_BYTES: usize = 128 << 10;
/// A thread waits when it is this many chunks ahead. They hold the keys of one file with values of a few KiB.
const CHUNKS_AHEAD: usize = 64;

/// What the index needs from a record.
pub(crate) struct Replayed {
    pub key: Box<[u8]>,
    pub latest: Latest,
    pub value_bytes: usize,
    prev: Option<Revision>,
    follows_value: bool,
}

impl Replayed {
    /// The previous record of the key, if a compaction to `compact` keeps it.
    pub fn needed_previous(&self, compact: i64) -> Option<Revision> {
        let is_kept = |prev: &Revision| self.follows_value || prev.main >= compact;
        self.prev
            .filter(|prev| self.latest.main > compact && is_kept(prev))
    }
}

type Chunk = Result<Vec<Replayed>, Error>;

/// Calls `visit` for each record whose main revision is at least `from`.
pub(crate) fn for_each(
    db: &Db,
    from: i64,
    threads: usize,
    mut visit: impl FnMut(Replayed),
) -> Result<(), Error> {
    let mut starts = db.first_revisions_of_files()?;
    starts.retain(|start| *start > from);
    starts.insert(0, from);
    let ends = starts.iter().skip(1).map(|next| next - 1).chain([i64::MAX]);
    let mut parts = starts.iter().copied().zip(ends);
    thread::scope(|scope| {
        // If an error drops these receivers, their threads end.
        let mut running: VecDeque<Receiver<Chunk>> = VecDeque::new();
        loop {
            for (first, last) in parts.by_ref().take(threads.max(1) - running.len()) {
                let (sender, receiver) = sync_channel(CHUNKS_AHEAD);
                let builder = thread::Builder::new().name("replay".into());
                builder.spawn_scoped(scope, move || read(db, first, last, &sender))?;
                running.push_back(receiver);
            }
            let Some(oldest) = running.pop_front() else {
                return Ok(());
            };
            for chunk in oldest {
                chunk?.into_iter().for_each(&mut visit);
            }
        }
    })
}

fn read(db: &Db, first: i64, last: i64, sender: &SyncSender<Chunk>) {
    let (mut chunk, mut bytes) = (Vec::new(), 0);
    let mut records = db.scan(Revision::new(first, 0), Revision::last_of(last));
    while let Some(record) = records.next_record().transpose() {
        let record = match record {
            Ok(record) => record,
            Err(error) => return drop(sender.send(Err(error))),
        };
        bytes += size_of::<Replayed>() + record.key.len();
        chunk.push(Replayed {
            key: record.key.into(),
            latest: Latest::of(&record),
            value_bytes: record.value.len(),
            prev: record.prev,
            follows_value: record.follows_value(),
        });
        if bytes >= CHUNK_BYTES {
            bytes = 0;
            if sender.send(Ok(mem::take(&mut chunk))).is_err() {
                return;
            }
        }
    }
    drop(sender.send(Ok(chunk)));
}

#[cfg(test)]
mod tests {
    use mainstay_rocksdb::WriteBatch;

    use super::*;
    use crate::{
        Options,
        format::{record::Record, schema::record_key},
    };

    /// Each file but the first begins in the middle of a main revision, and has more than one chunk.
    fn fill(db: &Db) -> Vec<Revision> {
        let mains = (2..500).chain(1 << 50..(1 << 50) + 500);
        let revisions = mains.flat_map(|main| (0..3).map(move |sub| Revision::new(main, sub)));
        let revisions: Vec<Revision> = revisions.collect();
        for file in revisions.chunks(1000) {
            let mut batch = WriteBatch::default();
            for revision in file {
                let key = format!("{:>300}", revision.main);
                let record = Record::first_version(*revision, key.into(), "value".into());
                let mut row = Vec::new();
                record.encode(&mut row);
                batch.put(record_key(*revision), row);
            }
            db.write(batch).unwrap();
            db.flush().unwrap();
        }
        revisions
    }

    #[test]
    fn each_record_arrives_once_and_in_order_and_damage_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path(), &Options::new(dir.path())).unwrap();
        let all = fill(&db);
        assert!(db.first_revisions_of_files().unwrap().len() >= 3);
        for (from, threads) in [(1, 1), (1, 2), (335, 2), (336, 8), (1 << 60, 2)] {
            let mut seen = Vec::new();
            for_each(&db, from, threads, |one| seen.push(one.latest.revision())).unwrap();
            let expected = all.iter().filter(|revision| revision.main >= from);
            assert!(seen.iter().eq(expected), "from {from}, {threads} threads");
        }
        for revision in [all[0], all[1500], all[all.len() - 1]].into_iter().rev() {
            let mut batch = WriteBatch::default();
            batch.put(record_key(revision), [0xff]);
            db.write(batch).unwrap();
            let result = for_each(&db, 1, 2, drop);
            assert!(matches!(result, Err(Error::Corrupt { .. })));
        }
    }
}
