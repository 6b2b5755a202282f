//! A TCP relay between two ports of loopback. A [`Link`] decides what happens to the bytes of each connection.

use std::future::pending;
use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

const BUFFER_BYTES: usize = 64 << 10;
/// The most delayed bytes in one direction of a connection, like the window of TCP.
const WINDOW_BYTES: usize = 8 << 20;

/// The direction of bytes on a connection. The dialler has opened the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    FromDialler,
    ToDialler,
}

/// What the relay does with bytes that it has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Forward,
    Close,
}

/// The faults of one connection.
pub trait Link: Send + Sync + 'static {
    /// Whether the relay connects the dialler to the target. If not, it closes the connection.
    fn admits(&self, _dialler: &TcpStream) -> impl Future<Output = io::Result<bool>> + Send {
        async { Ok(true) }
    }

    /// The bytes wait until this returns. No bytes mean that the sender has closed the connection.
    fn pass(&self, flow: Flow, bytes: &[u8]) -> impl Future<Output = Action> + Send;

    /// How long bytes travel after they have passed. They do not hold back later bytes.
    /// The end of the connection travels as long.
    fn delay(&self) -> Duration {
        Duration::ZERO
    }

    /// The relay closes the connection when this returns.
    fn broken(&self) -> impl Future<Output = ()> + Send {
        pending()
    }
}

/// A link without faults that has this delay in each direction.
#[derive(Clone, Copy, Debug)]
pub struct Delayed(pub Duration);

impl Link for Delayed {
    async fn pass(&self, _flow: Flow, _bytes: &[u8]) -> Action {
        Action::Forward
    }

    fn delay(&self) -> Duration {
        self.0
    }
}

/// Forwards connections until it is dropped.
#[derive(Debug)]
pub struct Relay {
    accept_task: JoinHandle<()>,
}

impl Relay {
    /// Calls `new_link` for each connection.
    pub fn start<L: Link>(
        listen_port: u16,
        target_port: u16,
        mut new_link: impl FnMut() -> L + Send + 'static,
    ) -> Result<Relay> {
        let socket = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, listen_port));
        let socket = socket.with_context(|| format!("cannot listen on port {listen_port}"))?;
        socket.set_nonblocking(true)?;
        let listener = TcpListener::from_std(socket)?;
        let accept_task = tokio::spawn(async move {
            // All connections end with this task.
            let mut connections = JoinSet::new();
            while let Ok((dialler, _)) = listener.accept().await {
                connections.spawn(forward(dialler, target_port, new_link()));
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(Relay { accept_task })
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.accept_task.abort();
    }
}

/// Closes both directions when one of them ends, as many proxies do.
async fn forward(mut from: TcpStream, target_port: u16, link: impl Link) -> io::Result<()> {
    if !link.admits(&from).await? {
        return Ok(());
    }
    let mut to = TcpStream::connect((Ipv4Addr::LOCALHOST, target_port)).await?;
    from.set_nodelay(true).and(to.set_nodelay(true))?;
    let (from_reader, from_writer) = from.split();
    let (to_reader, to_writer) = to.split();
    tokio::select! {
        () = copy(from_reader, to_writer, Flow::FromDialler, &link) => {}
        () = copy(to_reader, from_writer, Flow::ToDialler, &link) => {}
        () = link.broken() => {}
    }
    Ok(())
}

async fn copy(mut reader: ReadHalf<'_>, mut writer: WriteHalf<'_>, flow: Flow, link: &impl Link) {
    let window = Semaphore::new(WINDOW_BYTES);
    let (sender, mut in_flight) = mpsc::unbounded_channel();
    let read = async {
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let length = reader.read(&mut buffer).await.unwrap_or(0);
            let bytes = match link.pass(flow, &buffer[..length]).await {
                Action::Forward => buffer[..length].to_vec(),
                Action::Close => Vec::new(),
            };
            let is_end = bytes.is_empty();
            let delay = link.delay();
            let arrival = (!delay.is_zero()).then(|| Instant::now() + delay);
            // A link without a delay has no bytes in flight, so a slow receiver slows the sender at once.
            let share = arrival.map_or(WINDOW_BYTES, |_| length);
            let permit = window.acquire_many(share as u32).await;
            if sender.send((arrival, bytes, permit)).is_err() || is_end {
                return pending().await;
            }
        }
    };
    let write = async {
        while let Some((arrival, bytes, _permit)) = in_flight.recv().await {
            if let Some(arrival) = arrival {
                sleep_until(arrival).await;
            }
            if bytes.is_empty() {
                return;
            }
            if writer.write_all(&bytes).await.is_err() {
                // The receiver has closed. The other direction passes that on, if its link works.
                return pending().await;
            }
        }
    };
    tokio::select! {
        biased;
        () = read => {}
        () = write => {}
    }
}
