//! The audit log: who changed which key at which revision. A [`Line`] has no field for a value, a password or a token.

mod line;
mod write;

use std::collections::HashMap;
use std::io::{self, Write};
use std::mem::take;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use mainstay_apply::EndedLease;
use mainstay_ids::StoreId;
use parking_lot::Mutex;

pub(crate) use self::line::{Line, Scope};
pub(crate) use self::write::AuditedWrite;

const WAITING_BYTES_MAX: usize = 8 << 20;
/// The further lines of a store go to files of their own, so that it cannot push out those of the others.
const DAILY_BYTES_OF_STORE: usize = 10 << 20;
const DAY: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AuditPart {
    Main,
    /// Of the store with this id, which has had its share of the day.
    Busy(StoreId),
}

/// Requests only add to a buffer. The server calls [`AuditLog::write_to`] on a thread of its own.
#[derive(Debug, Default)]
pub struct AuditLog {
    skipped_prefixes: Vec<String>,
    queue: Mutex<Queue>,
    pub(crate) lost_lines: AtomicU64,
}

#[derive(Debug, Default)]
struct Queue {
    texts: HashMap<AuditPart, Vec<u8>>,
    bytes: usize,
    daily_bytes: HashMap<StoreId, usize>,
    day_began: Option<Instant>,
    bytes_by_store: HashMap<StoreId, usize>,
    sequence: u64,
    /// The lost lines that a later line has counted.
    reported: u64,
    /// The part of them that the waiting lines count.
    waiting_reports: u64,
}

impl AuditLog {
    pub fn new(skipped_prefixes: Vec<String>) -> AuditLog {
        AuditLog {
            skipped_prefixes,
            ..AuditLog::default()
        }
    }

    pub(crate) fn add(&self, line: &Line) {
        let mut json = Vec::with_capacity(256);
        let encoded = serde_json::to_writer(&mut json, line);
        let queue = &mut *self.queue.lock();
        queue.sequence += 1;
        let of_store = queue.bytes_by_store.entry(line.store_id).or_default();
        // A store gets no more than stays free, so at most half.
        if encoded.is_err() || *of_store + queue.bytes + json.len() > WAITING_BYTES_MAX {
            self.lost_lines.fetch_add(1, Relaxed);
            return;
        }
        *of_store += json.len();
        let today = queue.daily_bytes.entry(line.store_id).or_default();
        *today += json.len();
        let is_busy = *today > DAILY_BYTES_OF_STORE
            && line.store_id != mainstay_mvcc::DEFAULT_STORE
            && !line.by_host;
        queue.bytes += json.len();
        let text = queue
            .texts
            .entry(if is_busy {
                AuditPart::Busy(line.store_id)
            } else {
                AuditPart::Main
            })
            .or_default();
        json.pop();
        text.extend(json);
        let lost = self.lost_lines.load(Relaxed) - queue.reported;
        if lost > 0 {
            queue.reported += lost;
            queue.waiting_reports += lost;
            text.extend(format!(",\"lost\":{lost}").bytes());
        }
        let _infallible = writeln!(text, ",\"sequence\":{}}}", queue.sequence);
    }

    pub fn add_lease(&self, lease: &EndedLease<'_>) {
        self.add(&Line::of_lease(lease));
    }

    /// Writes the waiting lines.
    ///
    /// # Errors
    /// Those of `write`. The lines then count as lost.
    pub fn write_to(
        &self,
        mut write: impl FnMut(AuditPart, &[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut queue = self.queue.lock();
        queue.bytes_by_store.clear();
        if queue.day_began.is_none_or(|began| began.elapsed() > DAY) {
            queue.day_began = Some(Instant::now());
            queue.daily_bytes.clear();
        }
        queue.bytes = 0;
        let parts = take(&mut queue.texts);
        let reports = take(&mut queue.waiting_reports);
        drop(queue);
        let mut outcome = Ok(());
        for (part, text) in parts {
            outcome = outcome.and(write(part, &text).inspect_err(|_| {
                self.lost_lines.fetch_add(
                    text.split_inclusive(|byte| *byte == b'\n').count() as u64,
                    Relaxed,
                );
            }));
        }
        outcome.inspect_err(|_| self.queue.lock().reported -= reports)
    }
}

#[test]
fn a_flood_leaves_room_for_other_stores_and_the_next_line_counts_the_loss() {
    let log = AuditLog::default();
    let line = |store_id, bytes| Line {
        store_id,
        request: Some("x".repeat(bytes)),
        ..Line::default()
    };
    (0..10).for_each(|_| log.add(&line(StoreId(1), 1 << 20)));
    log.add(&line(StoreId(2), 1));
    assert_eq!(log.lost_lines.load(Relaxed), 6);
    assert!(
        log.write_to(|_, _| Err(io::ErrorKind::StorageFull.into()))
            .is_err()
    );
    log.add(&line(StoreId(2), 1));
    let mut file = Vec::new();
    log.write_to(|_, text| file.write_all(text)).unwrap();
    assert!(file.ends_with(b",\"lost\":11,\"sequence\":12}\n"));

    let mut parts = Vec::new();
    for store in [1, 1, 1, 1, 2] {
        log.add(&line(StoreId(store), 3 << 20));
        log.write_to(|part, _| {
            parts.push(part);
            Ok(())
        })
        .unwrap();
    }
    assert_eq!(
        parts[2..],
        [
            AuditPart::Main,
            AuditPart::Busy(StoreId(1)),
            AuditPart::Main
        ]
    );
}
