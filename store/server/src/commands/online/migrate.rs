//! `mainstay migrate`: the flags of a live migration. `store/tools/migrate` does the work.

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, Subcommand};
use mainstay_cli::{Output, stdio};
use mainstay_connect::{Server, SourceFlags};
use mainstay_migrate::{self as migrate, OpenOptions, Refill, Scratch, SwitchOptions, Target};

use super::download::receive;
use super::store::Limits;
use crate::commands::backup_file::NewBackup;

#[derive(Debug, Args)]
pub struct TargetFlags {
    /// One store of the cluster in --endpoints. By default, the whole cluster.
    #[arg(long, value_name = "NAME")]
    store: Option<String>,
    #[command(flatten)]
    server: Server,
}

#[derive(Debug, Args)]
#[command(mut_arg("from_endpoints", |flag| flag.required(true)))]
pub struct Pair {
    #[command(flatten)]
    from: SourceFlags,
    #[command(flatten)]
    target: TargetFlags,
}

#[derive(Debug, Args)]
#[command(mut_group("Limits", |flags| flags.requires("store")))]
pub struct Move {
    #[command(flatten)]
    pair: Pair,
    #[command(flatten)]
    limits: Limits,
    #[command(flatten)]
    scratch: Scratch,
}

#[derive(Debug, Subcommand)]
pub enum Action {
    /// Says what would block the move, or behave differently afterwards. Changes nothing.
    Check {
        #[command(flatten)]
        flags: Move,
        #[command(flatten)]
        output: Output,
    },
    /// Keeps the standby equal to the source, and prints the lag, until the standby opens. With --store, it creates the standby.
    Run {
        #[command(flatten)]
        flags: Move,
        #[command(flatten)]
        refill: Refill,
    },
    /// Says whether the standby has opened, how far it is behind, and whether the source is fenced. Fails if both sides answer clients.
    Status {
        #[command(flatten)]
        from: SourceFlags,
        #[command(flatten)]
        target: TargetFlags,
        #[command(flatten)]
        output: Output,
    },
    /// Compares the hashes, fences the source, waits until etcd is stopped, and opens the standby.
    Switch {
        #[command(flatten)]
        pair: Pair,
        #[command(flatten)]
        options: SwitchOptions,
    },
    /// Ends a switch before the standby opens, and lifts the fence.
    Cancel(Pair),
    /// Closes the cluster or store, and saves a backup from which etcd continues with the same revisions.
    Back {
        /// File for the backup. A name that ends in `.zst` gives a compressed file. An existing file is replaced when the new backup is complete.
        #[arg(value_parser = stdio::named_path())]
        file: PathBuf,
        #[command(flatten)]
        target: TargetFlags,
    },
    /// Opens a standby without a switch, because the other copy is gone.
    Open {
        #[command(flatten)]
        options: OpenOptions,
        #[command(flatten)]
        target: TargetFlags,
    },
}

impl TargetFlags {
    async fn connect(&self) -> Result<Target> {
        Ok(Target {
            client: self.server.patient_client().await?,
            store: self.store.clone(),
        })
    }
}

impl Pair {
    /// The time limits of the connection flags apply to the source too.
    async fn connect(mut self) -> Result<(SourceFlags, Target)> {
        self.from.timeouts = self.target.server.given_timeouts();
        Ok((self.from, self.target.connect().await?))
    }
}

pub fn run(action: Action) -> Result<()> {
    // The worker reads the source while this thread waits for a file.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let result = runtime.block_on(Box::pin(call(action)));
    // The lookup of a stopped member's name may never end.
    runtime.shutdown_background();
    result
}

async fn call(action: Action) -> Result<()> {
    match action {
        Action::Check { flags, output } => {
            let (from, target) = flags.pair.connect().await?;
            let limits = |settings| flags.limits.over(settings);
            migrate::check(&from, &target, &limits, &flags.scratch, output).await
        }
        Action::Run { flags, refill } => {
            let (from, target) = flags.pair.connect().await?;
            let limits = |settings| flags.limits.over(settings);
            migrate::run(&from, &target, &limits, &flags.scratch, refill).await
        }
        Action::Status {
            from,
            target,
            output,
        } => {
            let (from, target) = Pair { from, target }.connect().await?;
            migrate::status(&from, &target, output).await
        }
        Action::Switch { pair, options } => {
            let (from, target) = pair.connect().await?;
            migrate::switch(&from, &target, &options).await
        }
        Action::Cancel(pair) => {
            let (from, target) = pair.connect().await?;
            migrate::cancel(&from, &target).await
        }
        Action::Open { options, target } => migrate::open(&target.connect().await?, options).await,
        Action::Back { file, target } => {
            let backup = NewBackup::create(&file)?;
            migrate::back(&target.connect().await?, async |snapshot| {
                receive(snapshot, backup.file(), backup.form()).await?;
                Ok(backup.file().metadata()?.len())
            })
            .await?;
            backup.finish("")
        }
    }
}
