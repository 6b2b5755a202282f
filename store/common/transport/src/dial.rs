//! Connects to a host that may have several addresses.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::resolver::{Addresses, CONNECT_PATIENCE, PATIENCE, ResolveError, Resolver};
use crate::socket::set_tcp_options;

/// If an address has not answered after this time, the next address is tried in parallel (RFC 8305).
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);
/// All addresses of a name are tried within this time, however many there are. Members give up a
/// connection after a second.
const ALL_ADDRESSES_TIME: Duration = Duration::from_millis(500);

impl Resolver {
    /// A resolver whose connections have `source` as their local address, if it is given.
    pub fn with_source(&self, source: Option<IpAddr>) -> Resolver {
        let mut resolver = self.clone();
        resolver.source = source;
        resolver
    }

    /// Connects to the address that answers first. There is no timeout: the caller sets one.
    pub async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let stream =
            connect_to_first(|patience| self.addresses(host, patience), port, self.source).await?;
        set_tcp_options(&stream)?;
        Ok(stream)
    }
}

/// Connects to the address that answers first. As long as no address answers, this function calls
/// `lookup` again to find new addresses: a pod that was replaced has a new address, and its old
/// address does not answer, not even with an error.
async fn connect_to_first<F>(
    lookup: impl Fn(Duration) -> F,
    port: u16,
    source: Option<IpAddr>,
) -> io::Result<TcpStream>
where
    F: Future<Output = Result<Addresses, ResolveError>>,
{
    let Addresses {
        list: mut addresses,
        mut is_provisional,
    } = lookup(CONNECT_PATIENCE).await.map_err(io::Error::other)?;
    let mut next_index = 0;
    let mut last_error = io::Error::other("the host has no address");
    // Dropping the set ends the attempts that are still running.
    let mut attempts = JoinSet::new();
    loop {
        if let Some(address) = addresses.get(next_index) {
            attempts.spawn(connect_one(source, SocketAddr::new(*address, port)));
            next_index += 1;
        }
        let (has_tried_all, count) = (next_index == addresses.len(), addresses.len());
        let more_addresses = async {
            if has_tried_all {
                sleep(NEXT_ADDRESS_DELAY).await;
                lookup(CONNECT_PATIENCE).await.unwrap_or_default()
            } else {
                sleep(next_address_delay(count)).await;
                Addresses::default()
            }
        };
        let mut found = tokio::select! {
            first = attempts.join_next() => match first {
                Some(Ok(Ok(stream))) => return Ok(stream),
                Some(Ok(Err(error))) => {
                    last_error = error;
                    continue;
                }
                Some(Err(error)) => return Err(io::Error::other(error)),
                // A slow name server may still report a better address.
                None if std::mem::take(&mut is_provisional) => {
                    lookup(PATIENCE).await.unwrap_or_default()
                }
                None => return Err(last_error),
            },
            found = more_addresses => found,
        };
        found.list.retain(|address| !addresses.contains(address));
        addresses.extend(found.list);
    }
}

fn next_address_delay(addresses: usize) -> Duration {
    let addresses = u32::try_from(addresses).unwrap_or(u32::MAX);
    NEXT_ADDRESS_DELAY.min(ALL_ADDRESSES_TIME / addresses.max(1))
}

async fn connect_one(source: Option<IpAddr>, to: SocketAddr) -> io::Result<TcpStream> {
    let Some(source) = source else {
        return TcpStream::connect(to).await;
    };
    let socket = if source.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    socket.bind(SocketAddr::new(source, 0)).map_err(|error| {
        io::Error::new(
            error.kind(),
            format!("cannot use the local address {source}: {error}"),
        )
    })?;
    socket.connect(to).await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::{Ready, ready};
    use std::net::Ipv6Addr;

    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_connection_comes_from_the_given_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, source) = (
            listener.local_addr().unwrap().port(),
            IpAddr::from([127, 0, 0, 9]),
        );
        let resolver = Resolver::system().unwrap().with_source(Some(source));
        let _stream = resolver.connect("127.0.0.1", port).await.unwrap();
        assert_eq!(listener.accept().await.unwrap().1.ip(), source);
    }

    fn answer(list: Vec<IpAddr>, is_provisional: bool) -> Ready<Result<Addresses, ResolveError>> {
        ready(Ok(Addresses {
            list,
            is_provisional,
        }))
    }

    #[test]
    fn all_addresses_are_tried_in_half_of_a_members_timeout() {
        for count in 1..100 {
            let last_starts = next_address_delay(count) * (count as u32 - 1);
            assert!(last_starts <= Duration::from_millis(500), "{count}");
        }
    }

    #[tokio::test]
    async fn a_late_address_is_tried_after_the_others_have_refused() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let late = listener.local_addr().unwrap();
        let lookup = |patience| {
            if patience == PATIENCE {
                answer(vec![late.ip()], false)
            } else {
                answer(vec![[127, 0, 0, 77].into()], true)
            }
        };
        let stream = connect_to_first(lookup, late.port(), None).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), late);
    }

    #[tokio::test]
    async fn a_new_address_is_tried_while_the_old_one_does_not_answer() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let new = listener.local_addr().unwrap();
        let old = std::net::SocketAddr::from(([127, 0, 0, 2], new.port()));
        // Linux does not answer while the backlog of a listener is full.
        let silent_socket = TcpSocket::new_v4().unwrap();
        silent_socket.bind(old).unwrap();
        let _silent_listener = silent_socket.listen(0).unwrap();
        let _in_backlog = TcpStream::connect(old).await.unwrap();
        let next_answer = Cell::new(old.ip());
        let lookup = |_| answer(vec![next_answer.replace(new.ip())], false);
        let stream = connect_to_first(lookup, new.port(), None).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), new);
    }

    #[tokio::test]
    async fn every_address_of_a_name_is_tried() {
        let resolver = Resolver::system().unwrap();
        let listener = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let stream = resolver.connect("localhost", port).await.unwrap();
        assert_eq!(
            stream.peer_addr().unwrap().to_string(),
            format!("[::1]:{port}")
        );
        drop(listener);
        let error = resolver.connect("localhost", port).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
