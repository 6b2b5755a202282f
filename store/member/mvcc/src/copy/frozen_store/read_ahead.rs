//! Reads the records of a backup on other threads. Decompressing them is most of a backup's work.
//!
//! The revisions are divided into parts, which the threads take in turn. The caller gets the records in order.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use crate::{
    error::Error,
    format::{record::Record, revision::Revision},
};

/// More threads would only wait for the caller, and take cores from the clients.
const THREADS: usize = 2;
/// The size of a part, if the records are spread evenly over the revisions.
const PART_BYTES: u64 = 1 << 20;
/// A thread hands over its records when they have this size.
const BATCH_BYTES: usize = 256 << 10;
/// What a record needs in memory besides its key and value.
const RECORD_BYTES: usize = size_of::<Record>();
/// The most batches that one thread is ahead of the caller.
const BATCHES_MAX: usize = 8;

struct Batch {
    records: Vec<Record>,
    ends_part: bool,
}

/// Calls `visit` for all records up to the main revision `last`, in order. `bytes` is their approximate size. `read`
/// returns the records between two revisions, both inclusive.
pub(super) fn visit_records<I, E>(
    (last, bytes): (i64, u64),
    read: impl Fn(Revision, Revision) -> I + Sync,
    mut visit: impl FnMut(Record) -> Result<(), E>,
) -> Result<(), E>
where
    I: Iterator<Item = Result<Record, Error>>,
    E: From<Error>,
{
    let count = i64::try_from(bytes / PART_BYTES + 1).unwrap_or(i64::MAX);
    let width = (last / count).saturating_add(1);
    let parts = || {
        let firsts = std::iter::successors(Some(0_i64), |first| first.checked_add(width));
        firsts.take_while(|first| *first <= last)
    };
    let read_parts = |number: usize, batches: SyncSender<Result<Batch, Error>>| {
        parts().skip(number).step_by(THREADS).all(|first| {
            let end = last.min(first.saturating_add(width - 1));
            let records = read(Revision::new(first, 0), Revision::last_of(end));
            send_part(records, &batches).is_some()
        })
    };
    thread::scope(|scope| {
        // When this closure returns, the receivers are dropped, and that ends the threads.
        let mut receivers = Vec::new();
        for number in 0..THREADS {
            let (sender, receiver) = sync_channel(BATCHES_MAX);
            let builder = thread::Builder::new().name("backup-reader".into());
            let started = builder.spawn_scoped(scope, move || read_parts(number, sender));
            started.map_err(Error::from)?;
            receivers.push(receiver);
        }
        for (_, receiver) in parts().zip(receivers.iter().cycle()) {
            loop {
                let batch = receiver.recv().unwrap_or(Err(Error::Failed))?;
                batch.records.into_iter().try_for_each(&mut visit)?;
                if batch.ends_part {
                    break;
                }
            }
        }
        Ok(())
    })
}

/// Returns `None` after an error, or if the caller wants no more records.
fn send_part(
    part: impl Iterator<Item = Result<Record, Error>>,
    batches: &SyncSender<Result<Batch, Error>>,
) -> Option<()> {
    let send = |records, ends_part| batches.send(Ok(Batch { records, ends_part })).ok();
    let (mut records, mut bytes) = (Vec::new(), 0);
    for record in part {
        let record = record.map_err(|error| batches.send(Err(error))).ok()?;
        bytes += RECORD_BYTES + record.key.len() + record.value.len();
        records.push(record);
        // Empty batches follow a long record, so that the channel limits the bytes.
        while bytes >= BATCH_BYTES {
            send(std::mem::take(&mut records), false)?;
            bytes -= BATCH_BYTES;
        }
    }
    send(records, true)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    /// Visits records at these revisions. `unreadable` cannot be read, and the caller refuses `refused`.
    fn visit(mains: &[i64], bytes: u64, unreadable: i64, refused: i64) -> (Vec<i64>, bool) {
        let record = |main: i64| Record {
            revision: Revision::new(main, 0),
            key: Bytes::new(),
            value: Bytes::from_static(&[0; BATCH_BYTES / 3]),
            create: main,
            version: 1,
            lease: 0,
            tombstone: false,
            prev: None,
            compactable_bytes: 0,
        };
        let read = |from: Revision, to: Revision| {
            let within = mains
                .iter()
                .filter(move |main| (from.main..=to.main).contains(main));
            within.map(move |main| match *main == unreadable {
                true => Err(Error::Failed),
                false => Ok(record(*main)),
            })
        };
        let mut seen = Vec::new();
        let result = visit_records((mains[mains.len() - 1], bytes), read, |record| {
            if record.revision.main == refused {
                return Err(Error::Compacted);
            }
            seen.push(record.revision.main);
            Ok(())
        });
        (seen, result.is_ok())
    }

    #[test]
    fn every_record_arrives_once_and_in_order_however_the_revisions_are_spread() {
        let dense = Vec::from_iter(1..500);
        let bumped = Vec::from_iter((1..50).chain(i64::MAX - 200..=i64::MAX));
        for mains in [vec![1], dense, bumped] {
            for parts in [0, 1, 2, 7, 1000] {
                let found = visit(&mains, parts * PART_BYTES, 0, 0);
                assert_eq!(found, (mains.clone(), true), "{parts} parts");
            }
        }
    }

    #[test]
    fn an_error_of_a_reader_or_of_the_caller_ends_the_visit() {
        let mains = Vec::from_iter(1..500);
        for bad in [1, 120, 499] {
            for (unreadable, refused) in [(bad, 0), (0, bad)] {
                let (seen, is_ok) = visit(&mains, 5 * PART_BYTES, unreadable, refused);
                assert!(!is_ok && mains.starts_with(&seen) && !seen.contains(&bad));
            }
        }
    }
}
