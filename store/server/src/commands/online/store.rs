//! `mainstay store`: manages the stores of a running cluster.

mod hashes;
mod limits;
mod restore;
mod table;

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, Subcommand};
use mainstay_apply::DEFAULT_STORE_NAME;
use mainstay_cli::{OUTPUT_FLAGS, Output, stdio};
use mainstay_client::Client;
use mainstay_client::stores::{Store, StoreSettings, Stores};
use mainstay_connect::Server;

pub use self::limits::Limits;
use self::table::table;
use super::download::{MESSAGE_TIMEOUT, receive};
use crate::commands::backup_file;

#[derive(Debug, Args)]
pub struct Target {
    /// The name of the store.
    name: String,
    #[command(flatten)]
    server: Server,
}

#[derive(Debug, Subcommand)]
pub enum Action {
    /// Creates an empty store. The default store must have authentication enabled.
    Create {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        limits: Limits,
        #[command(flatten)]
        output: Output,
    },
    /// Lists the stores with their sizes and clients.
    List {
        #[command(flatten)]
        output: Output,
        /// Also prints the memory, the watchers and the rates, with their limits. JSON and YAML always have them.
        #[arg(long, conflicts_with_all = OUTPUT_FLAGS)]
        wide: bool,
        #[command(flatten)]
        server: Server,
    },
    /// Compares the data of all stores between the members in --endpoints, and fails if it differs.
    Hashes {
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        server: Server,
    },
    /// Changes the settings that are given, and keeps the others. Disarms NOSPACE if the store then has space.
    Update {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        limits: Limits,
        #[command(flatten)]
        output: Output,
    },
    /// Deletes a store with all its data.
    Delete {
        #[command(flatten)]
        target: Target,
        /// Deletes the store even if it has keys.
        #[arg(long)]
        with_data: bool,
        /// Deletes the store with its keys, but only if it is a standby.
        #[arg(long)]
        standby: bool,
        /// Deletes the standby although its switch has not ended. Make sure that another copy serves.
        #[arg(long, requires = "standby")]
        during_switch: bool,
    },
    /// Saves one store as a backup in etcd's format.
    Backup {
        #[command(flatten)]
        target: Target,
        /// File for the backup, its URL in a bucket, or `-` for the standard output. A name that ends in `.zst` gives a compressed file. An existing file is replaced when the new backup is complete.
        file: PathBuf,
    },
    /// Creates a store from a backup of etcd or Mainstay, while the other stores serve.
    Restore {
        #[command(flatten)]
        arguments: restore::Restore,
        #[command(flatten)]
        output: Output,
    },
}

/// A client that reads this store. etcd would respond for the default store, so it asks first.
pub async fn visit(client: &Client, name: &str) -> Result<Client> {
    let exists = client.stores().get(name).await?.is_some() || name == DEFAULT_STORE_NAME;
    ensure!(exists, "there is no store {name:?}");
    Ok(client.in_store(name))
}

impl Target {
    async fn stores(&self) -> Result<Stores> {
        Ok(self.server.patient_client().await?.stores())
    }
}

pub async fn run(action: Action) -> Result<()> {
    match action {
        Action::Create {
            target,
            limits,
            output,
        } => {
            let settings = limits.over(StoreSettings::named(&target.name));
            let stores = target.stores().await?;
            check_clients(&stores, &settings).await?;
            let store = stores.create(&settings).await?;
            advise(&store.settings, &target.server);
            print(&store, output)
        }
        Action::List {
            output,
            wide,
            server,
        } => {
            let stores = list(&server).await?;
            output.print(&stores, table(&stores, wide))
        }
        Action::Hashes { server, output } => {
            hashes::compare(&server, &list(&server).await?, output).await
        }
        Action::Update {
            target,
            limits,
            output,
        } => {
            let stores = target.stores().await?;
            let store = stores.get(&target.name).await?;
            let store = store.with_context(|| format!("there is no store {:?}", target.name))?;
            let settings = limits.over(store.settings);
            check_clients(&stores, &settings).await?;
            print(
                &stores.update(&settings, Some(store.version)).await?,
                output,
            )
        }
        Action::Delete {
            target,
            standby: true,
            during_switch,
            ..
        } => {
            let client = target.server.patient_client().await?;
            mainstay_migrate::delete(
                &mainstay_migrate::Target {
                    client,
                    store: Some(target.name.clone()),
                },
                during_switch,
            )
            .await?;
            stdio::print(format_args!("deleted the store {}\n", target.name))
        }
        Action::Delete {
            target, with_data, ..
        } => {
            let (stores, name) = (target.stores().await?, &target.name);
            let keys = stores.get(name).await?.map_or(0, |store| store.keys);
            ensure!(
                with_data || keys == 0,
                "the store {name} has {keys} keys; to delete them for ever, add --with-data"
            );
            stores.delete(name).await?;
            stdio::print(format_args!("deleted the store {name}\n"))
        }
        Action::Restore { arguments, output } => print(&restore::run(arguments).await?, output),
        Action::Backup { target, file } => {
            visit(&target.server.patient_client().await?, &target.name).await?;
            let backup = backup_file::NewBackup::create(&file)?;
            let client = target.server.connect(MESSAGE_TIMEOUT).await?;
            let store =
                mainstay_connect::backup::source(&client.in_store(&target.name), backup.form());
            let version = receive(store.snapshot().await?, backup.file(), backup.form()).await?;
            backup.finish(&version)
        }
    }
}

fn print(store: &Store, output: Output) -> Result<()> {
    output.print(store, table(std::slice::from_ref(store), false))
}

async fn list(server: &Server) -> Result<Vec<Store>> {
    match server.reach().await?.stores().list().await {
        Err(error) if error.is_denied() && !server.has_certificate() => Err(error).context(
            "cannot list the stores; a cluster with stores usually needs --cacert, --cert and --key",
        ),
        listed => Ok(listed?),
    }
}

/// The member refuses such a client too, but its error has no names.
async fn check_clients(stores: &Stores, settings: &StoreSettings) -> Result<()> {
    if settings.clients.is_empty() {
        return Ok(());
    }
    let others = stores
        .list()
        .await?
        .into_iter()
        .filter(|other| !other.loading);
    for other in others
        .map(|other| other.settings)
        .filter(|other| other.name != settings.name)
    {
        if let Some(client) = settings
            .clients
            .iter()
            .find(|client| other.clients.contains(client))
        {
            bail!(
                "a name cannot be the client of two stores: {client:?} selects the store {}",
                other.name
            );
        }
    }
    Ok(())
}

/// Says why no client may reach a new store.
fn advise(settings: &StoreSettings, server: &Server) {
    if settings.clients.is_empty() {
        eprintln!(
            "note: nobody can use this store yet; name a certificate with `store update {} --client NAME`",
            settings.name
        );
    }
    for client in settings
        .clients
        .iter()
        .filter(|client| client.contains(','))
    {
        eprintln!("note: {client:?} is one name; for several, repeat --client");
    }
    if !server.uses_tls() {
        eprintln!(
            "note: only a client certificate selects a store, so the members need TLS and --client-cert-auth"
        );
    }
}
