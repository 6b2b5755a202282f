//! Room for what stays: connections, streams and watches.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Memory;

/// The memory of a connection with TLS, without a stream and without a backlog, as measured.
pub const CONNECTION_BYTES: usize = 40 << 10;

/// Enough for the streams that open together.
const ROOM_BYTES: usize = 256 << 10;
const ROOM_INTERVAL: Duration = Duration::from_millis(50);

/// Counts a connection until it is dropped.
pub struct BookedConnection {
    memory: Memory,
    /// If not, another connection must close for this one.
    pub fits: bool,
}

impl Memory {
    /// Waits while the room for a new connection, stream or watch is only lent to transit, to calls or to the backlog.
    pub async fn wait_for_room(&self, time_limit: Duration) {
        let is_lent = || {
            let lasting = || self.lasting_bytes() + ROOM_BYTES + 2 * self.shares().reserve();
            !self.has_room(|held| held.kept += ROOM_BYTES) && lasting() <= self.plan().clients_max
        };
        if is_lent() {
            let deadline = Instant::now() + time_limit;
            while is_lent() && Instant::now() < deadline {
                self.0.unmeasured.record_shortage();
                // Boxed, because nearly no caller waits.
                Box::pin(sleep(ROOM_INTERVAL)).await;
            }
        }
    }

    /// Never refuses, so that probes are answered.
    pub fn book_connection(&self) -> BookedConnection {
        let fits = self.has_room(|held| held.connections += CONNECTION_BYTES);
        if !fits {
            self.0.unmeasured.record_shortage();
        }
        let connections = &self.0.resident.connections;
        connections.fetch_add(CONNECTION_BYTES, Relaxed);
        BookedConnection {
            memory: self.clone(),
            fits,
        }
    }
}

impl Drop for BookedConnection {
    fn drop(&mut self) {
        let connections = &self.memory.0.resident.connections;
        connections.fetch_sub(CONNECTION_BYTES, Relaxed);
    }
}
