//! A TCP relay in front of the peer port of one member. It simulates a load balancer or a service
//! mesh: the member advertises one address and listens on another. It also breaks links
//! ([`crate::links`]). For that, it reads which member has opened a connection.

use std::{io, net::Ipv4Addr, sync::OnceLock, time::Duration};

use anyhow::Context;
use rand::{Rng, SeedableRng, rngs::StdRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;

use crate::links::{Break, Links, State};

const BUFFER_BYTES: usize = 64 << 10;

/// The share of packets that a lossy link loses.
const LOSS: f64 = 0.2;
/// Linux waits this long before the first retransmission, and twice as long before each next one.
const RETRANSMISSION: Duration = Duration::from_millis(200);
/// A connection breaks if the same packet is lost this many times.
const LOSSES_MAX: u32 = 3;

/// Forwards connections until it is dropped.
#[derive(Debug)]
pub struct Relay {
    accept_task: JoinHandle<()>,
}

/// The member behind a relay.
#[derive(Clone, Debug)]
pub struct Target {
    pub member: usize,
    pub port: u16,
    pub links: Links,
    /// Decides which packets are lost.
    pub seed: u64,
}

impl Relay {
    /// Listens on one port of loopback and connects to another.
    ///
    /// # Errors
    /// If the port is in use.
    pub fn start(listen_port: u16, target: Target) -> anyhow::Result<Relay> {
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
async fn accept(listener: TcpListener, mut target: Target) {
    let mut connections = JoinSet::new();
    while let Ok((from, _)) = listener.accept().await {
        target.seed = target.seed.wrapping_add(1);
        let connection = Relayed {
            target: target.clone(),
            dialler: OnceLock::new(),
        };
        connections.spawn(async move { connection.run(from).await });
        while connections.try_join_next().is_some() {}
    }
}

/// The direction of bytes on a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    FromDialler,
    ToDialler,
}

/// One relayed connection.
struct Relayed {
    target: Target,
    /// The id of the member that has opened the connection, as soon as it is known.
    dialler: OnceLock<u64>,
}

impl Relayed {
    /// Closes both directions when one of them ends, as many proxies do.
    async fn run(&self, mut from: TcpStream) -> io::Result<()> {
        let mut first = [0; 1024];
        let length = from.peek(&mut first).await?;
        self.identify(&first[..length]);
        if self.wait_passable(Flow::FromDialler).await == Some(Break::Cut) {
            return Ok(());
        }
        let mut to = TcpStream::connect((Ipv4Addr::LOCALHOST, self.target.port)).await?;
        from.set_nodelay(true).and(to.set_nodelay(true))?;
        let ((from_reader, from_writer), (to_reader, to_writer)) = (from.split(), to.split());
        let mut state = self.target.links.subscribe();
        let is_cut = |state: &State| self.link(state, Flow::FromDialler) == Some(Break::Cut);
        tokio::select! {
            () = self.copy(from_reader, to_writer, Flow::FromDialler) => {}
            () = self.copy(to_reader, from_writer, Flow::ToDialler) => {}
            _ = state.wait_for(is_cut) => {}
        }
        Ok(())
    }

    async fn copy(&self, mut reader: ReadHalf<'_>, mut writer: WriteHalf<'_>, flow: Flow) {
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut random = StdRng::seed_from_u64(self.target.seed ^ ((flow as u64) << 32));
        loop {
            let length = reader.read(&mut buffer).await.unwrap_or(0);
            if flow == Flow::FromDialler {
                self.identify(&buffer[..length]);
            }
            // A black hole also hides that the sender has closed the connection.
            match self.wait_passable(flow).await {
                _ if length == 0 => return,
                Some(Break::Cut) if flow == Flow::FromDialler => return,
                Some(Break::Slow {
                    delay,
                    bytes_per_second,
                }) => sleep(delay + Duration::from_secs(length as u64) / bytes_per_second).await,
                Some(Break::Lossy) => {
                    let losses = (0..LOSSES_MAX).take_while(|_| random.random_bool(LOSS));
                    let losses = losses.count() as u32;
                    sleep(RETRANSMISSION * ((1 << losses) - 1)).await;
                    if losses == LOSSES_MAX {
                        return;
                    }
                }
                _ => {}
            }
            if writer.write_all(&buffer[..length]).await.is_err() {
                // The receiver has closed. The other direction passes that on, if its link works.
                return std::future::pending().await;
            }
        }
    }

    /// Waits while the link is a black hole, and returns its state after that.
    async fn wait_passable(&self, flow: Flow) -> Option<Break> {
        let mut state = self.target.links.subscribe();
        let passable = state.wait_for(|state| self.link(state, flow) != Some(Break::BlackHole));
        let state = passable.await.ok()?;
        self.link(&state, flow)
    }

    fn link(&self, state: &State, flow: Flow) -> Option<Break> {
        let dialler = state.index_of(*self.dialler.get()?)?;
        match flow {
            Flow::FromDialler => state.get(dialler, self.target.member),
            Flow::ToDialler => state.get(self.target.member, dialler),
        }
    }

    fn identify(&self, bytes: &[u8]) {
        if self.dialler.get().is_none()
            && let Some(id) = sender_id(bytes)
        {
            self.dialler.get_or_init(|| id);
        }
    }
}

/// The sender's id in Mainstay's preamble, or in the head of one of etcd's HTTP requests.
///
/// etcd's raft messages all have the id. Its probes, version requests and forwarded lease requests
/// do not, so they pass a broken link. A raft message may follow a probe on the same connection.
fn sender_id(bytes: &[u8]) -> Option<u64> {
    if bytes.starts_with(b"MSTY") {
        return Some(u64::from_be_bytes(bytes.get(14..22)?.try_into().ok()?));
    }
    let head = String::from_utf8_lossy(&bytes[..bytes.len().min(1024)]);
    let (_, rest) = head.split_once("\r\nX-Server-From: ")?;
    u64::from_str_radix(rest.split_once('\r')?.0, 16).ok()
}

#[cfg(test)]
mod tests {
    use mainstay_harness::ports::free_port;
    use tokio::time::timeout;

    use super::*;

    const HELLO: &[u8] = b"GET /raft HTTP/1.1\r\nX-Server-From: a1\r\n\r\n";

    /// Member 0 opens a connection to member 1. Returns the relay, and the two ends.
    async fn connect(links: &Links) -> (Relay, TcpStream, TcpStream) {
        links.set_ids(vec![0xa1, 0xb2]);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let target = Target {
            member: 1,
            port: listener.local_addr().unwrap().port(),
            links: links.clone(),
            seed: 0,
        };
        let port = free_port().unwrap();
        let relay = Relay::start(port, target).unwrap();
        let mut dialler = TcpStream::connect((Ipv4Addr::LOCALHOST, port))
            .await
            .unwrap();
        dialler.write_all(HELLO).await.unwrap();
        let (mut acceptor, _) = listener.accept().await.unwrap();
        acceptor.read_exact(&mut [0; HELLO.len()]).await.unwrap();
        (relay, dialler, acceptor)
    }

    #[tokio::test]
    async fn a_cut_closes_only_the_connections_that_the_first_member_opened() {
        let links = Links::default();
        let (_relay, mut dialler, mut acceptor) = connect(&links).await;
        links.set(1, 0, Break::Cut);
        acceptor.write_u8(7).await.unwrap();
        assert_eq!(dialler.read_u8().await.unwrap(), 7);
        links.set(0, 1, Break::Cut);
        assert!(dialler.read_u8().await.is_err());
    }

    #[tokio::test]
    async fn a_black_hole_holds_back_one_direction_until_the_repair() {
        let links = Links::default();
        let (_relay, mut dialler, mut acceptor) = connect(&links).await;
        links.set(1, 0, Break::BlackHole);
        acceptor.write_u8(7).await.unwrap();
        dialler.write_u8(8).await.unwrap();
        assert_eq!(acceptor.read_u8().await.unwrap(), 8);
        let early = timeout(Duration::from_millis(100), dialler.read_u8()).await;
        assert!(early.is_err());
        links.repair();
        assert_eq!(dialler.read_u8().await.unwrap(), 7);
    }
}
