//! The network as one member sees it.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, pending};
use mainstay_raft::SimulatedNetwork;
use mainstay_transport::{BoxedReader, BoxedWriter};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::sleep;

use super::{Connection, EndState, Network};
use crate::climate::HOSTS;
use crate::weather::{NewConnections, Power};

/// Linux repeats the first packet of a connection after this time, and then doubles it.
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// One for TCP, and one for TLS.
const HANDSHAKE_ROUND_TRIPS: u32 = 2;

pub type SharedNetwork = Arc<Mutex<Network>>;

pub fn peer_url(host: usize) -> String {
    format!("http://m{host}:2380")
}

pub struct Interface {
    network: SharedNetwork,
    host: usize,
    accepted: tokio::sync::Mutex<UnboundedReceiver<Socket>>,
}

impl Interface {
    pub fn listen(network: SharedNetwork, host: usize) -> Interface {
        let (sender, accepted) = unbounded_channel();
        network.lock().listeners[host] = Some(sender);
        Interface {
            network,
            host,
            accepted: accepted.into(),
        }
    }
}

impl SimulatedNetwork for Interface {
    fn connect(&self, url: &str) -> BoxFuture<'static, io::Result<(BoxedReader, BoxedWriter)>> {
        let to = (0..HOSTS).find(|host| peer_url(*host) == url);
        let (network, from) = (self.network.clone(), self.host);
        Box::pin(async move { connect(network, from, to.ok_or(ErrorKind::NotFound)?).await })
    }

    fn accept(&self) -> BoxFuture<'_, (BoxedReader, BoxedWriter)> {
        Box::pin(async {
            match self.accepted.lock().await.recv().await {
                Some(socket) => socket.split(),
                None => pending().await,
            }
        })
    }
}

async fn connect(
    network: SharedNetwork,
    from: usize,
    to: usize,
) -> io::Result<(BoxedReader, BoxedWriter)> {
    let mut pause = FIRST_RETRY_PAUSE;
    while first_packet(&network.lock(), from, to) == NewConnections::Lost {
        sleep(pause).await;
        pause *= 2;
    }
    let round_trip = network.lock().weather.round_trip(from, to);
    let passes = first_packet(&network.lock(), from, to) == NewConnections::Pass;
    sleep(round_trip * if passes { HANDSHAKE_ROUND_TRIPS } else { 1 }).await;
    let listener = network.lock().listeners[to].clone();
    let listener = listener
        .filter(|_| passes)
        .ok_or(ErrorKind::ConnectionRefused)?;
    let number = network.lock().open(from, to);
    let [near, far] = [0, 1].map(|side| Socket {
        network: network.clone(),
        number,
        side,
    });
    listener
        .send(far)
        .map_err(|_| ErrorKind::ConnectionRefused)?;
    Ok(near.split())
}

fn first_packet(network: &Network, from: usize, to: usize) -> NewConnections {
    let (links, hosts) = (&network.weather.links, &network.weather.hosts);
    match links[from][to].is_cut || links[to][from].is_cut || hosts[to].power == Power::Off {
        true => NewConnections::Lost,
        false => links[from][to].new_connections,
    }
}

pub struct Socket {
    network: SharedNetwork,
    number: u64,
    side: usize,
}

impl Socket {
    fn split(self) -> (BoxedReader, BoxedWriter) {
        let (reader, writer) = tokio::io::split(self);
        (Box::new(reader), Box::new(writer))
    }

    fn poll<T>(&self, call: impl FnOnce(&mut Connection) -> Poll<T>) -> Poll<io::Result<T>> {
        match self.network.lock().connections.get_mut(&self.number) {
            Some(connection) if connection.ends[self.side].state == EndState::Open => {
                call(connection).map(Ok)
            }
            _ => Poll::Ready(Err(ErrorKind::ConnectionReset.into())),
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll(|connection| connection.pipes[1 - self.side].poll_read(context, buffer))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll(|connection| connection.pipes[self.side].poll_write(context, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|connection| {
            connection.pipes[self.side].shut_down();
            Poll::Ready(())
        })
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Some(connection) = self.network.lock().connections.get_mut(&self.number) {
            connection.close(self.side);
        }
    }
}
