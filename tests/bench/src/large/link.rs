//! A slow link to a member's peer port that breaks at given amounts of data.

use std::net::{Ipv4Addr, TcpListener as StdListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep_until};

const BUFFER_BYTES: usize = 64 << 10;
/// After a pause, the link can send this much of its time at once.
const BURST: Duration = Duration::from_millis(20);

/// Dropping it closes the link.
pub struct Link {
    shared: Arc<Shared>,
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
        let listener = StdListener::bind((Ipv4Addr::LOCALHOST, from))?;
        listener.set_nonblocking(true)?;
        let (bytes, free_at, broken) =
            (AtomicU64::new(0), Mutex::new(Instant::now()), Notify::new());
        let shared = Arc::new(Shared {
            bytes_per_second,
            breaks_at,
            bytes,
            free_at,
            broken,
        });
        runtime.spawn(accept(listener, to, shared.clone()));
        Ok(Link {
            shared,
            _runtime: runtime,
        })
    }

    /// The bytes that the member has received.
    pub fn bytes(&self) -> u64 {
        self.shared.bytes.load(Relaxed)
    }
}

async fn accept(listener: StdListener, to: u16, shared: Arc<Shared>) -> Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        tokio::spawn(forward(listener.accept().await?.0, to, shared.clone()));
    }
}

async fn forward(mut near: TcpStream, to: u16, shared: Arc<Shared>) -> Result<()> {
    let mut far = TcpStream::connect((Ipv4Addr::LOCALHOST, to)).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let ((mut near_reader, mut near_writer), (mut far_reader, mut far_writer)) =
        (near.split(), far.split());
    let slowly = async {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let count @ 1.. = near_reader.read(&mut buffer).await? {
            shared.pass(count as u64).await;
            far_writer.write_all(&buffer[..count]).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = slowly => ended,
        ended = tokio::io::copy(&mut far_reader, &mut near_writer) => Ok(ended.map(drop)?),
        () = shared.broken.notified() => Ok(()),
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
