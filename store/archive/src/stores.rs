//! The other stores of a cluster. Each has a complete archive of its own in `stores/NAME`, and its settings in
//! `stores/NAME_settings`.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use futures::TryStreamExt;
use mainstay_proto::admin::StoreSettings;
use object_store::prefix::PrefixStore;
use prost::Message;

use crate::{Archive, Millis};

const FOLDER: &str = "stores";
/// No name of a store has an underscore.
const SUFFIX: &str = "_settings";
const RECORD_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoreRecord {
    /// The newest settings.
    #[prost(message, optional, tag = "1")]
    pub settings: Option<StoreSettings>,
    /// When the archiver first saw the store.
    #[prost(int64, tag = "2")]
    pub created: Millis,
    /// When it saw that the store was gone.
    #[prost(int64, optional, tag = "3")]
    pub deleted: Option<Millis>,
}

impl StoreRecord {
    /// `None` means the newest time.
    pub fn existed_at(&self, time: Option<Millis>) -> bool {
        let time = time.unwrap_or(Millis::MAX);
        self.created <= time && self.deleted.is_none_or(|deleted| time < deleted)
    }
}

impl Archive {
    pub(crate) fn of_store(&self, name: &str) -> Archive {
        let store = PrefixStore::new(self.store.clone(), format!("{FOLDER}/{name}"));
        Archive::new(Arc::new(store), self.key.clone())
    }

    /// The names of the stores that have a record.
    pub(crate) async fn store_names(&self) -> Result<Vec<String>> {
        let listed = self.store.list_with_delimiter(Some(&FOLDER.into())).await;
        let files = listed
            .context("cannot list the stores of the archive")?
            .objects;
        let names = files
            .iter()
            .filter_map(|file| file.location.filename()?.strip_suffix(SUFFIX));
        Ok(names.map(str::to_owned).collect())
    }

    pub(crate) async fn store_record(&self, store: &str) -> Result<StoreRecord> {
        let name = record_name(store);
        let read = async {
            let (file, mut plain) = (self.read(&name, RECORD_BYTES_MAX).await?, Vec::new());
            match &self.key {
                Some(key) => key.decrypt(&name, &file[..], &mut plain)?,
                None => plain = file.into(),
            }
            anyhow::Ok(StoreRecord::decode(&plain[..])?)
        };
        read.await.with_context(|| format!("cannot read {name}"))
    }

    pub(crate) async fn store_records(&self) -> Result<BTreeMap<String, StoreRecord>> {
        let mut records = BTreeMap::new();
        for name in self.store_names().await? {
            records.insert(name.clone(), self.store_record(&name).await?);
        }
        Ok(records)
    }

    pub(crate) async fn write_store_record(&self, store: &str, record: &StoreRecord) -> Result<()> {
        let (name, plain, mut sealed) = (record_name(store), record.encode_to_vec(), Vec::new());
        match &self.key {
            Some(key) => key.encrypt(&name, &plain[..], &mut sealed)?,
            None => sealed = plain,
        }
        self.write(&name, sealed.into()).await
    }

    /// The record goes last, so that an interrupted deletion is repeated.
    pub(crate) async fn delete_store(&self, store: &str) -> Result<()> {
        let archive = self.of_store(store);
        let files: Vec<_> = archive.store.list(None).try_collect().await?;
        for file in files {
            archive.delete(file.location.as_ref()).await?;
        }
        self.delete(&record_name(store)).await
    }
}

fn record_name(store: &str) -> String {
    format!("{FOLDER}/{store}{SUFFIX}")
}
