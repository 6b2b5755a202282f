//! The connection limits. Clients, metrics and peers have separate limits, so that none of them can block another,
//! and liveness probes work even if too many clients connect.

use std::sync::Arc;

use mainstay_admission::memory::CONNECTION_BYTES;
use mainstay_api::{Limits, RefusalCounters};
use mainstay_transport::{ConnectionLimit, ConnectionLimiter};

use super::handshake::OpenTimeouts;
use crate::process::open_files::OpenFiles;

/// Largest number of client connections that have not received a response yet. It is high enough for a thousand
/// clients that reconnect at the same time.
const CLIENT_PENDING_MAX: usize = 2048;

/// Largest number of connections to a process that is not ready and serves only probes.
const NOT_READY_CONNECTIONS_MAX: usize = 256;

/// The limits that all client and metrics listeners share.
pub struct ListenerLimits {
    pub client: ConnectionLimiter,
    pub metrics: ConnectionLimiter,
    pub timeouts: OpenTimeouts,
}

impl ListenerLimits {
    /// `--max-client-connections` is lowered if the process is not allowed to open enough files.
    pub fn new(refusals: &RefusalCounters, limits: &Limits) -> ListenerLimits {
        let in_memory = limits.memory.plan().connections_max / CONNECTION_BYTES;
        let files = OpenFiles::of_this_process();
        let pending = (limits.connections.min(in_memory) / 2)
            .clamp(CLIENT_PENDING_MAX / 8, CLIENT_PENDING_MAX)
            .min(files.clients / 4);
        let active = limits.connections.min(files.clients - pending);
        let limit = |name, max| ConnectionLimit {
            max,
            refused: refusals.counter(name),
        };
        ListenerLimits {
            client: ConnectionLimiter::new(
                "client",
                limit("client_connections_pending", pending),
                limit("client_connections", active),
            ),
            metrics: ConnectionLimiter::new(
                "metrics",
                limit("metrics_connections_pending", 2 * files.listener),
                limit("metrics_connections", files.listener),
            ),
            timeouts: OpenTimeouts::new(refusals),
        }
    }
}

/// The limits that all peer listeners share. A connection is pending until it has sent its cluster id.
pub fn peer_limiter(refusals: &RefusalCounters) -> ConnectionLimiter {
    let limit = |name| ConnectionLimit {
        max: OpenFiles::of_this_process().listener,
        refused: refusals.counter(name),
    };
    ConnectionLimiter::new(
        "peer",
        limit("peer_connections_pending"),
        limit("peer_connections"),
    )
}

/// The limit for a process that is not ready. If there are too many connections, the limiter finds the client
/// network with the most connections and closes the oldest of them.
pub fn not_ready_limiter() -> ConnectionLimiter {
    let limit = ConnectionLimit {
        max: NOT_READY_CONNECTIONS_MAX,
        refused: Arc::default(),
    };
    ConnectionLimiter::new("waiting", limit.clone(), limit)
}
