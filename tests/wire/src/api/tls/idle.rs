use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::client::put;
use super::cluster::TlsCluster;
use crate::support::options::Options;

const CONNECTIONS: usize = 2000;
/// How long it may take until all idle connections are closed. The handshake timeout is much
/// shorter.
const CLOSE_WAIT: Duration = Duration::from_secs(60);
/// The time limit for a valid client to connect and put a key while the idle connections are open.
const SERVE_WAIT: Duration = Duration::from_secs(5);

/// Raises the soft limit of open files to the hard limit, because these tests need many.
pub fn raise_open_files() -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    setrlimit(Resource::Nofile, raised).context("raise the limit of open files")
}

/// Connections without a handshake are closed and do not block other clients.
pub async fn run(_: &Options, cluster: &mut TlsCluster) -> Result<()> {
    raise_open_files()?;
    let port = cluster.members[0].client_port;
    let mut idle = JoinSet::new();
    for _ in 0..CONNECTIONS {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
        idle.spawn(async move {
            let result = stream.read(&mut [0; 8]).await;
            matches!(result, Ok(0) | Err(_))
        });
    }
    let begin = Instant::now();
    let request = async { put(&cluster.connect(&cluster.client).await?, "during/idle").await };
    tokio::time::timeout(SERVE_WAIT, request).await??;
    println!(
        "served with {} idle connections after {:.1?}",
        idle.len(),
        begin.elapsed()
    );
    let outcome = tokio::time::timeout(CLOSE_WAIT, idle.join_all()).await;
    match outcome {
        Ok(results) if results.iter().all(|is_closed| *is_closed) => Ok(()),
        Ok(_) => bail!("an idle connection received data"),
        Err(_) => bail!("idle connections are still open after {CLOSE_WAIT:?}"),
    }
}
