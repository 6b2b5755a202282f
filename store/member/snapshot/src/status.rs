//! Summary of a snapshot file, with the same numbers as `etcdutl snapshot status`.

use std::collections::HashSet;
use std::fs::File;

use bytes::Bytes;
use mainstay_proto::mvccpb::KeyValue;
use prost::Message;
use serde::Serialize;

use crate::bbolt::Db;
use crate::{Error, revision::Revision, schema};

/// Field names are those of etcdutl's JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Status {
    /// CRC-32C of all buckets' names and rows.
    pub hash: u32,
    pub revision: i64,
    /// Number of existing keys at that revision.
    #[serde(rename = "totalKey")]
    pub total_key: usize,
    /// Size of the database without the checksum at its end.
    #[serde(rename = "totalSize")]
    pub total_size: u64,
    /// Storage version; empty if etcd before version 3.6 wrote the file.
    pub version: String,
    /// The other stores. `revision` and `total_key` describe the default store.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stores: Vec<StoreStatus>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct StoreStatus {
    pub name: String,
    pub revision: i64,
    #[serde(rename = "totalKey")]
    pub total_key: usize,
}

/// Reads the whole file and keeps all existing keys in memory. The checksum at the end is not
/// checked; [`crate::trailer::verify`] does that. `progress` gets the size of each page that was read.
pub fn status(file: File, progress: &dyn Fn(u64)) -> Result<Status, Error> {
    let db = Db::open(&file)?;
    let mut scan = db.scan_with_progress(progress);
    let mut status = Status {
        hash: 0,
        revision: 0,
        total_key: 0,
        total_size: db.bytes(),
        version: String::new(),
        stores: Vec::new(),
    };
    for bucket in scan.buckets()? {
        let split = schema::split_store(&bucket.name);
        let (store, has_keys) = (
            split.map(|(store, _)| store),
            split.map_or(&bucket.name[..], |(_, name)| name) == schema::KEY,
        );
        let (mut existing, mut revision) = (HashSet::new(), 0);
        status.hash = crc32c::crc32c_append(status.hash, &bucket.name);
        scan.rows::<Error>(&bucket, |key, value| {
            status.hash = crc32c::crc32c_append(status.hash, key);
            status.hash = crc32c::crc32c_append(status.hash, value);
            match bucket.name.as_slice() {
                _ if has_keys => revision = update_existing_keys(&mut existing, key, value)?,
                schema::META if key == schema::STORAGE_VERSION => {
                    status.version = String::from_utf8_lossy(value).into_owned();
                }
                _ => {}
            }
            Ok(())
        })?;
        match store {
            _ if !has_keys => {}
            None => (status.revision, status.total_key) = (revision, existing.len()),
            Some(name) => status.stores.push(StoreStatus {
                name: name.to_owned(),
                revision,
                // Without the empty key, with which a restore raises the revision.
                total_key: existing.iter().filter(|key| !key.is_empty()).count(),
            }),
        }
    }
    Ok(status)
}

/// Updates the set of existing keys with a row of the bucket `key`. Returns the main revision of the row.
fn update_existing_keys(
    existing: &mut HashSet<Bytes>,
    key: &[u8],
    value: &[u8],
) -> Result<i64, Error> {
    let revision = Revision::read(key)?;
    let kv = KeyValue::decode(value)
        .map_err(|error| Error::damaged(format!("revision {}: {error}", revision.main)))?;
    match revision.tombstone {
        true => existing.remove(&kv.key),
        false => existing.insert(kv.key),
    };
    Ok(revision.main)
}
