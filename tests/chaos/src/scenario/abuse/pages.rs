//! Gets pages such as `/health` and `/metrics` over HTTP/1.1.

use std::{net::Ipv4Addr, time::Duration};

use anyhow::bail;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Gets a page over a new connection. Fails unless the status is 200.
pub async fn get(address: Ipv4Addr, port: u16, path: &str) -> anyhow::Result<String> {
    let response = get_any(address, port, path).await?;
    match response.lines().next() {
        Some(line) if line.contains(" 200 ") => Ok(response),
        line => bail!("{path}: expected status 200, got {line:?}"),
    }
}

/// Like [`get`], but accepts every status. The result begins with the status and the headers.
pub async fn get_any(address: Ipv4Addr, port: u16, path: &str) -> anyhow::Result<String> {
    let request = format!("GET {path} HTTP/1.1\r\nHost: member\r\nConnection: close\r\n\r\n");
    let response = async {
        let mut stream = TcpStream::connect((address, port)).await?;
        stream.write_all(request.as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        anyhow::Ok(response)
    };
    timeout(TIMEOUT, response).await?
}
