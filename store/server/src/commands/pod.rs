//! `mainstay pod`: what the pods of the chart `charts/mainstay` run besides the member.
//!
//! One rule keeps the data safe: **a member never forms a cluster by itself.** With an empty volume it waits in `prepare`
//! until it can join a running cluster as a new member. Only `init` starts a cluster, and only after every member has
//! said that its volume is empty. The new cluster has one member, and the others join it.
//!
//! A Helm release can pin the image of the version before its chart. So the chart passes new input in variables, and never in new arguments.

mod backup;
mod backup_key;
mod config;
mod continue_alone;
mod files;
mod first_data;
mod init;
mod join_pause;
mod lineage;
mod newest;
mod prepare;
mod request;
mod setup_port;
mod shelf;
mod shrink;
mod sync;
mod volume;

use std::num::NonZeroUsize;
use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::{Args, Subcommand};

use self::config::Config;
use crate::process::signals;

#[derive(Debug, Args)]
pub struct Arguments {
    /// The description of the cluster, which the chart writes.
    #[arg(long, value_name = "FILE", default_value = config::PATH)]
    config: PathBuf,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Runs before the member. If its volume is empty, waits until the member has joined the cluster or `init` has started one.
    Prepare {
        /// Starts an empty cluster whenever no member has data. Only for members without volumes.
        #[arg(long)]
        start_empty: bool,
    },
    /// Starts the cluster if the volumes of all members are empty. Never changes existing data.
    Init(Box<init::Arguments>),
    /// Saves a backup into a directory or a bucket, and then deletes the oldest backups of the same cluster.
    Backup(backup::Arguments),
    /// Lists, prints or deletes the backups.
    #[command(subcommand)]
    Files(files::Action),
    /// Runs before Helm or Argo CD changes the release. Removes the members that will have no pod.
    Shrink {
        /// The number of members that stay.
        count: NonZeroUsize,
    },
    /// Continues with the data of this member after a majority has lost its volumes. Writes that only they had are lost.
    ContinueAlone(continue_alone::Arguments),
}

pub fn run(arguments: &Arguments) -> Result<()> {
    if !matches!(&arguments.action, Action::Files(action) if action.only_reads()) {
        mainstay_connect::namespace::check()?;
    }
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build()?;
    let result = runtime.block_on(async {
        // The first process of a container ignores signals for which it has no handler.
        let mut signals = signals::install()?;
        tokio::select! {
            result = act(arguments) => result,
            signal = signals.recv() => bail!("stopped by {signal}"),
        }
    });
    // An interrupted import leaves only a temporary directory, so do not wait for it.
    runtime.shutdown_background();
    result
}

async fn act(arguments: &Arguments) -> Result<()> {
    let config = || Config::read(&arguments.config);
    match &arguments.action {
        Action::Prepare { start_empty } => prepare::run(config()?, *start_empty).await,
        Action::Files(action) => files::run(&config()?, action).await,
        Action::Shrink { count } => {
            let may_have_data = sync::prepare().await?;
            // The hook also runs before the first installation.
            match arguments.config.try_exists()? {
                true => shrink::run(&config()?, count.get(), may_have_data).await,
                false => Ok(()),
            }
        }
        Action::Init(init) => init::run(&arguments.config, init).await,
        Action::Backup(arguments) => backup::run(&config()?, arguments).await,
        Action::ContinueAlone(arguments) => continue_alone::run(&config()?, arguments).await,
    }
}

/// Prints why a command waits, but not the same reason twice in a row.
#[derive(Default)]
struct Waiting {
    reason: String,
}

impl Waiting {
    const PAUSE: std::time::Duration = std::time::Duration::from_secs(1);

    async fn because(&mut self, reason: String) {
        if reason != self.reason {
            eprintln!("waiting: {reason}");
            self.reason = reason;
        }
        tokio::time::sleep(Self::PAUSE).await;
    }
}
