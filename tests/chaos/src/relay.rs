//! A TCP relay in front of the peer port of one member. It simulates a load balancer or a service
//! mesh: the member advertises one address and listens on another. It also breaks and delays links
//! ([`crate::links`]). For that, it reads which member has opened a connection.

use std::{io, sync::OnceLock, time::Duration};

use mainstay_harness::member::Member;
use mainstay_network::relay::{Action, Flow, Link, Relay};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{net::TcpStream, sync::Mutex, time::sleep};

use crate::links::{Break, Links, State};

/// The share of packets that a lossy link loses.
const LOSS: f64 = 0.2;
/// Linux waits this long before the first retransmission, and twice as long before each next one.
const RETRANSMISSION: Duration = Duration::from_millis(200);
/// A connection breaks if the same packet is lost this many times.
const LOSSES_MAX: u32 = 3;

/// The member behind a relay.
#[derive(Clone, Debug)]
pub struct Target {
    pub member: usize,
    pub port: u16,
    pub links: Links,
    /// Decides which packets are lost.
    pub seed: u64,
}

/// Takes over the peer port of `member`, which then listens on the port of `target`.
///
/// # Errors
/// If the port is in use.
pub fn put_before(member: &mut Member, target: Target) -> anyhow::Result<Relay> {
    let url = format!("http://127.0.0.1:{}", target.port);
    member.set_flags([format!("--listen-peer-urls={url}")]);
    start(member.peer_port, target)
}

/// Listens on one port of loopback and connects to another.
fn start(listen_port: u16, mut target: Target) -> anyhow::Result<Relay> {
    Relay::start(listen_port, target.port, move || {
        target.seed = target.seed.wrapping_add(1);
        let random = |flow: u64| Mutex::new(StdRng::seed_from_u64(target.seed ^ (flow << 32)));
        Relayed {
            target: target.clone(),
            dialler: OnceLock::new(),
            random: [0, 1].map(random),
        }
    })
}

/// One relayed connection.
struct Relayed {
    target: Target,
    /// The id of the member that has opened the connection, as soon as it is known.
    dialler: OnceLock<u64>,
    /// One for each [`Flow`].
    random: [Mutex<StdRng>; 2],
}

impl Link for Relayed {
    async fn admits(&self, dialler: &TcpStream) -> io::Result<bool> {
        let mut first = [0; 1024];
        let length = dialler.peek(&mut first).await?;
        self.identify(&first[..length]);
        Ok(self.wait_passable(Flow::FromDialler).await != Some(Break::Cut))
    }

    async fn pass(&self, flow: Flow, bytes: &[u8]) -> Action {
        if flow == Flow::FromDialler {
            self.identify(bytes);
        }
        // A black hole also hides that the sender has closed the connection.
        match self.wait_passable(flow).await {
            _ if bytes.is_empty() => return Action::Close,
            Some(Break::Cut) if flow == Flow::FromDialler => return Action::Close,
            Some(Break::Slow {
                delay,
                bytes_per_second,
            }) => sleep(delay + Duration::from_secs(bytes.len() as u64) / bytes_per_second).await,
            Some(Break::Lossy) => {
                let mut random = self.random[flow as usize].lock().await;
                let losses = (0..LOSSES_MAX).take_while(|_| random.random_bool(LOSS));
                let losses = losses.count() as u32;
                sleep(RETRANSMISSION * ((1 << losses) - 1)).await;
                if losses == LOSSES_MAX {
                    return Action::Close;
                }
            }
            _ => {}
        }
        Action::Forward
    }

    fn delay(&self) -> Duration {
        let state = self.target.links.state();
        let dialler = self.dialler(&state);
        dialler.map_or(Duration::ZERO, |it| state.delay(it, self.target.member))
    }

    async fn broken(&self) {
        let mut state = self.target.links.subscribe();
        let is_cut = |state: &State| self.link(state, Flow::FromDialler) == Some(Break::Cut);
        drop(state.wait_for(is_cut).await);
    }
}

impl Relayed {
    /// Waits while the link is a black hole, and returns its state after that.
    async fn wait_passable(&self, flow: Flow) -> Option<Break> {
        let mut state = self.target.links.subscribe();
        let passable = state.wait_for(|state| self.link(state, flow) != Some(Break::BlackHole));
        let state = passable.await.ok()?;
        self.link(&state, flow)
    }

    fn dialler(&self, state: &State) -> Option<usize> {
        state.index_of(*self.dialler.get()?)
    }

    fn link(&self, state: &State, flow: Flow) -> Option<Break> {
        let dialler = self.dialler(state)?;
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
    use std::net::Ipv4Addr;

    use mainstay_harness::ports::free_port;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::time::{Instant, timeout};

    use super::*;
    use crate::links::Regions;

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
        let relay = start(port, target).unwrap();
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
    async fn bytes_between_regions_are_delayed_and_can_be_cut() {
        let (links, round_trip) = (Links::default(), Duration::from_millis(80));
        links.set_regions(Regions {
            first_far: 1,
            round_trip,
        });
        let (_relay, mut dialler, mut acceptor) = connect(&links).await;
        let begin = Instant::now();
        dialler.write_u8(7).await.unwrap();
        assert_eq!(acceptor.read_u8().await.unwrap(), 7);
        acceptor.write_u8(8).await.unwrap();
        assert_eq!(dialler.read_u8().await.unwrap(), 8);
        assert!(begin.elapsed() >= round_trip);
        links.separate_regions(Break::Cut);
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
