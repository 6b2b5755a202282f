//! `mainstay snapshot save`: gets a backup from a running member, or from a stopped one (`offline/stopped.rs`).

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;

use super::backup_file::{create_private, finish, part_of};
use super::offline::stopped::Stopped;
use super::online::connect::Server;
use super::online::download::download;
use crate::data_dir;

#[derive(Debug, Args)]
pub struct Arguments {
    /// File for the backup. An existing file is replaced when the new backup is complete.
    file: PathBuf,
    #[command(flatten)]
    server: Server,
    #[command(flatten)]
    stopped: Stopped,
}

pub fn run(arguments: &Arguments) -> Result<()> {
    let part = part_of(&arguments.file);
    finish(write(arguments, &part), &part, &arguments.file)
}

/// Writes the backup into a new file. Returns the version of the server, if one was asked.
fn write(arguments: &Arguments, part: &Path) -> Result<String> {
    let Some(dir) = &arguments.stopped.data_dir else {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        return runtime
            .enable_all()
            .build()?
            .block_on(download(&arguments.server, None, part));
    };
    let file = create_private(part).with_context(|| part.display().to_string())?;
    arguments.stopped.save(dir, file, data_dir::parent(part))?;
    Ok(String::new())
}
