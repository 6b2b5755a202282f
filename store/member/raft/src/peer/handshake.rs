//! Opens one connection to one URL, and exchanges the preambles.

use std::borrow::Cow;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use mainstay_apply::RemovedBy;
use mainstay_ids::{ClusterId, MemberId};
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
use super::protocol::{OlderMembers, PROTOCOL};
use super::simulated::SimulatedNetwork;

/// etcd's peer port, for URLs without a port.
const PEER_PORT: u16 = 2380;

/// What this member needs to connect to the others.
#[derive(Clone)]
pub struct Dialler {
    pub resolver: Resolver,
    pub tls: Option<Tls>,
    pub first_data: FirstData,
    pub older_members: OlderMembers,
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
            older_members: OlderMembers::default(),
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
    offer: Preamble,
) -> io::Result<(Connection, Preamble)> {
    let connection = dialler.connect(url, offer.kind).await?;
    exchange_preambles(dialler, connection, url, &offer).await
}

/// `peer` describes the other side for messages.
pub(super) async fn exchange_preambles(
    dialler: &Dialler,
    mut connection: Connection,
    peer: &str,
    offer: &Preamble,
) -> io::Result<(Connection, Preamble)> {
    frame::write_preamble(&mut connection.writer, offer).await?;
    let response = frame::read_preamble(&mut connection.reader).await?;
    dialler
        .older_members
        .check(&response, offer.cluster, peer)?;
    if response.version > PROTOCOL {
        let reason = format!(
            "{peer} needs peer protocol {}, but the newest that this member knows is {PROTOCOL}; upgrade this member",
            response.version
        );
        return Err(io::Error::new(io::ErrorKind::Unsupported, reason));
    }
    Ok((connection, response))
}

pub(super) fn uses_tls(url: &str) -> bool {
    parse_url(url).is_ok_and(|address| address.tls)
}

/// Asks the member at `url` for its cluster id and its member list.
pub async fn fetch_members(dialler: &Dialler, url: &str) -> io::Result<peer::MembersResponse> {
    fetch_members_of(dialler, url, MemberId::NONE, MemberId::NONE).await
}

/// Asks the member at `url` whether `member` was removed from its cluster, and how.
pub async fn fetch_removal(
    dialler: &Dialler,
    url: &str,
    cluster: ClusterId,
    member: MemberId,
) -> io::Result<Option<RemovedBy>> {
    let offer = Preamble {
        version: PROTOCOL,
        kind: ConnectionKind::MemberList,
        cluster,
        from: member,
        to: MemberId::NONE,
    };
    let (_, response) = negotiate(dialler, url, offer).await?;
    Ok(response.kind.removed_by())
}

/// Like [`fetch_members`], and tells the process at `url` that this is the URL of member `to`, or that member `from` is about to
/// be forced. 0 says neither.
pub(crate) async fn fetch_members_of(
    dialler: &Dialler,
    url: &str,
    from: MemberId,
    to: MemberId,
) -> io::Result<peer::MembersResponse> {
    let offer = Preamble {
        version: PROTOCOL,
        kind: ConnectionKind::MemberList,
        cluster: ClusterId(0),
        from,
        to,
    };
    let (connection, _) = negotiate(dialler, url, offer).await?;
    request_members(connection).await
}

/// Follows the preambles of a connection for the member list.
pub(crate) async fn request_members(connection: Connection) -> io::Result<peer::MembersResponse> {
    let Connection {
        mut reader,
        mut writer,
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
    use super::*;

    #[tokio::test]
    async fn a_connection_is_used_only_if_the_response_has_a_known_version() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let offer = Preamble {
            version: PROTOCOL,
            kind: ConnectionKind::Control,
            cluster: ClusterId(1),
            from: MemberId(2),
            to: MemberId(3),
        };
        for (version, expected) in [
            (PROTOCOL, "connected"),
            (PROTOCOL - 1, "a release that is too old"),
            (PROTOCOL + 1, "upgrade this member"),
        ] {
            let respond = async {
                let (mut socket, _) = listener.accept().await.unwrap();
                let offer = frame::read_preamble(&mut socket).await.unwrap();
                let response = Preamble { version, ..offer };
                frame::write_preamble(&mut socket, &response).await.unwrap();
            };
            let dialler = Dialler::new(Resolver::system().unwrap(), None, Duration::from_secs(1));
            let (result, ()) = tokio::join!(negotiate(&dialler, &url, offer), respond);
            let found = result.map_or_else(|error| error.to_string(), |_| "connected".to_owned());
            assert!(found.contains(expected), "{found}");
            assert_eq!(
                dialler.older_members.running().is_some(),
                version < PROTOCOL
            );
        }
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
