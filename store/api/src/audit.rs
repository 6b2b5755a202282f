//! The audit log: who changed which key at which revision. A [`Line`] has no field for a value, a password or a token.

mod line;
mod write;

use std::collections::HashMap;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use mainstay_apply::EndedLease;
use parking_lot::Mutex;

pub(crate) use self::line::Line;
pub(crate) use self::write::AuditedWrite;

const WAITING_BYTES_MAX: usize = 8 << 20;

/// Requests only add to a buffer. The server calls [`AuditLog::write_to`] on a thread of its own.
#[derive(Debug, Default)]
pub struct AuditLog {
    skipped_prefixes: Vec<String>,
    queue: Mutex<Queue>,
    pub(crate) lost_lines: AtomicU64,
}

#[derive(Debug, Default)]
struct Queue {
    text: Vec<u8>,
    bytes_by_store: HashMap<u64, usize>,
    sequence: u64,
    /// The lost lines that a later line has counted.
    reported: u64,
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
        if encoded.is_err() || *of_store + queue.text.len() + json.len() > WAITING_BYTES_MAX {
            self.lost_lines.fetch_add(1, Relaxed);
            return;
        }
        *of_store += json.len();
        json.pop();
        queue.text.extend(json);
        let lost = self.lost_lines.load(Relaxed) - queue.reported;
        if lost > 0 {
            queue.reported += lost;
            queue.text.extend(format!(",\"lost\":{lost}").bytes());
        }
        let _infallible = writeln!(queue.text, ",\"sequence\":{}}}", queue.sequence);
    }

    pub fn add_lease(&self, lease: &EndedLease<'_>) {
        self.add(&Line::of_lease(lease));
    }

    /// Writes the waiting lines.
    ///
    /// # Errors
    /// Those of `file`. The lines then count as lost.
    pub fn write_to(&self, file: &mut impl Write) -> io::Result<()> {
        let text = {
            let mut queue = self.queue.lock();
            queue.bytes_by_store.clear();
            std::mem::take(&mut queue.text)
        };
        file.write_all(&text).inspect_err(|_| {
            let lines = text
                .split(|byte| *byte == b'\n')
                .filter(|line| !line.is_empty());
            self.lost_lines.fetch_add(lines.count() as u64, Relaxed);
            // The file may end within a line.
            self.queue.lock().text.insert(0, b'\n');
        })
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
    (0..10).for_each(|_| log.add(&line(1, 1 << 20)));
    log.add(&line(2, 1));
    let mut file = Vec::new();
    log.write_to(&mut file).unwrap();
    assert!(file.ends_with(b",\"lost\":6,\"sequence\":11}\n"));
    log.add(&line(1, 1));
    assert!(log.write_to(&mut &mut [0_u8; 9][..]).is_err());
    assert_eq!(log.lost_lines.load(Relaxed), 7);
}
