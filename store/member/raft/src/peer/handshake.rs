//! Opens one connection to one URL, and exchanges the preambles.

use std::borrow::Cow;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use mainstay_apply::RemovedBy;
use mainstay_proto::peer;
use mainstay_transport::{
    BoxedReader, BoxedWriter, HostUrl, Resolver, Socket, Tls, unix_host, unix_path,
};
use prost::Message;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _};

use super::connection::Connection;
use super::first_data::FirstData;
use super::frame::{self, ConnectionKind, MessageKind, Preamble};
use super::own_place::OwnPlace;
use super::pace::Pace;
use super::protocol::{PROTOCOLS, Protocols};
use super::simulated::SimulatedNetwork;

/// etcd's peer port, for URLs without a port.
const PEER_PORT: u16 = 2380;

/// What this member needs to connect to the others.
#[derive(Clone)]
pub struct Dialler {
    pub resolver: Resolver,
    pub tls: Option<Tls>,
    pub first_data: FirstData,
    pub(crate) own_place: OwnPlace,
    pub(crate) pace: Pace,
    /// Replaces the sockets of this member, also those that it accepts.
    pub simulated: Option<Arc<dyn SimulatedNetwork>>,
}

impl Dialler {
    pub fn new(resolver: Resolver, tls: Option<Tls>, election_timeout: Duration) -> Dialler {
        Dialler {
            resolver,
            tls,
            first_data: FirstData::default(),
            own_place: OwnPlace::default(),
            pace: Pace::new(election_timeout),
            simulated: None,
        }
    }

    async fn connect(&self, url: &str, kind: ConnectionKind) -> io::Result<Connection> {
        let (reader, writer) = match &self.simulated {
            Some(network) => network.connect(url).await?,
            None => open(self, &parse_url(url)?, kind).await?,
        };
        Ok(Connection::new(reader, writer))
    }
}

/// Connects and agrees on a version of the protocol. Returns the other side's preamble too.
pub(crate) async fn negotiate(
    dialler: &Dialler,
    url: &str,
    mut offer: Preamble,
    known: Protocols,
) -> io::Result<(Connection, Preamble)> {
    let result =
        exchange_preambles(dialler.connect(url, offer.kind).await?, url, &offer, known).await;
    // The first releases close the connection without a response if they do not know the offer.
    let is_closed = |error: &io::Error| {
        use io::ErrorKind::{ConnectionReset, UnexpectedEof};
        matches!(error.kind(), UnexpectedEof | ConnectionReset)
    };
    if offer.version > known.oldest && result.as_ref().is_err_and(is_closed) {
        offer.version = known.oldest;
        let oldest =
            exchange_preambles(dialler.connect(url, offer.kind).await?, url, &offer, known).await?;
        // A restart or a proxy closes a connection too. Now that the member answers, a second refusal means something.
        offer.version = known.newest;
        let again =
            exchange_preambles(dialler.connect(url, offer.kind).await?, url, &offer, known).await;
        return if again.as_ref().is_err_and(is_closed) {
            Ok(oldest)
        } else {
            again
        };
    }
    result
}

/// `peer` describes the other side for the log.
pub(super) async fn exchange_preambles(
    mut connection: Connection,
    peer: &str,
    offer: &Preamble,
    known: Protocols,
) -> io::Result<(Connection, Preamble)> {
    frame::write_preamble(&mut connection.writer, offer).await?;
    let response = frame::read_preamble(&mut connection.reader).await?;
    known.accept(offer.version, response.version, peer)?;
    connection.version = response.version;
    Ok((connection, response))
}

pub(super) fn uses_tls(url: &str) -> bool {
    parse_url(url).is_ok_and(|address| address.tls)
}

/// Asks the member at `url` for its cluster id and its member list.
pub async fn fetch_members(dialler: &Dialler, url: &str) -> io::Result<peer::MembersResponse> {
    fetch_members_of(dialler, url, 0, 0).await
}

/// Asks the member at `url` whether `member` was removed from its cluster, and how.
pub async fn fetch_removal(
    dialler: &Dialler,
    url: &str,
    cluster: u64,
    member: u64,
) -> io::Result<Option<RemovedBy>> {
    let offer = Preamble {
        version: PROTOCOLS.newest,
        kind: ConnectionKind::MemberList,
        cluster,
        from: member,
        to: 0,
    };
    let (_, response) = negotiate(dialler, url, offer, PROTOCOLS).await?;
    Ok(response.kind.removed_by())
}

/// Like [`fetch_members`], and tells the process at `url` that this is the URL of member `to`, or that member `from` is about to
/// be forced. 0 says neither.
pub(crate) async fn fetch_members_of(
    dialler: &Dialler,
    url: &str,
    from: u64,
    to: u64,
) -> io::Result<peer::MembersResponse> {
    let offer = Preamble {
        version: PROTOCOLS.newest,
        kind: ConnectionKind::MemberList,
        cluster: 0,
        from,
        to,
    };
    let (connection, _) = negotiate(dialler, url, offer, PROTOCOLS).await?;
    request_members(connection).await
}

/// Follows the preambles of a connection for the member list.
pub(crate) async fn request_members(connection: Connection) -> io::Result<peer::MembersResponse> {
    let Connection {
        mut reader,
        mut writer,
        ..
    } = connection;
    let mut request = BytesMut::new();
    frame::put_frame(
        &mut request,
        MessageKind::Members,
        0,
        &peer::MembersRequest {},
    );
    frame::send(&mut writer, &request).await?;
    let response = frame::read_frame(&mut reader).await?;
    let response = response.ok_or(io::ErrorKind::UnexpectedEof)?;
    peer::MembersResponse::decode(response.payload).map_err(io::Error::other)
}

/// etcd needs five seconds to refuse a preamble, but it answers this request at once, and with a header that Mainstay never sends.
pub(crate) async fn runs_etcd(dialler: &Dialler, url: &str) -> io::Result<bool> {
    const HEAD_BYTES_MAX: u64 = 1024;
    let mut connection = dialler.connect(url, ConnectionKind::MemberList).await?;
    frame::send(&mut connection.writer, b"GET /members HTTP/1.0\r\n\r\n").await?;
    let mut lines = connection.reader.take(HEAD_BYTES_MAX).lines();
    // A member without raft closes the connection.
    while let Ok(Some(line)) = lines.next_line().await
        && !line.is_empty()
    {
        if line.to_ascii_lowercase().starts_with("x-etcd-cluster-id:") {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn open(
    dialler: &Dialler,
    address: &PeerAddress,
    kind: ConnectionKind,
) -> io::Result<(BoxedReader, BoxedWriter)> {
    let stream = match &address.endpoint {
        Endpoint::Host(host, port) => Socket::Tcp(dialler.resolver.connect(host, *port).await?),
        Endpoint::File(path) => Socket::connect_unix(path).await?,
    };
    // This member serves requests on a spare, so the other side must pass the checks of the listener.
    let check = |stream: Option<&_>| match &dialler.tls {
        Some(tls) if kind == ConnectionKind::Spare && !tls.accepts_as_client(stream) => {
            Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "the member has no certificate that allows requests",
            ))
        }
        _ => Ok(()),
    };
    if !address.tls {
        check(None)?;
        return Ok(stream.into_split());
    }
    let Some(tls) = &dialler.tls else {
        return Err(io::Error::other(
            "peer TLS is not configured, but the URL is https",
        ));
    };
    let stream = tls.connect(stream, &address.endpoint.name()).await;
    let stream = stream.map_err(io::Error::other)?;
    check(Some(&stream))?;
    let (reader, writer) = tokio::io::split(stream);
    Ok((Box::new(reader), Box::new(writer)))
}

/// A parsed peer URL.
#[derive(Debug, PartialEq, Eq)]
struct PeerAddress {
    endpoint: Endpoint,
    tls: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Endpoint {
    Host(String, u16),
    /// A unix socket.
    File(PathBuf),
}

impl Endpoint {
    /// The host name that the member's certificate must contain.
    fn name(&self) -> Cow<'_, str> {
        match self {
            Endpoint::Host(host, _) => host.into(),
            Endpoint::File(path) => unix_host(path).into(),
        }
    }
}

fn parse_url(url: &str) -> io::Result<PeerAddress> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
    if let Some(path) = unix_path(url) {
        let tls = url.starts_with("unixs:");
        let endpoint = Endpoint::File(path.to_owned());
        return Ok(PeerAddress { endpoint, tls });
    }
    let parsed = HostUrl::parse(url);
    let parsed = parsed.map_err(|error| invalid(format!("peer URL {url}: {error}")))?;
    let endpoint = Endpoint::Host(parsed.host, parsed.port.unwrap_or(PEER_PORT));
    let tls = parsed.tls;
    Ok(PeerAddress { endpoint, tls })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    use super::*;

    /// The version that a member with versions 1 to 3 uses with a member that responds like this.
    async fn version_with(respond: fn(u8) -> Option<u8>) -> io::Result<u8> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                let offer = frame::read_preamble(&mut socket).await.unwrap();
                if let Some(version) = respond(offer.version) {
                    let response = Preamble { version, ..offer };
                    frame::write_preamble(&mut socket, &response).await.unwrap();
                }
            }
        });
        let dialler = Dialler::new(
            Resolver::system().unwrap(),
            None,
            std::time::Duration::from_secs(1),
        );
        let offer = Preamble {
            version: 3,
            kind: ConnectionKind::Control,
            cluster: 1,
            from: 2,
            to: 3,
        };
        let known = Protocols {
            oldest: 1,
            newest: 3,
        };
        Ok(negotiate(&dialler, &url, offer, known).await?.1.version)
    }

    #[tokio::test]
    async fn a_later_release_finds_a_common_version_with_each_earlier_one() {
        assert_eq!(version_with(Some).await.unwrap(), 3);
        let this_release = |offer| Some(PROTOCOLS.respond(offer, ""));
        assert_eq!(version_with(this_release).await.unwrap(), 3);
        let first_release = |offer| (offer == 1).then_some(1);
        assert_eq!(version_with(first_release).await.unwrap(), 1);
        static HAS_CLOSED: AtomicBool = AtomicBool::new(false);
        let after_a_reset = |offer| HAS_CLOSED.swap(true, Relaxed).then_some(offer);
        assert_eq!(version_with(after_a_reset).await.unwrap(), 3);
        let error = version_with(|_| Some(4)).await.unwrap_err().to_string();
        assert!(
            error.contains("version 4, but this member knows only versions 1 to 3"),
            "{error}"
        );
    }

    #[test]
    fn a_peer_url_contains_a_host_and_port_or_a_socket_path() {
        let check = |url: &str, endpoint: Endpoint, tls| {
            assert_eq!(parse_url(url).unwrap(), PeerAddress { endpoint, tls });
        };
        let host = |host: &str, port| Endpoint::Host(host.to_owned(), port);
        check("http://127.0.0.1:12380", host("127.0.0.1", 12380), false);
        check("https://[::1]:2380", host("::1", 2380), true);
        check("https://etcd.1:443", host("etcd.1", 443), true);
        check(
            "http://member-0.members",
            host("member-0.members", 2380),
            false,
        );
        check("unix:///x", Endpoint::File("/x".into()), false);
        check("unixs://a:1", Endpoint::File("a:1".into()), true);
        for bad in ["unix://", "ftp://a:1", "nonsense"] {
            assert!(parse_url(bad).is_err(), "{bad}");
        }
    }
}
