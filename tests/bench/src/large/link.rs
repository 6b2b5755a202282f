//! A slow link to a member's peer port that breaks at given amounts of data.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::Result;
use mainstay_network::relay::{self, Action, Flow, Relay};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep_until};

/// After a pause, the link can send this much of its time at once.
const BURST: Duration = Duration::from_millis(20);

/// Dropping it closes the link.
pub struct Link {
    shared: Arc<Shared>,
    _relay: Relay,
    _runtime: Runtime,
}

struct Shared {
    bytes_per_second: f64,
    breaks_at: Vec<u64>,
    bytes: AtomicU64,
    /// When the bytes so far have passed.
    free_at: Mutex<Instant>,
    broken: Notify,
}

impl Link {
    /// Forwards `from` to `to`. All connections end when the bytes to `to` pass one of `breaks_at`.
    pub fn open(from: u16, to: u16, bytes_per_second: f64, breaks_at: Vec<u64>) -> Result<Link> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let shared = Arc::new(Shared {
            bytes_per_second,
            breaks_at,
            bytes: AtomicU64::new(0),
            free_at: Mutex::new(Instant::now()),
            broken: Notify::new(),
        });
        let for_relay = shared.clone();
        let new_link = move || Connection(for_relay.clone());
        let relay = runtime.block_on(async { Relay::start(from, to, new_link) })?;
        Ok(Link {
            shared,
            _relay: relay,
            _runtime: runtime,
        })
    }

    /// The bytes that the member has received.
    pub fn bytes(&self) -> u64 {
        self.shared.bytes.load(Relaxed)
    }
}

struct Connection(Arc<Shared>);

impl relay::Link for Connection {
    async fn pass(&self, flow: Flow, bytes: &[u8]) -> Action {
        if flow == Flow::FromDialler {
            self.0.pass(bytes.len() as u64).await;
        }
        Action::Forward
    }

    async fn broken(&self) {
        self.0.broken.notified().await;
    }
}

impl Shared {
    async fn pass(&self, bytes: u64) {
        let before = self.bytes.fetch_add(bytes, Relaxed);
        if self
            .breaks_at
            .iter()
            .any(|at| (before..before + bytes).contains(at))
        {
            self.broken.notify_waiters();
        }
        let mut free_at = self.free_at.lock().await;
        let time = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second);
        let until = (*free_at).max(Instant::now() - BURST) + time;
        *free_at = until;
        drop(free_at);
        if until > Instant::now() {
            sleep_until(until).await;
        }
    }
}
