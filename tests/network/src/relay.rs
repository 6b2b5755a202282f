//! A TCP relay between two ports of loopback. A [`Link`] decides what happens to the bytes of each connection.

use std::future::pending;
use std::io;
use std::net::Ipv4Addr;

use anyhow::{Context, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

const BUFFER_BYTES: usize = 64 << 10;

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

    /// The relay closes the connection when this returns.
    fn broken(&self) -> impl Future<Output = ()> + Send {
        pending()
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
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let length = reader.read(&mut buffer).await.unwrap_or(0);
        let action = link.pass(flow, &buffer[..length]).await;
        if length == 0 || action == Action::Close {
            return;
        }
        if writer.write_all(&buffer[..length]).await.is_err() {
            // The receiver has closed. The other direction passes that on, if its link works.
            return pending().await;
        }
    }
}
