//! Reads a base, and writes a backup that has the state at a later revision. All functions block.
//!
//! The new backup has only the last write of each key, because the whole history could be far larger.
//! So a first pass finds these writes, with only keys in memory, and a second pass copies them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use mainstay_bbolt::revision::Revision as Position;
use mainstay_bbolt::schema::{self, LeaseRow};
use mainstay_bbolt::{BucketWriter, Db, Writer, trailer};
use mainstay_client::{EventType, KeyValue};
use prost::Message;

use crate::changes::{Changes, Extras};

/// The revision of an empty store, and that of users and roles before their first change.
const FIRST_REVISION: u8 = 1;
/// For a lease that ended before the archiver could ask for its TTL. Members raise it to their minimum.
const UNKNOWN_TTL: i64 = 1;

pub struct Backup(Db);

impl Backup {
    pub fn open(file: File) -> Result<Backup> {
        let bytes = trailer::database_bytes(file.metadata()?.len());
        Ok(Backup(Db::open(file, bytes)?))
    }

    fn rows(&self, bucket: &[u8], take: impl FnMut(&[u8], &[u8]) -> Result<()>) -> Result<()> {
        let mut scan = self.0.scan();
        let found = scan
            .buckets()?
            .into_iter()
            .find(|found| found.name == bucket);
        found.map_or(Ok(()), |found| scan.rows(&found, take))
    }

    /// For the small buckets.
    fn table(&self, bucket: &[u8]) -> Result<BTreeMap<Vec<u8>, Vec<u8>>> {
        let mut table = BTreeMap::new();
        self.rows(bucket, |key, value| {
            table.insert(key.to_vec(), value.to_vec());
            Ok(())
        })?;
        Ok(table)
    }

    /// The stream of a backup does not say which revision it has.
    pub fn revision(&self) -> Result<i64> {
        let mut revision = FIRST_REVISION.into();
        if let Some(compaction) = self.table(schema::META)?.get(schema::SCHEDULED_COMPACTION) {
            revision = Position::read(compaction)?.main.max(revision);
        }
        self.rows(schema::KEY, |position, _| {
            revision = Position::read(position)?.main.max(revision);
            Ok(())
        })?;
        Ok(revision)
    }

    /// The revision of users and roles.
    pub fn users(&self) -> Result<u64> {
        let Some(row) = self.table(schema::AUTH)?.remove(schema::AUTH_REVISION) else {
            return Ok(FIRST_REVISION.into());
        };
        Ok(u64::from_be_bytes(
            row[..]
                .try_into()
                .context("authRevision has the wrong length")?,
        ))
    }

    /// Passes the writes of the base to `take`, and then those of the changes. A delete has only its key.
    pub fn writes(
        &self,
        changes: &Changes,
        mut take: impl FnMut(Position, KeyValue) -> Result<()>,
    ) -> Result<Extras> {
        self.rows(schema::KEY, |position, row| {
            take(Position::read(position)?, KeyValue::decode(row)?)
        })?;
        changes.visit(|revision| {
            for (sub, event) in (0..).zip(revision.events) {
                let tombstone = event.r#type() == EventType::Delete;
                let mut kv = event.kv.context("an event has no key")?;
                if tombstone {
                    kv = KeyValue {
                        key: kv.key,
                        ..KeyValue::default()
                    };
                }
                take(
                    Position {
                        main: revision.number,
                        sub,
                        tombstone,
                    },
                    kv,
                )?;
            }
            Ok(())
        })
    }

    /// Writes the state after the changes, at `revision`, into an empty file, and returns the number of
    /// keys. `raised` is a higher revision at which the new backup ends.
    pub fn rebuild(
        &self,
        changes: &Changes,
        revision: i64,
        raised: Option<i64>,
        to: &File,
    ) -> Result<usize> {
        let mut live: HashMap<Bytes, (Position, i64)> = HashMap::new();
        let extras = self.writes(changes, |position, kv| {
            // An earlier restore has raised the revision with a write of the empty key.
            if position.tombstone || kv.key.is_empty() {
                live.remove(&kv.key);
            } else if let Some(known) = live.get_mut(&kv.key) {
                *known = (position, kv.lease);
            } else {
                // The copy frees the segment that the key is a part of.
                live.insert(Bytes::copy_from_slice(&kv.key), (position, kv.lease));
            }
            Ok(())
        })?;
        let last = raised.unwrap_or(revision);
        let write_keys = |bucket: &mut BucketWriter<'_>| -> Result<()> {
            self.writes(changes, |position, kv| {
                // etcdutl takes the revision from the last row, so the last revision keeps its deletes.
                if position.main == last
                    || live
                        .get(&kv.key)
                        .is_some_and(|(newest, _)| *newest == position)
                {
                    bucket.put(&position.encode(), &kv.encode_to_vec())?;
                }
                Ok(())
            })?;
            Ok(raised.map_or(Ok(()), |raised| {
                bucket.put(&Position::encode_main(raised), &[])
            })?)
        };
        let mut writer = Writer::new(to.try_clone()?)?;
        for name in self
            .0
            .scan()
            .buckets()?
            .into_iter()
            .map(|bucket| bucket.name)
            // The other stores have archives of their own.
            .filter(|name| schema::split_store(name).is_none())
        {
            let mut bucket = writer.bucket(&name);
            let rows = match &name[..] {
                schema::KEY => write_keys(&mut bucket).map(|()| BTreeMap::new())?,
                // An alarm was about the size or the members of the old cluster.
                schema::ALARM => BTreeMap::new(),
                schema::LEASE => {
                    self.leases(live.values().map(|(_, lease)| *lease).collect(), &extras)?
                }
                schema::META => self.meta(last)?,
                _ => self.table(&name)?,
            };
            for (key, value) in rows {
                bucket.put(&key, &value)?;
            }
            bucket.finish()?;
        }
        writer.finish()?;
        trailer::append_in_place(to)?;
        Ok(live.len())
    }

    /// Copies all buckets, with `prefix` before their names.
    pub fn copy_to(&self, writer: &mut Writer, prefix: &[u8]) -> Result<()> {
        let mut scan = self.0.scan();
        for source in scan.buckets()? {
            let name = [prefix, &source.name].concat();
            let mut bucket = writer.bucket(&name);
            scan.rows(&source, |key, value| bucket.put(key, value))?;
            bucket.finish()?;
        }
        Ok(())
    }

    /// The rows of the leases that have keys, each with its full TTL.
    fn leases(&self, ids: BTreeSet<i64>, extras: &Extras) -> Result<BTreeMap<Vec<u8>, Vec<u8>>> {
        let (old, mut rows) = (self.table(schema::LEASE)?, BTreeMap::new());
        for id in ids.into_iter().filter(|id| *id != 0) {
            let key = id.to_be_bytes().to_vec();
            let ttl = match (extras.leases.get(&id), old.get(&key)) {
                (Some(ttl), _) => *ttl,
                (None, Some(row)) => LeaseRow::decode(&row[..])?.ttl,
                (None, None) => UNKNOWN_TTL,
            };
            rows.insert(
                key,
                LeaseRow {
                    id,
                    ttl,
                    remaining_ttl: 0,
                }
                .encode_to_vec(),
            );
        }
        Ok(rows)
    }

    fn meta(&self, compacted: i64) -> Result<BTreeMap<Vec<u8>, Vec<u8>>> {
        let mut rows = self.table(schema::META)?;
        for name in [schema::SCHEDULED_COMPACTION, schema::FINISHED_COMPACTION] {
            rows.insert(name.to_vec(), Position::encode_main(compacted));
        }
        Ok(rows)
    }
}
