//! The other stores in the backup of a cluster. Each has etcd's buckets under a prefix, and a bucket with its settings.

use std::collections::BTreeMap;

use mainstay_apply::{DEFAULT_STORE_NAME, STORES_MAX, check_settings, rows};
use mainstay_ids::StoreId;
use mainstay_mvcc::{DEFAULT_STORE, FrozenStore};
use mainstay_proto::admin::StoreSettings;
use mainstay_proto::entry::StoreRow;
use prost::Message;

use crate::bbolt::{Bucket, Scan};
use crate::import::{RowsOf, for_each_row};
use crate::{Error, schema};

/// The buckets of a file by store, without their prefixes.
pub(crate) struct Buckets {
    pub default: Vec<Bucket>,
    pub others: BTreeMap<String, Vec<Bucket>>,
}

impl Buckets {
    pub fn read(scan: &mut Scan<'_>) -> Result<Buckets, Error> {
        let (mut default, mut others) = (Vec::new(), BTreeMap::<String, Vec<Bucket>>::new());
        for mut bucket in scan.buckets()? {
            match schema::split_store(&bucket.name)
                .map(|(store, name)| (store.to_owned(), name.to_vec()))
            {
                Some((store, name)) => {
                    bucket.name = name;
                    others.entry(store).or_default().push(bucket);
                }
                None => default.push(bucket),
            }
        }
        match others.len() <= STORES_MAX {
            true => Ok(Buckets { default, others }),
            false => Err(Error::Unsupported(format!(
                "it has more than {STORES_MAX} stores"
            ))),
        }
    }

    /// The buckets to restore into one store. In the backup of a cluster, `source` selects them, or else `target`.
    pub fn select(mut self, store: &RowsOf, has_had_stores: bool) -> Result<Vec<Bucket>, Error> {
        let (source, target) = (store.source.as_str(), store.target.as_str());
        let is_of_cluster = has_had_stores || !self.others.is_empty();
        if source == DEFAULT_STORE_NAME || (source.is_empty() && !is_of_cluster) {
            return Ok(self.default);
        }
        let name = if source.is_empty() { target } else { source };
        self.others.remove(name).ok_or_else(|| {
            let names = [DEFAULT_STORE_NAME]
                .into_iter()
                .chain(self.others.keys().map(String::as_str));
            let names =
                Vec::from_iter(names.take(10).map(|name| format!("{name:.128?}"))).join(", ");
            Error::Unsupported(format!(
                "it has no store {name:.128?}; choose the store to restore from, such as {names}"
            ))
        })
    }
}

pub(crate) fn read_settings(
    scan: &mut Scan<'_>,
    buckets: &[Bucket],
    name: &str,
) -> Result<StoreSettings, Error> {
    let mut settings = None;
    for_each_row(scan, buckets, schema::SETTINGS, |_, value| {
        settings = StoreSettings::decode(value).ok();
        Ok(())
    })?;
    let settings =
        settings.filter(|settings| settings.name == name && check_settings(settings).is_ok());
    settings.ok_or_else(|| Error::damaged(format!("the store {name:.128?} has no valid settings")))
}

pub(crate) fn is_standby(store: &FrozenStore<'_>) -> Result<bool, Error> {
    let row = store
        .other(DEFAULT_STORE)?
        .meta(&rows::standby_key(store.id()))?;
    Ok(rows::standby_of(row)?.is_standby())
}

/// The rows of the stores that serve, by id.
pub(crate) fn serving(default: &FrozenStore<'_>) -> Result<Vec<StoreRow>, Error> {
    let mut stores = Vec::new();
    for (key, value) in default.meta_scan(rows::STORES)? {
        stores.extend(Some(rows::store_of(&key, value)?).filter(|row| row.restored_by == 0));
    }
    Ok(stores)
}

/// The stores that serve, with their ids, in the order of their buckets.
pub(crate) fn list(default: &FrozenStore<'_>) -> Result<Vec<(StoreId, StoreSettings)>, Error> {
    let rows = serving(default)?.into_iter();
    let mut stores = Vec::from_iter(rows.filter_map(|row| Some((StoreId(row.id), row.settings?))));
    stores.sort_by_cached_key(|(_, settings)| schema::store_prefix(&settings.name));
    Ok(stores)
}
