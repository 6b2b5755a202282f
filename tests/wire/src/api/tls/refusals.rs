use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use mainstay_pki::{Authority, CertFiles, Leaf};
use time::Duration as Validity;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::client::{config, dial};
use super::cluster::{REVOKED_SERIAL, TlsCluster, client_leaf};
use crate::support::options::Options;

/// How long a member may take to close a refused connection, including its handshake timeout.
const CLOSE_WAIT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(20);
/// A TLS 1.1 ClientHello with one cipher suite and no extension (RFC 4346, 7.4.1.2).
const HELLO_TLS_1_1: &[u8] = &[
    0x16, 0x03, 0x01, 0x00, 0x2d, 0x01, 0x00, 0x00, 0x29, 0x03, 0x02, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9,
    10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 0x00,
    0x00, 0x02, 0x00, 0x2f, 0x01, 0x00,
];

/// A connection attempt that a listener must refuse.
enum Attempt {
    Certificate(Option<CertFiles>),
    /// Offers only this ALPN protocol.
    Protocol(&'static [u8]),
    /// Sends these bytes instead of a valid handshake.
    Bytes(&'static [u8]),
}

/// The listeners under test.
pub const LISTENERS: [&str; 4] = ["client", "HTTP", "metrics", "peer"];

struct Listener {
    member: usize,
    port: u16,
    /// The value of the label `side` in `mainstay_tls_refused_total`: `client` or `peer`.
    side: &'static str,
}

fn find_listener(cluster: &TlsCluster, name: &str) -> Listener {
    let first = &cluster.members[0];
    let (member, port, side) = match name {
        "client" => (0, first.client_port, "client"),
        "HTTP" => (1, cluster.http_port, "client"),
        "metrics" => (0, cluster.secure_metrics_ports[0], "client"),
        _ => (0, first.peer_port, "peer"),
    };
    Listener { member, port, side }
}

/// Every attempt must be refused, counted and logged with its reason. The error names all attempts
/// for which this is not the case.
pub async fn run(cluster: &TlsCluster, listener: &str) -> Result<()> {
    let listener = find_listener(cluster, listener);
    let mut problems = Vec::new();
    for (at, (reason, attempt)) in attempts(cluster, &listener)?.iter().enumerate() {
        if let Err(error) = check_refused(cluster, &listener, reason, attempt).await {
            problems.push(format!("attempt {at}, {reason}: {error:#}"));
        }
    }
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

/// The attempts that this listener must refuse, each with the expected reason.
fn attempts(cluster: &TlsCluster, listener: &Listener) -> Result<Vec<(&'static str, Attempt)>> {
    let issue = |reason: &'static str, authority: &Authority, leaf: &Leaf| {
        let name = format!("{reason}.{}", listener.side);
        let pair = authority.write(cluster.dir(), &name, leaf)?;
        anyhow::Ok((reason, Attempt::Certificate(Some(pair))))
    };
    let authority = match listener.side {
        "peer" => &cluster.peer_ca,
        _ => &cluster.client_ca,
    };
    let leaf = client_leaf(2);
    let expired = Leaf {
        not_after: Validity::minutes(-1),
        ..leaf.clone()
    };
    let not_yet_valid = Leaf {
        not_before: Validity::hours(1),
        ..leaf.clone()
    };
    let server_only = Leaf {
        for_servers: true,
        for_clients: false,
        ..leaf.clone()
    };
    let other_host = Leaf {
        names: vec!["192.0.2.1".into()],
        ..leaf.clone()
    };
    let plain_http = Attempt::Bytes(b"GET /health HTTP/1.1\r\n\r\n");
    let mut attempts = vec![
        issue("unknown_authority", &Authority::new("unknown")?, &leaf)?,
        issue("expired", authority, &expired)?,
        issue("not_yet_valid", authority, &not_yet_valid)?,
        issue("wrong_purpose", authority, &server_only)?,
        ("no_certificate", Attempt::Certificate(None)),
        ("incompatible", Attempt::Bytes(HELLO_TLS_1_1)),
        ("not_tls", plain_http),
    ];
    if listener.side == "peer" {
        let client = Attempt::Certificate(Some(cluster.client.clone()));
        // A peer must connect from the address in its certificate.
        attempts.push(issue("wrong_name", authority, &other_host)?);
        attempts.push(("unknown_authority", client));
    } else {
        // Only the client listeners have a list of allowed names and a revocation list.
        attempts.push(issue("not_allowed", authority, &other_host)?);
        attempts.push(issue("revoked", authority, &client_leaf(REVOKED_SERIAL))?);
        // Only the client listeners are tested with an unknown ALPN protocol, because peers use their own protocol.
        attempts.push(("no_protocol", Attempt::Protocol(b"spdy/3")));
    }
    Ok(attempts)
}

async fn check_refused(
    cluster: &TlsCluster,
    listener: &Listener,
    reason: &str,
    attempt: &Attempt,
) -> Result<()> {
    let (member, side) = (listener.member, listener.side);
    let sample = format!("mainstay_tls_refused_total{{side=\"{side}\",reason=\"{reason}\"}}");
    let before = cluster.metric(member, &sample).await?;
    let outcome = tokio::time::timeout(CLOSE_WAIT, is_refused(cluster, listener, attempt)).await;
    match outcome {
        Ok(Ok(true)) => {}
        Ok(Ok(false)) => bail!("the server responded"),
        Ok(Err(error)) => return Err(error),
        Err(_) => bail!("the connection was not closed"),
    }
    // The client may see the closed connection before the server counts and logs it.
    let server = &cluster.members[member];
    let line = format!("\"reason\":\"{reason}\"");
    let deadline = Instant::now() + CLOSE_WAIT;
    loop {
        let counted = cluster.metric(member, &sample).await? > before;
        let logged = std::fs::read_to_string(&server.log)?.contains(&line);
        match (counted, logged) {
            (true, true) => return Ok(()),
            _ if Instant::now() < deadline => tokio::time::sleep(POLL).await,
            (false, _) => bail!("{sample} did not increase\n{}", server.log_tail(5)),
            (true, false) => bail!("no log line has the reason {reason:?}"),
        }
    }
}

/// Makes the attempt. Returns true if the server refused it.
async fn is_refused(cluster: &TlsCluster, listener: &Listener, attempt: &Attempt) -> Result<bool> {
    let port = listener.port;
    let ca_file = match listener.side {
        "peer" => cluster.path("members.ca"),
        _ => cluster.client_ca_bundle(),
    };
    let (pair, alpn): (Option<&CertFiles>, &[&[u8]]) = match attempt {
        Attempt::Certificate(pair) => (pair.as_ref(), &[]),
        Attempt::Protocol(name) => (Some(&cluster.client), &[name]),
        Attempt::Bytes(bytes) => {
            let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
            stream.write_all(bytes).await?;
            let mut response = Vec::new();
            let read = stream.read_to_end(&mut response).await;
            // The server may send at most an alert, which is a record of type 21, or an HTTP error.
            let is_alert = response.first().is_none_or(|kind| *kind == 21);
            return Ok(read.is_err() || is_alert || response.starts_with(b"HTTP/1.1 400 "));
        }
    };
    // In TLS 1.3 the client's handshake ends before the server has verified the certificate. So if the
    // handshake succeeds, send a request and check whether the server responds.
    let Ok(mut stream) = dial(port, config(&ca_file, pair, alpn)?).await else {
        return Ok(true);
    };
    let _ = stream
        .write_all(b"GET /health HTTP/1.1\r\nHost: h\r\n\r\n")
        .await;
    let mut response = [0; 64];
    Ok(!matches!(stream.read(&mut response).await, Ok(read) if read > 0))
}

/// A client that offers no ALPN protocol gets HTTP/1.
pub async fn without_alpn(_: &Options, cluster: &mut TlsCluster) -> Result<()> {
    let config = config(&cluster.client_ca_bundle(), Some(&cluster.client), &[])?;
    let mut stream = dial(cluster.members[0].client_port, config).await?;
    let request = b"GET /health HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await?;
    let mut response = String::new();
    // Ignore an error: like a server written in Go, ours may close the connection without TLS's `close_notify`.
    let _ = stream.read_to_string(&mut response).await;
    ensure!(response.starts_with("HTTP/1.1 200"), "{response:?}");
    Ok(())
}
