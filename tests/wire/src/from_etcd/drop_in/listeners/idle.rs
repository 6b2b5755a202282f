//! Thousands of idle connections from one address must not block probes and clients.

use anyhow::{Context, Result, ensure};
use mainstay_harness::ports::free_port;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::scenario::Scenario;
use super::single_member;
use crate::api::tls::idle::raise_open_files;

/// The limit of open files for each member. All connections of this test fit into it.
const OPEN_FILES: usize = 6000;
/// Number of connections per port that never send anything.
const SILENT_CONNECTIONS: usize = 1200;
/// Number of connections to the client port that are idle after one response.
const IDLE_CONNECTIONS: usize = 2000;

pub async fn run(scenario: &mut Scenario) -> Result<()> {
    raise_open_files()?;
    let (client_port, metrics_port) = (free_port()?, free_port()?);
    let url = format!("http://127.0.0.1:{client_port}");
    let mut flags = single_member((&url, &url))?;
    flags.push(format!(
        "--listen-metrics-urls=http://127.0.0.1:{metrics_port}"
    ));
    scenario.open_files = Some(OPEN_FILES);
    scenario.start("m0", flags)?;
    scenario.wait_ready(&url).await?;
    let mut connections = Vec::new();
    for _ in 0..SILENT_CONNECTIONS {
        connections.push(TcpStream::connect(("127.0.0.1", client_port)).await?);
        connections.push(TcpStream::connect(("127.0.0.1", metrics_port)).await?);
    }
    check_requests(scenario, &url, [client_port, metrics_port]).await?;
    for _ in 0..IDLE_CONNECTIONS {
        let idle = idle_connection(client_port).await;
        connections.push(idle.context("a connection got no response")?);
    }
    check_requests(scenario, &url, [client_port, metrics_port]).await?;
    drop(connections);
    scenario.stop().await
}

async fn check_requests(scenario: &mut Scenario, url: &str, ports: [u16; 2]) -> Result<()> {
    for port in ports {
        for path in ["/livez", "/health"] {
            scenario.record_http_status("127.0.0.1", port, path).await?;
        }
    }
    scenario.ctl(url, "put key value").await
}

/// A connection that stays open after one response, as in a connection pool.
async fn idle_connection(port: u16) -> Result<TcpStream> {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).await?;
    let request = b"GET /version HTTP/1.1\r\nHost: a\r\n\r\n";
    socket.write_all(request).await?;
    let mut response = [0; 1024];
    let read = socket.read(&mut response).await?;
    let served = response[..read].starts_with(b"HTTP/1.1 200");
    ensure!(served, "the status is not 200");
    Ok(socket)
}
