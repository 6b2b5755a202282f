//! `agent backup`: takes a snapshot of a cluster, verifies its checksum, and stores it. It is compressed if its name says so,
//! and then encrypted if the destination has a key.
//! Then it reads the stored snapshot back into a file, which the next container restores.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use mainstay_archive::Key;
use mainstay_bbolt::Form;
use mainstay_bbolt::trailer::Hasher;
use mainstay_cli::progress;
use mainstay_operator_member::{Address, Credentials, Member};
use mainstay_transport::Resolver;
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

use super::destination::Destination;
use super::{Outcome, SnapshotLocation, encryption, find, read, unless_stopped, write_outcome};

/// The snapshot fails if the member sends no message for this time. It sends empty ones while it prepares the data.
const SILENCE_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub struct Arguments {
    #[command(flatten)]
    location: SnapshotLocation,
    /// If an earlier backup with the same name has left a file, read that file and take no snapshot.
    #[arg(long)]
    reuse: bool,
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

async fn back_up(arguments: &Arguments) -> Result<Outcome> {
    // Listen for SIGTERM from the start, so that the upload (`put`) also sees a signal that arrived before it began.
    let mut sigterm = signal(SignalKind::terminate()).context("cannot receive signals")?;
    let destination = arguments.location.open()?;
    let (name, key) = (&arguments.location.name, arguments.location.key()?);
    if arguments.reuse {
        let earlier = find::read_earlier(&destination, name, key.as_ref(), &arguments.file);
        match unless_stopped(sigterm.recv(), earlier).await {
            Ok(Some(earlier)) => return Ok(earlier),
            Ok(None) => {}
            // Credentials that may only read and write are enough for a backup. Its file has a new name in any case.
            Err(error) if error.is::<mainstay_bucket::Refused>() => tracing::warn!("{error:#}"),
            Err(error) => return Err(error),
        }
    }
    let member = connect(arguments).await?;
    let cluster_id = member
        .status()
        .await
        .ok()
        .map(|status| format!("{:x}", status.cluster_id));
    let receiving = receive(member, &arguments.file);
    let received = unless_stopped(sigterm.recv(), receiving).await?;
    let stored = store(
        &destination,
        name,
        key.as_ref(),
        &arguments.file,
        sigterm.recv(),
    )
    .await?;
    if stored != received {
        bail!("the snapshot that was read back differs from the one that was stored");
    }
    tracing::info!(
        name = arguments.location.name,
        bytes = stored.bytes,
        "stored and read back"
    );
    Ok(Outcome {
        cluster_id,
        ..Outcome::new(arguments.location.name.clone(), stored)
    })
}

/// Stores the snapshot in `file`, and replaces the file with what the destination returns.
async fn store(
    destination: &Destination,
    name: &str,
    key: Option<&Key>,
    file: &Path,
    stop: impl Future,
) -> Result<StoredSnapshot> {
    if let Some(key) = key {
        let encrypted = encryption::encrypt(file, key).await;
        encrypted.context("cannot encrypt the snapshot")?;
    }
    destination.put(name, file, stop).await?;
    tokio::fs::remove_file(file).await?;
    read::read_back(destination, name, key, file).await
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
async fn receive(member: Member, path: &Path) -> Result<StoredSnapshot> {
    let source = mainstay_connect::backup::source(&member.into_client(), Form::Compressed);
    let snapshot = source.within(SILENCE_MAX).snapshot().await?;
    let file = (File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true))
    .open(path)?;
    mainstay_connect::backup::save(snapshot, &file, Form::Compressed, progress::download()).await?;
    let file = File::open(path)?;
    tokio::task::spawn_blocking(move || describe(&file)).await?
}

/// Computes the size and the checksum of a snapshot file. Returns an error if the file is damaged.
pub async fn verify_snapshot(path: &Path) -> Result<StoredSnapshot> {
    let file = File::open(path)?;
    let verify = move || match mainstay_connect::backup::verify(&file) {
        Ok(()) => describe(&file),
        Err(mainstay_bbolt::Error::NoChecksum) => bail!("the snapshot is truncated"),
        Err(mainstay_bbolt::Error::Checksum { .. }) => {
            bail!("the checksum of the snapshot does not match its content")
        }
        Err(error) => Err(error.into()),
    };
    tokio::task::spawn_blocking(verify).await?
}

fn describe(mut file: &File) -> Result<StoredSnapshot> {
    let mut hasher = Hasher::default();
    let bytes = io::copy(&mut file, &mut hasher)?;
    Ok(StoredSnapshot {
        bytes: bytes.try_into()?,
        sha256: hex::encode(hasher.finish()),
    })
}

/// A valid snapshot that contains this text.
#[cfg(test)]
pub(crate) fn sample(text: &str, form: Form) -> Vec<u8> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut writer = mainstay_bbolt::Writer::new(file.reopen().unwrap(), form).unwrap();
    writer.bucket(text.as_bytes()).finish().unwrap();
    writer.finish().unwrap();
    std::fs::read(file).unwrap()
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use super::*;

    #[tokio::test]
    async fn a_wrong_checksum_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.db");
        for form in [Form::Plain, Form::Compressed] {
            let mut file = sample("content", form);
            std::fs::write(&path, &file).unwrap();
            let expected = StoredSnapshot {
                bytes: file.len() as i64,
                sha256: hex::encode(Sha256::digest(&file)),
            };
            assert_eq!(verify_snapshot(&path).await.unwrap(), expected);
            file[1000] ^= 1;
            std::fs::write(&path, &file).unwrap();
            let error = verify_snapshot(&path).await.unwrap_err().to_string();
            assert!(error.contains("checksum"), "{error}");
        }
        std::fs::write(&path, "short").unwrap();
        assert!(verify_snapshot(&path).await.is_err());
    }

    #[tokio::test]
    async fn a_key_encrypts_the_stored_file_and_is_needed_only_for_such_files() {
        let dir = tempfile::tempdir().unwrap();
        let (file, raw) = (dir.path().join("file"), dir.path().join("raw"));
        let snapshot = sample("password", Form::Plain);
        let [key, other] = [b'a', b'b'].map(|letter| Key::new(&[letter; 32]).unwrap());
        for destination in [
            Destination::Folder(dir.path().join("volume")),
            Destination::Bucket(crate::Bucket::in_memory("a").unwrap()),
        ] {
            for (name, used) in [("plain.db", None), ("encrypted.db", Some(&key))] {
                std::fs::write(&file, &snapshot).unwrap();
                let stop = std::future::pending::<()>();
                store(&destination, name, used, &file, stop).await.unwrap();
                assert_eq!(std::fs::read(&file).unwrap(), snapshot);
                destination.get(name, &raw).await.unwrap();
                let stored = std::fs::read(&raw).unwrap();
                let is_readable = stored.windows(8).any(|bytes| bytes == b"password");
                assert_eq!(is_readable, used.is_none(), "{name}");
                let read = read::read_back(&destination, name, Some(&key), &file);
                read.await.unwrap();
                assert_eq!(std::fs::read(&file).unwrap(), snapshot);
            }
            for (given, advice) in [(None, "encryptionKeySecret"), (Some(&other), "wrong key")] {
                let read = read::read_back(&destination, "encrypted.db", given, &file);
                let error = format!("{:#}", read.await.unwrap_err());
                assert!(
                    error.contains(advice) && error.contains(&key.id()),
                    "{error}"
                );
            }
        }
    }

    #[test]
    fn a_destination_with_a_key_is_never_used_without_it() {
        let mut location = SnapshotLocation::in_volume(Path::new("none"));
        assert!(location.key().unwrap().is_none());
        location.destination =
            r#"{"volume": {"claimName": "x"}, "encryptionKeySecret": {"name": "k"}}"#.to_owned();
        assert!(location.key().is_err());
    }

    #[tokio::test]
    async fn no_snapshot_is_taken_if_an_earlier_backup_has_left_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let (location, earlier) = SnapshotLocation::with_earlier_file(dir.path());
        let arguments = Arguments {
            location,
            reuse: true,
            host: String::new(),
            port: 0,
            // Without certificates, the agent cannot connect to a member.
            tls: dir.path().join("none"),
            file: dir.path().join("read.db"),
            outcome: dir.path().join("outcome"),
        };
        assert_eq!(back_up(&arguments).await.unwrap().path, earlier);
    }
}
