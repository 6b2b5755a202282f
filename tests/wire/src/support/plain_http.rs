use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::http_endpoint::HttpEndpoint;

/// Maximum wait for a complete response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum size of a response, in bytes; a scrape of the metrics has about 200 KB.
const MAX_RESPONSE: u64 = 32 << 20;

/// An HTTP/1.1 response. Header names are in lower case.
#[derive(Clone, Debug, PartialEq)]
pub struct HttpResponse {
    pub status: u16,
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

/// Sends a request without a body, on a new connection.
pub async fn call(at: impl Into<HttpEndpoint>, method: &str, path: &str) -> Result<HttpResponse> {
    send(at, method, path, "").await
}

/// Reads one value from a member's metrics. `sample` is the name of the metric, with its labels.
pub async fn metric(at: impl Into<HttpEndpoint>, sample: &str) -> Result<Option<f64>> {
    let page = call(at, "GET", "/metrics").await?.body;
    let mut values = page.lines().filter_map(|line| line.strip_prefix(sample));
    Ok(values.find_map(|value| value.trim().parse().ok()))
}

/// The number of open watch streams of a member.
pub async fn watch_streams(at: &HttpEndpoint) -> Result<u64> {
    let found = metric(at, "etcd_debugging_mvcc_watch_stream_total ").await?;
    Ok(found.context("the metric of watch streams is missing")? as u64)
}

/// Sends a request. If `body` is not empty, it is sent as JSON.
pub async fn send(
    at: impl Into<HttpEndpoint>,
    method: &str,
    path: &str,
    body: &str,
) -> Result<HttpResponse> {
    let endpoint = at.into();
    let host = endpoint.host();
    send_with_headers(endpoint, method, path, &[("Host", &host)], body).await
}

/// Sends a request with these headers, which must include `Host`. If `body` is not empty, it is sent
/// as JSON.
pub async fn send_with_headers(
    at: impl Into<HttpEndpoint>,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<HttpResponse> {
    let mut headers = headers.to_vec();
    let length = body.len().to_string();
    if !body.is_empty() {
        headers.push(("Content-Type", "application/json"));
        headers.push(("Content-Length", length.as_str()));
    }
    send_with_exact_headers(at, method, path, &headers, body).await
}

/// Sends a request with these headers. Adds only `Connection: close`.
pub async fn send_with_exact_headers(
    at: impl Into<HttpEndpoint>,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<HttpResponse> {
    let endpoint = at.into();
    let exchange = async {
        let mut socket = endpoint.open().await?;
        let mut request = format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n");
        for (name, value) in headers {
            request.push_str(&format!("{name}: {value}\r\n"));
        }
        request.push_str("\r\n");
        request.push_str(body);
        socket.write_all(request.as_bytes()).await?;
        socket.flush().await?;
        let mut bytes = Vec::new();
        socket.take(MAX_RESPONSE).read_to_end(&mut bytes).await?;
        parse(&bytes)
    };
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await;
    response.with_context(|| format!("{method} {path}: no response within {RESPONSE_TIMEOUT:?}"))?
}

fn parse(bytes: &[u8]) -> Result<HttpResponse> {
    let end = bytes
        .windows(4)
        .position(|four| four == b"\r\n\r\n")
        .context("no header")?;
    let head = String::from_utf8_lossy(&bytes[..end]);
    let mut lines = head.split("\r\n");
    let status = lines
        .next()
        .and_then(|line| line.split(' ').nth(1))
        .context("no status")?;
    let mut headers = BTreeMap::new();
    for line in lines {
        if let Some((name, value)) = line.split_once(':') {
            headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
        }
    }
    let rest = &bytes[end + 4..];
    let chunked = headers
        .get("transfer-encoding")
        .is_some_and(|kind| kind == "chunked");
    let body = if chunked {
        unchunk(rest)?
    } else {
        rest.to_vec()
    };
    let body = String::from_utf8_lossy(&body).into_owned();
    Ok(HttpResponse {
        status: status.parse()?,
        headers,
        body,
    })
}

fn unchunk(mut rest: &[u8]) -> Result<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let line_end = rest
            .windows(2)
            .position(|two| two == b"\r\n")
            .context("a chunk has no size")?;
        let size = std::str::from_utf8(&rest[..line_end])?;
        let size = usize::from_str_radix(size.split(';').next().unwrap_or_default(), 16)?;
        rest = &rest[line_end + 2..];
        if size == 0 {
            return Ok(body);
        }
        if rest.len() < size + 2 {
            bail!("a chunk of {size} bytes is truncated");
        }
        body.extend_from_slice(&rest[..size]);
        rest = &rest[size + 2..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_joined() {
        let raw =
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n1\r\nd\r\n0\r\n\r\n";
        let response = parse(raw).unwrap();
        assert_eq!((response.status, response.body.as_str()), (200, "abcd"));
    }

    #[test]
    fn a_truncated_response_is_an_error() {
        let raw = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nff\r\nabc\r\n";
        assert!(parse(raw).is_err());
    }
}
