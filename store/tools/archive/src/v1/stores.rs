//! The other stores of a cluster. Each has a complete archive of its own in `stores/NAME`, and its settings in
//! `stores/NAME_settings`.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use mainstay_proto::admin::StoreSettings;
use prost::Message;

use crate::files::STORES;
use crate::state::DEFAULT_NAME;
use crate::{Archive, Millis};

/// No name of a store has an underscore.
const SUFFIX: &str = "_settings";
const RECORD_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, PartialEq, Message)]
pub struct StoreRecord {
    /// The newest settings, even if the name was used again for another store.
    #[prost(message, optional, tag = "1")]
    pub settings: Option<StoreSettings>,
    /// When the archiver first saw the name.
    #[prost(int64, tag = "2")]
    pub created: Millis,
    /// When it saw that the store was gone.
    #[prost(int64, optional, tag = "3")]
    pub deleted: Option<Millis>,
}

fn is_name(name: &str) -> bool {
    let is_allowed =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(&byte);
    name.bytes().all(is_allowed) && !name.split('.').any(str::is_empty)
}

pub fn archive_of(archive: &Archive, name: &str) -> Result<Archive> {
    ensure!(is_name(name), "{name:?} is not the name of a store");
    Ok(match name {
        DEFAULT_NAME => archive.clone(),
        _ => archive.within(&format!("{STORES}/{name}")),
    })
}

/// The names of the stores that have a record or a folder.
pub async fn names(archive: &Archive) -> Result<BTreeSet<String>> {
    let listing = archive.list(STORES).await?;
    let recorded = listing
        .files
        .iter()
        .filter_map(|(name, _)| name.strip_suffix(SUFFIX));
    let names = recorded.chain(listing.folders.iter().map(String::as_str));
    Ok(names
        .filter(|name| is_name(name) && *name != DEFAULT_NAME)
        .map(str::to_owned)
        .collect())
}

pub async fn record(archive: &Archive, store: &str) -> Result<StoreRecord> {
    let name = record_name(store);
    let (file, mut plain) = (archive.read(&name, RECORD_BYTES_MAX).await?, Vec::new());
    let mut decode = || {
        match &archive.key {
            Some(key) => key.decrypt(&name, &file[..], &mut plain)?,
            None => plain = file.to_vec(),
        }
        let record = StoreRecord::decode(&plain[..])?;
        ensure!(
            record.settings.as_ref().is_some_and(|it| it.name == store),
            "it is damaged"
        );
        Ok(record)
    };
    decode().map_err(|error| archive.damaged(&name, error))
}

pub fn record_name(store: &str) -> String {
    format!("{STORES}/{store}{SUFFIX}")
}
