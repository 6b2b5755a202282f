//! `agent archive`: continuous backup into a volume or a bucket. The work is in `store/tools/archive`.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use mainstay_archive::archiver::{self, Settings};
use mainstay_archive::{Archive, commands, split_store_folder};
use mainstay_client::Client;
use mainstay_transport::ClientFiles;
use tokio::signal::unix::{SignalKind, signal};

use super::SnapshotLocation;

/// The archiver's pod has these flags as variables. So a command of `kubectl exec` needs none of them.
#[derive(Debug, Args)]
pub struct Location {
    #[command(flatten)]
    pub place: SnapshotLocation,
}

#[derive(Debug, Subcommand)]
pub enum Action {
    /// Copies every write of a cluster into the archive, until it is stopped.
    Run(Arguments),
    #[command(flatten)]
    Query(commands::Query<Location>),
}

#[derive(Debug, Args)]
pub struct Arguments {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    settings: Settings,
    /// The client URLs of the cluster.
    #[arg(long, required = true, value_delimiter = ',')]
    endpoints: Vec<String>,
    /// Directory with `ca.crt`, `tls.crt` and `tls.key`. They are read again for each connection.
    #[arg(long)]
    tls: Option<PathBuf>,
}

impl Location {
    fn open(&self, name: &str, create: bool) -> Result<Archive> {
        self.place.open()?.archive(name, create, self.place.key()?)
    }

    pub async fn open_to_read(&self) -> Result<Archive> {
        if let Some((whole, store)) = split_store_folder(Path::new(&self.place.name))
            && let Some(archive) =
                Archive::select_store(self.open(&whole.to_string_lossy(), false), store).await?
        {
            return Ok(archive);
        }
        self.open(&self.place.name, false)
    }
}

pub async fn run(action: Action) -> Result<()> {
    match action {
        Action::Run(arguments) => archive(&arguments).await,
        Action::Query(query) => {
            query
                .run(async |location| location.open_to_read().await)
                .await
        }
    }
}

async fn archive(arguments: &Arguments) -> Result<()> {
    let mut sigterm = signal(SignalKind::terminate()).context("cannot receive signals")?;
    let mut client = Client::builder().endpoints(&arguments.endpoints);
    if let Some(dir) = &arguments.tls {
        client = client.tls(ClientFiles {
            trusted_ca: Some(dir.join("ca.crt")),
            pair: Some((dir.join("tls.crt"), dir.join("tls.key"))),
            skip_verify: false,
        });
    }
    let archive = arguments
        .location
        .open(&arguments.location.place.name, true)?;
    archiver::run(
        &archive,
        &client.build()?,
        &arguments.settings,
        "mainstay-operator agent archive add",
        sigterm.recv(),
    )
    .await
}
