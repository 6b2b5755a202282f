//! `mainstay snapshot save`: gets a backup from a running member, or from a stopped one (`offline/stopped.rs`).

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use mainstay_connect::Server;

use super::backup_file::NewBackup;
use super::offline::stopped::Stopped;
use super::online::download::download;

#[derive(Debug, Args)]
pub struct Arguments {
    /// File for the backup, or its URL in a bucket. An existing file is replaced when the new backup is complete.
    file: PathBuf,
    #[command(flatten)]
    server: Server,
    #[command(flatten)]
    stopped: Stopped,
}

pub fn run(arguments: &Arguments) -> Result<()> {
    let backup = NewBackup::create(&arguments.file)?;
    let version = write(arguments, &backup)?;
    backup.finish(&version)
}

/// Returns the version of the server, if one was asked.
fn write(arguments: &Arguments, backup: &NewBackup) -> Result<String> {
    let Some(dir) = &arguments.stopped.data_dir else {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        return runtime.enable_all().build()?.block_on(download(
            &arguments.server,
            None,
            backup.file(),
        ));
    };
    let scratch = &super::backup_file::scratch(&arguments.file);
    arguments
        .stopped
        .save(dir, backup.file().try_clone()?, scratch)?;
    Ok(String::new())
}
