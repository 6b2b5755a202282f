//! `mainstay store`: manages the stores of a running cluster.

mod limits;

use std::io::{Read, Write as _};
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use clap::{Args, Subcommand};
use mainstay_apply::DEFAULT_STORE_NAME;
use mainstay_client::Client;
use mainstay_client::stores::{RestoreOptions, Store, StoreSettings, Stores};

use self::limits::Limits;
use super::connect::Server;
use super::download::download;
use crate::commands::backup_file;
use crate::progress;

/// The member accepts requests of at least this size, whatever its flags are.
const UPLOAD_PART_BYTES: u64 = 256 << 10;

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
    },
    /// Lists the stores with their sizes and clients.
    List {
        /// Prints JSON with all settings instead of a table.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        server: Server,
    },
    /// Changes the settings that are given, and keeps the others.
    Update {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        limits: Limits,
    },
    /// Deletes a store with all its data.
    Delete {
        #[command(flatten)]
        target: Target,
        /// Deletes the store even if it has keys.
        #[arg(long)]
        with_data: bool,
    },
    /// Saves one store as a backup in etcd's format.
    Backup {
        #[command(flatten)]
        target: Target,
        /// File for the backup. An existing file is replaced when the new backup is complete.
        file: PathBuf,
    },
    /// Creates a store from a backup of etcd or Mainstay, while the other stores serve.
    Restore(Restore),
}

#[derive(Debug, Args)]
pub struct Restore {
    #[command(flatten)]
    target: Target,
    /// The backup.
    file: PathBuf,
    /// If the store exists, replaces all its data. Its settings stay, and it serves until the backup is loaded.
    #[arg(long)]
    replace: bool,
    /// Does not raise the revision. Use this only if no client knew the store of the backup.
    #[arg(long, conflicts_with = "replace")]
    keep_revision: bool,
    /// The store to take from the backup of a whole cluster, or `default`. By default it has the name of the new store.
    #[arg(long, value_name = "NAME")]
    from_store: Option<String>,
    #[command(flatten)]
    limits: Limits,
}

pub fn run(action: Action) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let text = runtime.block_on(call(action))?;
    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

/// A client that reads this store. etcd and older releases would respond for the default store, so it asks first.
pub async fn visit(client: &Client, name: &str) -> Result<Client> {
    let exists = client.stores().get(name).await?.is_some() || name == DEFAULT_STORE_NAME;
    ensure!(exists, "there is no store {name:?}");
    Ok(client.in_store(name))
}

impl Target {
    fn stores(&self) -> Result<Stores> {
        Ok(self.server.client()?.stores())
    }
}

/// Returns the text to print.
async fn call(action: Action) -> Result<String> {
    Ok(match action {
        Action::Create { target, limits } => {
            let settings = limits.over(StoreSettings::named(&target.name));
            table(&[target.stores()?.create(&settings).await?])
        }
        Action::List { json, server } => match server.client()?.stores().list().await? {
            stores if json => serde_json::to_string_pretty(&stores)? + "\n",
            stores => table(&stores),
        },
        Action::Update { target, limits } => {
            let stores = target.stores()?;
            let store = stores.get(&target.name).await?;
            let store = store.with_context(|| format!("there is no store {:?}", target.name))?;
            table(&[stores
                .update(&limits.over(store.settings), Some(store.version))
                .await?])
        }
        Action::Delete { target, with_data } => {
            let (stores, name) = (target.stores()?, &target.name);
            let keys = stores.get(name).await?.map_or(0, |store| store.keys);
            ensure!(
                with_data || keys == 0,
                "the store {name} has {keys} keys; to delete them for ever, add --with-data"
            );
            stores.delete(name).await?;
            format!("deleted the store {name}\n")
        }
        Action::Restore(arguments) => table(&[upload(arguments).await?]),
        Action::Backup { target, file } => {
            visit(&target.server.client()?, &target.name).await?;
            let backup = backup_file::NewBackup::create(&file)?;
            let version = download(&target.server, Some(&target.name), &backup).await?;
            backup.finish(&version)?;
            String::new()
        }
    })
}

async fn upload(arguments: Restore) -> Result<Store> {
    let file = backup_file::open(&arguments.file)?;
    let advice = || {
        format!(
            "{} must be a complete file of `snapshot save` or `store backup`",
            arguments.file.display()
        )
    };
    progress::verify(&file).with_context(advice)?;
    let (bytes, file) = (file.metadata()?.len(), backup_file::open(&arguments.file)?);
    let bar = progress::bytes("uploading", bytes);
    let uploaded = bar.clone();
    // After an error of this file, the member finds that the checksum is missing.
    let parts = std::iter::from_fn(move || {
        let mut part = Vec::new();
        let read = (&file)
            .take(UPLOAD_PART_BYTES)
            .read_to_end(&mut part)
            .ok()?;
        uploaded.inc(read as u64);
        (read > 0).then(|| Bytes::from(part))
    });
    let mut options = RestoreOptions::default();
    (options.replace, options.keep_revision) = (arguments.replace, arguments.keep_revision);
    options.from_store = arguments.from_store;
    let settings = arguments
        .limits
        .over(StoreSettings::named(&arguments.target.name));
    let show = |loaded| {
        bar.set_message("loading");
        bar.set_position(loaded);
    };
    let (stores, name) = (arguments.target.stores()?, &settings.name);
    ensure!(
        !arguments.replace || !settings.clients.is_empty() || stores.get(name).await?.is_some(),
        "there is no store {name:?} to replace; to create it, name its --client"
    );
    let restored = stores
        .restore(&settings, &options, futures::stream::iter(parts), show)
        .await;
    bar.finish_and_clear();
    Ok(restored?)
}

fn table(stores: &[Store]) -> String {
    let size = |bytes: i64| {
        u64::try_from(bytes).map_or("none".to_owned(), |bytes| {
            indicatif::HumanBytes(bytes).to_string()
        })
    };
    let width = stores
        .iter()
        .map(|store| store.settings.name.len())
        .fold(4, usize::max);
    let line = |[name, state, revision, keys, bytes, quota, clients]: [&str; 7]| {
        format!(
            "{name:<width$}  {state:<9} {revision:>14} {keys:>9} {bytes:>11} {quota:>11}  {clients}\n"
        )
    };
    let rows = stores.iter().map(|store| {
        let state = match &store.alarms[..] {
            _ if store.loading => "restoring".to_owned(),
            [] => "serving".to_owned(),
            alarms => alarms.join(","),
        };
        let (settings, revision, keys) = (
            &store.settings,
            store.revision.to_string(),
            store.keys.to_string(),
        );
        let (bytes, quota) = (size(store.bytes), size(settings.quota_bytes));
        line([
            &settings.name,
            &state,
            &revision,
            &keys,
            &bytes,
            &quota,
            &settings.clients.join(","),
        ])
    });
    line([
        "NAME", "STATE", "REVISION", "KEYS", "SIZE", "QUOTA", "CLIENTS",
    ]) + &rows.collect::<String>()
}
