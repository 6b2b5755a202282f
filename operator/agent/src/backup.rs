//! `agent backup`: takes a snapshot of a cluster, verifies its checksum, and stores it. Then it reads the stored snapshot
//! back into a file, which the next container restores.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use mainstay_operator_member::{Address, Credentials, Member};
use mainstay_transport::Resolver;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

use super::{SnapshotLocation, flush, read, write_outcome};

/// Timeout for the next message of the snapshot stream.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
/// A snapshot ends with the SHA-256 of its content, as in etcd.
const CHECKSUM_BYTES: u64 = 32;

#[derive(Debug, Args)]
pub struct Arguments {
    #[command(flatten)]
    location: SnapshotLocation,
    /// Host of the client Service. The certificates of the members contain this host name.
    #[arg(long)]
    host: String,
    #[arg(long, default_value_t = 2379)]
    port: u16,
    /// Directory with `ca.crt`, `tls.crt` and `tls.key`.
    #[arg(long, default_value = "/tls")]
    tls: PathBuf,
    /// File for the snapshot.
    #[arg(long)]
    file: PathBuf,
    /// File for the result as JSON: the termination message of the container.
    #[arg(long, default_value = "/dev/termination-log")]
    outcome: PathBuf,
}

/// Size and checksum of a stored snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSnapshot {
    pub bytes: i64,
    /// The SHA-256 of the whole file, in hexadecimal.
    pub sha256: String,
}

pub async fn run(arguments: &Arguments) -> Result<()> {
    write_outcome(&arguments.outcome, back_up(arguments).await)
}

async fn back_up(arguments: &Arguments) -> Result<StoredSnapshot> {
    // Listen for SIGTERM from the start, so that the upload (`put`) also sees a signal that arrived before it began.
    let mut sigterm = signal(SignalKind::terminate()).context("cannot receive signals")?;
    let member = connect(arguments).await?;
    let received = receive(&member, &arguments.file).await?;
    let destination = arguments.location.open()?;
    destination
        .put(&arguments.location.name, &arguments.file, sigterm.recv())
        .await?;
    tokio::fs::remove_file(&arguments.file).await?;
    let stored = read::read_back(&destination, &arguments.location.name, &arguments.file).await?;
    if stored != received {
        bail!("the snapshot that was read back differs from the one that was stored");
    }
    tracing::info!(
        name = arguments.location.name,
        bytes = stored.bytes,
        "stored and read back"
    );
    Ok(stored)
}

async fn connect(arguments: &Arguments) -> Result<Member> {
    let read = |name: &str| {
        let path = arguments.tls.join(name);
        std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))
    };
    let (ca, certificate, key) = (read("ca.crt")?, read("tls.crt")?, read("tls.key")?);
    let credentials = Credentials::from_pem(&ca, &certificate, &key)?;
    let addresses = Resolver::system()?.lookup(&arguments.host).await?;
    let mut last_error = anyhow::anyhow!("{} has no address", arguments.host);
    for address in addresses {
        let address = Address {
            socket: (address, arguments.port).into(),
            host: arguments.host.clone(),
        };
        match Member::connect(&address, &credentials).await {
            Ok(member) => return Ok(member),
            Err(error) => last_error = error.into(),
        }
    }
    Err(last_error)
}

/// Writes the snapshot stream into the file, and verifies its checksum.
async fn receive(member: &Member, path: &Path) -> Result<StoredSnapshot> {
    let mut pieces = member.snapshot().await?;
    let mut file = File::create(path).await?;
    loop {
        let piece = timeout(CHUNK_TIMEOUT, pieces.next()).await;
        match piece.context("timeout while receiving the snapshot")?? {
            Some(piece) => file.write_all(&piece).await?,
            None => break,
        }
    }
    flush(&mut file).await?;
    verify_snapshot(path).await
}

/// Computes the size and the checksum of a snapshot file. Returns an error if the file is damaged.
pub async fn verify_snapshot(path: &Path) -> Result<StoredSnapshot> {
    let mut file = File::open(path).await?;
    let length = file.metadata().await?.len();
    let Some(mut left) = length.checked_sub(CHECKSUM_BYTES) else {
        bail!("the snapshot is truncated: it has only {length} bytes");
    };
    let (mut content_hash, mut piece) = (Sha256::new(), vec![0; 1 << 20]);
    while left > 0 {
        let max = usize::try_from(left).unwrap_or(usize::MAX).min(piece.len());
        let count = file.read(piece.get_mut(..max).unwrap_or_default()).await?;
        let Some(bytes) = piece.get(..count).filter(|bytes| !bytes.is_empty()) else {
            bail!("the snapshot file was truncated while it was read");
        };
        content_hash.update(bytes);
        left = left.saturating_sub(bytes.len() as u64);
    }
    let mut file_hash = content_hash.clone();
    let mut sum = [0; CHECKSUM_BYTES as usize];
    file.read_exact(&mut sum).await?;
    file_hash.update(sum);
    if content_hash.finalize()[..] != sum {
        bail!("the checksum of the snapshot does not match its content");
    }
    let file_hash = file_hash.finalize();
    Ok(StoredSnapshot {
        bytes: i64::try_from(length).unwrap_or(i64::MAX),
        sha256: file_hash.iter().map(|byte| format!("{byte:02x}")).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_wrong_checksum_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.db");
        let mut file = b"content".to_vec();
        file.extend_from_slice(&Sha256::digest(b"content"));
        std::fs::write(&path, &file).unwrap();
        let snapshot = verify_snapshot(&path).await.unwrap();
        assert_eq!(snapshot.bytes, 39);
        assert_eq!(snapshot.sha256.len(), 64);
        file[0] ^= 1;
        std::fs::write(&path, &file).unwrap();
        let error = verify_snapshot(&path).await.unwrap_err().to_string();
        assert!(error.contains("checksum"), "{error}");
        std::fs::write(&path, "short").unwrap();
        assert!(verify_snapshot(&path).await.is_err());
    }
}
