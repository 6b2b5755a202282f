//! Connects to a host that may have several addresses.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::resolver::{ResolveError, Resolver};
use crate::socket::set_tcp_options;

/// If an address has not answered after this time, the next address is tried in parallel (RFC 8305).
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);

impl Resolver {
    /// Connects to the address that answers first. There is no timeout: the caller sets one.
    pub async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let stream = connect_to_first(|| self.lookup(host), port).await?;
        set_tcp_options(&stream)?;
        Ok(stream)
    }
}

/// Connects to the address that answers first. As long as no address answers, this function calls
/// `lookup` again to find new addresses: a pod that was replaced has a new address, and its old
/// address does not answer, not even with an error.
async fn connect_to_first<F>(lookup: impl Fn() -> F, port: u16) -> io::Result<TcpStream>
where
    F: Future<Output = Result<Vec<IpAddr>, ResolveError>>,
{
    let mut addresses = lookup().await.map_err(io::Error::other)?;
    let mut next_index = 0;
    let mut last_error = io::Error::other("the host has no address");
    // Dropping the set ends the attempts that are still running.
    let mut attempts = JoinSet::new();
    loop {
        if let Some(address) = addresses.get(next_index) {
            attempts.spawn(TcpStream::connect((*address, port)));
            next_index += 1;
        }
        let has_tried_all = next_index == addresses.len();
        let more_addresses = async {
            sleep(NEXT_ADDRESS_DELAY).await;
            match has_tried_all {
                true => lookup().await.unwrap_or_default(),
                false => Vec::new(),
            }
        };
        tokio::select! {
            first = attempts.join_next() => match first {
                Some(Ok(Ok(stream))) => return Ok(stream),
                Some(Ok(Err(error))) => last_error = error,
                Some(Err(error)) => last_error = io::Error::other(error),
                None => return Err(last_error),
            },
            mut found = more_addresses => {
                found.retain(|address| !addresses.contains(address));
                addresses.extend(found);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::net::Ipv6Addr;

    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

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
        let lookup = || std::future::ready(Ok(vec![next_answer.replace(new.ip())]));
        let stream = connect_to_first(lookup, new.port()).await.unwrap();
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
