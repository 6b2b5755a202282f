//! `mainstay store restore`: uploads a backup into one store.

use std::io::Read;
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use clap::Args;
use mainstay_client::stores::{RestoreOptions, Store, StoreSettings};
use mainstay_snapshot::bbolt::Input;

use super::limits::Limits;
use super::{Target, advise, check_clients};
use crate::commands::backup_file;
use crate::progress;

/// The member accepts requests of at least this size, whatever its flags are.
const UPLOAD_PART_BYTES: u64 = 256 << 10;

#[derive(Debug, Args)]
#[group(skip)]
pub struct Restore {
    #[command(flatten)]
    target: Target,
    /// The backup, its URL in a bucket, or `-` for the standard input.
    file: PathBuf,
    /// If the store exists, replaces all its data. Settings without a flag stay, and it serves until the backup is loaded.
    #[arg(long)]
    replace: bool,
    /// Does not raise the revision. Use this only if no client knew the store of the backup.
    #[arg(long, conflicts_with = "replace")]
    keep_revision: bool,
    /// The store keeps its revision and refuses its clients, and `mainstay migrate` makes it follow the source of the backup.
    #[arg(long, conflicts_with = "replace")]
    standby: bool,
    /// Replaces the store although the file was saved from a standby, whose data can be much older than the file.
    #[arg(long, requires = "replace", conflicts_with_all = ["keep_revision", "standby"])]
    accept_standby: bool,
    /// The store to take from the backup of a whole cluster, or `default`. By default it has the name of the new store.
    #[arg(long, value_name = "NAME")]
    from_store: Option<String>,
    #[command(flatten)]
    limits: Limits,
}

pub async fn run(arguments: Restore) -> Result<Store> {
    let file = backup_file::open(&arguments.file)?;
    let path = arguments.file.display();
    progress::verify(&file).map_err(|error| match error.downcast_ref() {
        Some(mainstay_snapshot::bbolt::Error::NoChecksum) => {
            anyhow!("{path} has no checksum: it is cut off, or is no backup")
        }
        _ => error.context(format!(
            "{path} must be a complete file of `snapshot save` or `store backup`"
        )),
    })?;
    let client = arguments.target.server.patient_client().await?;
    if arguments.standby {
        // A member that does not know the flag would let the store serve.
        let offer = mainstay_migrate::calls::check(&client, &Default::default()).await;
        offer.context("the cluster cannot keep a standby")?;
    }
    let (stores, name) = (client.stores(), &arguments.target.name);
    let existing = stores.get(name).await?.filter(|store| !store.loading);
    ensure!(
        arguments.replace || existing.is_none(),
        "the store {name} exists; to replace its data, add --replace"
    );
    let source = arguments.from_store.as_ref().unwrap_or(name);
    let own = mainstay_snapshot::own_settings(file.try_clone()?)?;
    let of_other_store = own.clone().filter(|own| own.name != *source);
    let own = own.filter(|own| own.name == *source);
    let is_one_store = own.is_some();
    let in_file = mainstay_snapshot::stores(file.try_clone()?)?
        .into_iter()
        .chain(own);
    let in_file = Vec::from_iter(in_file.map(StoreSettings::from));
    let saved = saved_settings(&arguments, &in_file);
    let before = existing
        .as_ref()
        .map(|store| &store.settings)
        .or(saved.as_ref());
    let settings = arguments.limits.over(
        before
            .cloned()
            .unwrap_or_else(|| StoreSettings::named(name)),
    );
    ensure!(
        !arguments.replace || existing.is_some() || !settings.clients.is_empty(),
        "there is no store {name:?} to replace; to create it, name its --client"
    );
    check_clients(&stores, &settings).await?;
    if let Some(store) = &existing {
        if let Some(other) = of_other_store.map(StoreSettings::from) {
            ensure!(
                has_one_owner(&other, &settings),
                "{path} is a backup of the store {0}, not of {name}; to give its data to the clients of {name}, add --from-store {0}",
                other.name
            );
        }
        let standbys = mainstay_snapshot::standbys(file.try_clone()?)?;
        let name_in_file = if is_one_store || saved.is_none() {
            "default"
        } else {
            source
        };
        ensure!(
            arguments.accept_standby || standbys.iter().all(|standby| standby != name_in_file),
            "{path} was saved from a standby, so its data can be much older than the file; to restore it anyway, add --accept-standby"
        );
        // Without clients there is no owner to compare. Only a file that was saved for this one store then counts as its own.
        let has_no_clients =
            settings.clients.is_empty() && saved.is_some_and(|saved| saved.clients.is_empty());
        if !(is_one_store && has_no_clients) {
            check_source(&arguments, &in_file, &settings)?;
        }
        // Clients that leave must not see the new data.
        let mut staying = store.settings.clone();
        staying
            .clients
            .retain(|client| settings.clients.contains(client));
        if staying != store.settings {
            stores.update(&staying, Some(store.version)).await?;
            eprintln!(
                "until the restore has succeeded, the clients of {name} are {:?}",
                staying.clients
            );
        }
    }
    let unpacked_bytes = Input::open(&file)?.bytes();
    let uploaded = progress::bytes("uploading", file.metadata()?.len());
    // After an error of this file, the member finds that the checksum is missing.
    let parts = std::iter::from_fn(move || {
        let mut part = Vec::new();
        let read = (&file)
            .take(UPLOAD_PART_BYTES)
            .read_to_end(&mut part)
            .ok()?;
        match read {
            0 => uploaded.finish_and_clear(),
            _ => uploaded.inc(read as u64),
        }
        (read > 0).then(|| Bytes::from(part))
    });
    let mut options = RestoreOptions::default();
    (options.replace, options.keep_revision) = (arguments.replace, arguments.keep_revision);
    options.standby = arguments.standby;
    options.from_store = arguments.from_store.filter(|_| !is_one_store);
    let mut bar = None;
    let show = |loaded| {
        let bar = bar.get_or_insert_with(|| progress::bytes("loading", unpacked_bytes));
        bar.set_position(loaded);
    };
    let restored = stores
        .restore(&settings, &options, futures::stream::iter(parts), show)
        .await;
    drop(bar);
    let store = restored.context(
        "the restore has not reported success; `store list` shows the state, and you can repeat it",
    )?;
    if existing.is_none() {
        advise(&store.settings, &arguments.target.server);
        return Ok(store);
    }
    // The member keeps the settings of a replaced store, which somebody may have changed meanwhile.
    let wanted = arguments.limits.over(store.settings.clone());
    match wanted == store.settings {
        true => Ok(store),
        false => Ok(stores.update(&wanted, Some(store.version)).await?),
    }
}

/// Fails unless the data in the file is meant for a store with these settings.
fn check_source(
    arguments: &Restore,
    in_file: &[StoreSettings],
    settings: &StoreSettings,
) -> Result<()> {
    let (name, path) = (&arguments.target.name, arguments.file.display());
    match (
        arguments.from_store.as_deref(),
        saved_settings(arguments, in_file),
    ) {
        (None, Some(saved)) => ensure!(
            has_one_owner(&saved, settings),
            "the store {name} in {path} had the clients {:?}, so it may be that of an earlier owner; to restore it \
             anyway, add --from-store {name}",
            saved.clients
        ),
        (None, None) => ensure!(
            in_file.is_empty(),
            "{path} has no store {name:?}; choose one with --from-store"
        ),
        (Some(source), None) => ensure!(source == "default", "{path} has no store {source:?}"),
        (Some(_), Some(_)) => {}
    }
    Ok(())
}

/// The operator records the owner as a client, because the owners of one name can have the same common name.
fn has_one_owner(one: &StoreSettings, other: &StoreSettings) -> bool {
    let owner = |store: &StoreSettings| {
        store
            .clients
            .iter()
            .find(|client| client.starts_with("owner:"))
            .cloned()
    };
    owner(one)
        .zip(owner(other))
        .is_none_or(|(one, other)| one == other)
        && one
            .clients
            .iter()
            .any(|client| other.clients.contains(client))
}

/// A copy under another name does not get the clients.
fn saved_settings(arguments: &Restore, in_file: &[StoreSettings]) -> Option<StoreSettings> {
    let name = &arguments.target.name;
    let source = arguments.from_store.as_ref().unwrap_or(name);
    let mut settings = in_file.iter().find(|saved| saved.name == *source)?.clone();
    if settings.name != *name {
        settings.name.clone_from(name);
        settings.clients.clear();
    }
    Some(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_owner_has_a_common_client_and_no_other_record_of_the_operator() {
        let store = |clients: &str| {
            let mut settings = StoreSettings::named("a");
            settings.clients = clients.split_whitespace().map(str::to_owned).collect();
            settings
        };
        for (one, other, expected) in [
            ("x y", "y z", true),
            ("x", "y", false),
            ("", "", false),
            ("x", "owner:1:a x", true),
            ("owner:2:a x", "owner:1:a x", false),
        ] {
            assert_eq!(
                has_one_owner(&store(one), &store(other)),
                expected,
                "{one}, {other}"
            );
        }
    }
}
