//! A TCP relay between members. It simulates a load balancer or a service mesh: a member advertises
//! one address and listens on another.

use std::net::Ipv4Addr;

use anyhow::Context;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

const BUFFER_BYTES: usize = 64 << 10;

/// Forwards connections until it is dropped.
#[derive(Debug)]
pub struct Relay {
    accept_task: JoinHandle<()>,
}

impl Relay {
    /// Listens on one port of loopback and connects to another.
    ///
    /// # Errors
    /// If the port is in use.
    pub fn start(listen_port: u16, target: u16) -> anyhow::Result<Relay> {
        let socket = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, listen_port));
        let socket = socket.with_context(|| format!("cannot listen on port {listen_port}"))?;
        socket.set_nonblocking(true)?;
        let accept_task = tokio::spawn(accept(TcpListener::from_std(socket)?, target));
        Ok(Relay { accept_task })
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.accept_task.abort();
    }
}

/// Accepts connections. All relayed connections end when this task ends.
async fn accept(listener: TcpListener, target: u16) {
    let mut connections = JoinSet::new();
    while let Ok((from, _)) = listener.accept().await {
        connections.spawn(relay(from, target));
        while connections.try_join_next().is_some() {}
    }
}

/// Relays one connection. Closes both directions when one of them ends, as many proxies do.
async fn relay(from: TcpStream, target: u16) {
    let Ok(to) = TcpStream::connect((Ipv4Addr::LOCALHOST, target)).await else {
        return;
    };
    if from.set_nodelay(true).and(to.set_nodelay(true)).is_err() {
        return;
    }
    let (from_reader, from_writer) = from.into_split();
    let (to_reader, to_writer) = to.into_split();
    tokio::select! {
        () = copy(from_reader, to_writer) => {}
        () = copy(to_reader, from_writer) => {}
    }
}

async fn copy(mut reader: OwnedReadHalf, mut writer: OwnedWriteHalf) {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let Ok(length @ 1..) = reader.read(&mut buffer).await {
        if writer.write_all(&buffer[..length]).await.is_err() {
            return;
        }
    }
}
