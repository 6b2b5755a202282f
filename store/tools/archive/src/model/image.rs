//! The content of a backup, from the model or from a file, without the code that restores use.

use std::collections::BTreeMap;
use std::fs::File;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use mainstay_bbolt::revision::Revision;
use mainstay_bbolt::schema::{self, LeaseRow};
use mainstay_bbolt::{Db, Form, Writer, trailer};
use mainstay_client::KeyValue;
use mainstay_proto::admin::{StoreSettings, Users};
use mainstay_proto::authpb::User;
use prost::Message;

use super::cluster::{Cluster, Store};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoreImage {
    /// For the default store, the last id.
    pub id: u64,
    pub revision: i64,
    pub keys: BTreeMap<Bytes, KeyValue>,
    /// Of the leases that have keys.
    pub ttls: BTreeMap<i64, i64>,
    pub users: Users,
    pub settings: StoreSettings,
}

/// By name, which is empty for the default store.
pub type Image = BTreeMap<String, StoreImage>;

pub fn of_store(id: u64, store: &Store) -> StoreImage {
    let leases = store
        .keys
        .values()
        .filter_map(|(kv, _)| store.leases.get_key_value(&kv.lease));
    StoreImage {
        id,
        revision: store.revision,
        keys: store
            .keys
            .iter()
            .map(|(key, (kv, _))| (key.clone(), kv.clone()))
            .collect(),
        ttls: leases.map(|(id, ttl)| (*id, *ttl)).collect(),
        users: store.users.clone(),
        settings: store.settings.clone(),
    }
}

pub fn of_cluster(cluster: &Cluster) -> Image {
    let image = |(id, store): (&u64, &std::rc::Rc<Store>)| {
        let id = if *id == 0 { cluster.last_store_id } else { *id };
        (store.settings.name.clone(), of_store(id, store))
    };
    cluster.stores.iter().map(image).collect()
}

pub fn read(file: File) -> Result<Image> {
    trailer::verify(&file)?;
    let (db, mut image) = (Db::open(&file)?, Image::new());
    let mut scan = db.scan();
    for bucket in scan.buckets()? {
        let (name, kind) = schema::split_store(&bucket.name).unwrap_or(("", &bucket.name));
        let store = image.entry(name.to_owned()).or_default();
        store.users.revision = store.users.revision.max(1);
        scan.rows(&bucket, |key, value| {
            let number = || anyhow::Ok(u64::from_be_bytes(value.try_into()?));
            match (kind, key) {
                (schema::KEY, _) => {
                    let kv = KeyValue::decode(value)?;
                    match Revision::read(key)?.tombstone {
                        true => store.keys.remove(&kv.key),
                        false => store.keys.insert(kv.key.clone(), kv),
                    };
                }
                (schema::LEASE, _) => store
                    .ttls
                    .extend([LeaseRow::decode(value).map(|row| (row.id, row.ttl))?]),
                (schema::AUTH, schema::AUTH_ENABLED) => store.users.enabled = true,
                (schema::AUTH, _) => store.users.revision = number()?,
                (schema::AUTH_USERS, _) => store.users.users.push(User::decode(value)?),
                (schema::META, schema::STORE_ID) => store.id = number()?,
                (schema::META, schema::FINISHED_COMPACTION) => {
                    store.revision = Revision::read(value)?.main
                }
                (schema::SETTINGS, _) => store.settings = StoreSettings::decode(value)?,
                _ => {}
            }
            anyhow::Ok(())
        })?;
    }
    Ok(image)
}

/// A backup of one store, as a member sends it.
pub fn export(store: &Store, to: &File) -> Result<()> {
    let mut buckets: BTreeMap<&[u8], BTreeMap<Vec<u8>, Vec<u8>>> = BTreeMap::new();
    let mut put = |bucket, key: &[u8], value| {
        buckets
            .entry(bucket)
            .or_default()
            .insert(key.to_vec(), value)
    };
    put(
        schema::AUTH,
        schema::AUTH_REVISION,
        store.users.revision.to_be_bytes().into(),
    );
    if store.users.enabled {
        put(schema::AUTH, schema::AUTH_ENABLED, vec![1]);
    }
    for user in &store.users.users {
        put(schema::AUTH_USERS, &user.name, user.encode_to_vec());
    }
    for (kv, sub) in store.keys.values() {
        put(
            schema::KEY,
            &Revision {
                main: kv.mod_revision,
                sub: *sub,
                tombstone: false,
            }
            .encode(),
            kv.encode_to_vec(),
        );
    }
    for (id, ttl) in &store.leases {
        put(
            schema::LEASE,
            &id.to_be_bytes(),
            LeaseRow {
                id: *id,
                ttl: *ttl,
                remaining_ttl: 0,
            }
            .encode_to_vec(),
        );
    }
    put(
        schema::META,
        schema::SCHEDULED_COMPACTION,
        Revision::encode_main(store.revision),
    );
    let mut writer = Writer::new(to.try_clone()?, Form::Compressed)?;
    for (name, rows) in buckets {
        let mut bucket = writer.bucket(name);
        rows.iter()
            .try_for_each(|(key, value)| bucket.put(key, value))?;
        bucket.finish()?;
    }
    writer
        .finish()
        .map(drop)
        .context("cannot finish the backup")
}
