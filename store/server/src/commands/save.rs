//! `mainstay snapshot save`: gets a backup from a running member, or from a stopped one (`offline/stopped.rs`).

use std::fs::File;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Args;
use mainstay_cli::Output;
use mainstay_connect::Server;
use mainstay_snapshot::{copy_without_version, trailer};

use super::backup_file::{NewBackup, scratch};
use super::offline::stopped::Stopped;
use super::online::block_on;
use super::online::download::{MESSAGE_TIMEOUT, receive};

#[derive(Debug, Args)]
pub struct Arguments {
    /// File for the backup, its URL in a bucket, or `-` for the standard output. An existing file is replaced when the new backup is complete.
    file: PathBuf,
    /// Leaves out the version of the cluster, so that etcd 3.6 and older start on the restored data too. Needs temporary space for a second copy of the backup.
    #[arg(long)]
    for_older_etcd: bool,
    /// Saves from a running member that has no quorum. The backup can lack acknowledged writes.
    #[arg(long, conflicts_with = "data_dir")]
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
    let file = match arguments.for_older_etcd {
        true => tempfile::tempfile_in(&scratch)
            .with_context(|| format!("cannot create a file in {}", scratch.display()))?,
        false => backup.file().try_clone()?,
    };
    let (version, position) = match &arguments.stopped.data_dir {
        None => (block_on(download(arguments, &file))?, None),
        Some(dir) => (
            String::new(),
            Some(arguments.stopped.save(dir, file.try_clone()?, &scratch)?),
        ),
    };
    if arguments.for_older_etcd {
        let copy = copy_without_version(file, backup.file().try_clone()?)?;
        trailer::append_in_place(&copy)?;
        copy.sync_all()?;
    }
    backup.finish_as(arguments.output, &version, position)
}

/// Returns the member's version.
async fn download(arguments: &Arguments, file: &File) -> Result<String> {
    let client = arguments.server.connect(MESSAGE_TIMEOUT).await?;
    let snapshot = match arguments.without_quorum {
        true => client.maintenance().snapshot_without_quorum().await?,
        false => client.maintenance().snapshot().await?,
    };
    receive(snapshot, file).await
}
