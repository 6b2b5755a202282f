//! `mainstay snapshot save`: gets a backup from a running member, or from a stopped one (`offline/stopped.rs`).

use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::Args;
use mainstay_cli::Output;
use mainstay_client::Error;
use mainstay_client::maintenance::Snapshot;
use mainstay_connect::Server;
use mainstay_connect::backup::{finish, source};
use mainstay_snapshot::bbolt::{Db, Form, Writer};
use mainstay_snapshot::copy_without_version;
use tokio::time::timeout;

use super::backup_file::{NewBackup, scratch};
use super::offline::stopped::Stopped;
use super::online::block_on;
use super::online::download::{MESSAGE_TIMEOUT, receive};
use crate::progress;

/// For the login and the first answer. It is longer than a member waits for its quorum.
const START_TIMEOUT: Duration = Duration::from_secs(15);
/// Without a quorum, a member accepts no login, and serves nobody after a restart.
const STOPPED_MEMBER: &str =
    "if the member has lost its quorum, stop it, and save its directory with --data-dir";

#[derive(Debug, Args)]
pub struct Arguments {
    /// File for the backup, its URL in a bucket, or `-` for the standard output. A name that ends in `.zst` gives a compressed file. An existing file is replaced when the new backup is complete.
    file: PathBuf,
    /// Leaves out the version of the cluster, so that etcd 3.6 and older start on the restored data too. Needs temporary space for a compressed copy of the backup.
    #[arg(long)]
    for_older_etcd: bool,
    /// Saves from a running member that has no quorum. The backup can lack acknowledged writes.
    #[arg(long, conflicts_with_all = ["data_dir", "wal_dir", "committed_only"])]
    without_quorum: bool,
    #[command(flatten)]
    server: Server,
    #[command(flatten)]
    stopped: Stopped,
    #[command(flatten)]
    output: Output,
}

pub fn run(arguments: &Arguments) -> Result<()> {
    let (backup, scratch) = (
        NewBackup::create(&arguments.file)?,
        scratch(&arguments.file),
    );
    let (file, form) = match arguments.for_older_etcd {
        true => (
            tempfile::tempfile_in(&scratch)
                .with_context(|| format!("cannot create a file in {}", scratch.display()))?,
            Form::Compressed,
        ),
        false => (backup.file().try_clone()?, backup.form()),
    };
    let (version, position) = match &arguments.stopped.data_dir {
        None => (block_on(download(arguments, &file, form))?, None),
        Some(dir) => (
            String::new(),
            Some((arguments.stopped).save(dir, file.try_clone()?, form, &scratch)?),
        ),
    };
    if arguments.for_older_etcd {
        remove_version(&file, &backup)?;
    }
    backup.finish_as(arguments.output, &version, position)
}

fn remove_version(file: &File, copy: &NewBackup) -> Result<()> {
    let db = Db::open(file)?;
    let mut writer = Writer::new(copy.file().try_clone()?, copy.form())?;
    let bar = progress::bytes("removing the version", db.bytes());
    copy_without_version(db.scan_with_progress(&|read| bar.inc(read)), &mut writer)?;
    drop(bar);
    Ok(finish(writer)?.sync_all()?)
}

/// Returns the member's version.
async fn download(arguments: &Arguments, file: &File, form: Form) -> Result<String> {
    // This may ask for the password, which must not count for the time limit.
    drop(arguments.server.credentials()?);
    let limit = arguments.server.command_timeout().unwrap_or(START_TIMEOUT);
    let started = timeout(limit, start(arguments, form)).await;
    let snapshot =
        started.with_context(|| format!("no answer within {limit:?}; {STOPPED_MEMBER}"))??;
    receive(snapshot, file, form).await
}

async fn start(arguments: &Arguments, form: Form) -> Result<Snapshot> {
    let connected = arguments.server.connect(MESSAGE_TIMEOUT).await;
    let client = connected.map_err(|error| match error.downcast_ref::<Error>() {
        Some(cause) if cause.is_unavailable() => anyhow!("{error:#}; {STOPPED_MEMBER}"),
        _ => error,
    })?;
    let maintenance = source(&client, form);
    if arguments.without_quorum {
        return Ok(maintenance.snapshot_without_quorum().await?);
    }
    let snapshot = maintenance.snapshot().await?;
    // etcd sends a backup without asking a quorum.
    ensure!(
        maintenance.status().await?.leader != 0,
        "the member has no leader, so its data may be old; ask another member, or accept older data with --without-quorum"
    );
    Ok(snapshot)
}
