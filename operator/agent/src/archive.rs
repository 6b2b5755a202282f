//! `agent archive`: continuous backup into a volume or a bucket. The work is in `store/archive`.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use http::Response;
use mainstay_archive::archiver::{self, Progress, Settings};
use mainstay_archive::{Archive, Key, commands};
use mainstay_client::Client;
use mainstay_transport::ClientFiles;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use super::{SnapshotLocation, pages};

/// The archiver's pod has these flags as variables. So a command of `kubectl exec` needs none of them.
#[derive(Debug, Args)]
pub struct Location {
    #[command(flatten)]
    pub place: SnapshotLocation,
    /// A file with the key that encrypts the archive.
    #[arg(long, env = "MAINSTAY_ENCRYPTION_KEY_FILE", value_name = "FILE")]
    pub encryption_key_file: Option<PathBuf>,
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
    /// Serves the progress as JSON at this address.
    #[arg(long)]
    listen: Option<SocketAddr>,
}

impl Location {
    pub fn open(&self, create: bool) -> Result<Archive> {
        let key = self
            .encryption_key_file
            .as_deref()
            .map(Key::read)
            .transpose()?;
        self.place.open()?.archive(&self.place.name, create, key)
    }
}

pub async fn run(action: Action) -> Result<()> {
    match action {
        Action::Run(arguments) => archive(&arguments).await,
        Action::Query(query) => query.run(|location| location.open(false)).await,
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
    let (archive, client) = (arguments.location.open(true)?, client.build()?);
    let (progress, reported) = watch::channel(Progress::default());
    if let Some(address) = arguments.listen {
        let json = move || serde_json::to_vec(&*reported.borrow()).unwrap_or_default();
        let served = pages::serve(address, move |_| Response::new(json().into())).await;
        served.with_context(|| format!("cannot listen on {address}"))?;
    }
    archiver::run(
        &archive,
        &client,
        &arguments.settings,
        &progress,
        sigterm.recv(),
    )
    .await
}
