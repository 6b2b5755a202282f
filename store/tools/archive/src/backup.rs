//! Reads a base, and writes a backup that has the state at a later revision. All functions block.
//!
//! The new backup has only the last write of each key, because the whole history could be far larger.
//! So a first pass finds these writes, and a second pass copies them.

mod last_writes;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::Path;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use mainstay_bbolt::revision::Revision as Position;
use mainstay_bbolt::schema::{self, LeaseRow};
use mainstay_bbolt::{BucketWriter, Db, Writer};
use mainstay_cli::progress;
use mainstay_client::{Event, EventType, KeyValue};
use mainstay_proto::admin::Users;
use prost::Message;

use self::last_writes::{LastWrites, Put};
use crate::Millis;

/// The revision of an empty store, and that of users and roles before their first change.
const FIRST_REVISION: u8 = 1;
/// For a lease that ended before its TTL was read. Members raise it to their minimum.
const UNKNOWN_TTL: i64 = 1;
/// In the order of their names.
const BUCKETS: [&[u8]; 10] = [
    schema::ALARM,
    schema::AUTH,
    schema::AUTH_ROLES,
    schema::AUTH_USERS,
    schema::CLUSTER,
    schema::KEY,
    schema::LEASE,
    schema::MEMBERS,
    schema::MEMBERS_REMOVED,
    schema::META,
];

type Table = BTreeMap<Vec<u8>, Vec<u8>>;

pub struct Backup(Db);

impl Backup {
    pub fn open(file: File) -> Result<Backup> {
        Ok(Backup(Db::open(&file)?))
    }

    pub fn rows(&self, bucket: &[u8], take: impl FnMut(&[u8], &[u8]) -> Result<()>) -> Result<()> {
        self.rows_with_progress(bucket, &|_| {}, take)
    }

    fn rows_with_progress(
        &self,
        bucket: &[u8],
        progress: &dyn Fn(u64),
        take: impl FnMut(&[u8], &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut scan = self.0.scan_with_progress(progress);
        let found = scan
            .buckets()?
            .into_iter()
            .find(|found| found.name == bucket);
        found.map_or(Ok(()), |found| scan.rows(&found, take))
    }

    /// For the small buckets.
    pub fn table(&self, bucket: &[u8]) -> Result<Table> {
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

    /// See [`Users::version`].
    pub fn users_version(&self) -> Result<u64> {
        let revision = match self.table(schema::AUTH)?.get(schema::AUTH_REVISION) {
            Some(row) => u64::from_be_bytes(
                row[..]
                    .try_into()
                    .context("authRevision has the wrong length")?,
            ),
            None => FIRST_REVISION.into(),
        };
        Ok(Users::version(revision, self.has_authentication()?))
    }

    pub fn has_authentication(&self) -> Result<bool> {
        let rows = self.table(schema::AUTH)?;
        Ok(rows
            .get(schema::AUTH_ENABLED)
            .is_some_and(|row| row == &[1]))
    }
}

/// The writes after a base.
pub trait Changes: Send {
    /// Passes each event to `take`, once and in order, with its revision and its place in that.
    fn visit(&self, take: &mut dyn FnMut(i64, i64, Event) -> Result<()>) -> Result<Extras>;
}

/// What the changes contain besides events.
#[derive(Default)]
pub struct Extras {
    /// The granted TTLs in seconds.
    pub leases: BTreeMap<i64, i64>,
    /// Sorted. All writes up to each revision were made before its time.
    pub times: Vec<(i64, Millis)>,
}

/// One store at one revision.
pub struct Replay {
    /// `None` is a new store.
    pub base: Option<Backup>,
    pub changes: Box<dyn Changes>,
    pub revision: i64,
    /// They replace those of the base.
    pub users: Option<Users>,
    pub is_standby: bool,
}

/// How a store appears in a new backup.
#[derive(Default)]
pub struct Placement {
    /// The name and the encoded settings of another store than the default store.
    pub other: Option<(String, Bytes)>,
    /// For the default store, the highest id that a store has had.
    pub id: Option<u64>,
    /// The encoded settings of a store that is alone in the backup.
    pub settings: Option<Bytes>,
    /// A higher revision at which the store ends.
    pub raised: Option<i64>,
}

pub struct Written {
    pub keys: usize,
    /// The number of leases whose TTL the archive does not have.
    pub unknown_leases: usize,
}

impl Replay {
    fn table(&self, bucket: &[u8]) -> Result<Table> {
        self.base
            .as_ref()
            .map_or(Ok(Table::new()), |base| base.table(bucket))
    }

    /// Passes the writes of the base to `take`, and then those of the changes. A delete has only its key.
    pub fn writes(&self, take: impl FnMut(Position, KeyValue) -> Result<()>) -> Result<Extras> {
        self.pass("reading the base", take)
    }

    /// Like [`Replay::writes`]. Its progress has this name.
    fn pass(
        &self,
        name: &'static str,
        mut take: impl FnMut(Position, KeyValue) -> Result<()>,
    ) -> Result<Extras> {
        if let Some(base) = &self.base {
            let bar = progress::bytes(name, base.0.bytes());
            base.rows_with_progress(schema::KEY, &|read| bar.inc(read), |position, row| {
                take(Position::read(position)?, KeyValue::decode(row)?)
            })?;
        }
        self.changes.visit(&mut |main, sub, event| {
            let tombstone = event.r#type() == EventType::Delete;
            let mut kv = event.kv.context("an event has no key")?;
            if tombstone || kv.key.is_empty() {
                kv = KeyValue {
                    key: kv.key,
                    ..KeyValue::default()
                };
            }
            take(
                Position {
                    main,
                    sub,
                    tombstone,
                },
                kv,
            )
        })
    }

    /// Writes the buckets of the store.
    pub fn write(
        &self,
        writer: &mut Writer,
        placement: &Placement,
        scratch: &Path,
    ) -> Result<Written> {
        let mut last_writes = LastWrites::new(scratch);
        let mut number = 0;
        let extras = self.writes(|position, KeyValue { key, lease, .. }| {
            number += 1;
            // An earlier restore has raised the revision with a write of the empty key.
            let is_put = !position.tombstone && !key.is_empty();
            last_writes.add(&key, is_put.then_some(Put { number, lease }))
        })?;
        let live = last_writes.finish()?;
        let last = placement.raised.unwrap_or(self.revision);
        let write_keys = |bucket: &mut BucketWriter<'_>| -> Result<()> {
            let mut number = 0;
            self.pass("writing the backup", |position, kv| {
                number += 1;
                // etcdutl takes the revision from the last row, so the last revision keeps its deletes.
                if live.contains(number) || position.main == last {
                    bucket.put(&position.encode(), &kv.encode_to_vec())?;
                }
                Ok(())
            })?;
            Ok(placement.raised.map_or(Ok(()), |raised| {
                bucket.put(&Position::encode_main(raised), &[])
            })?)
        };
        let (mut leases, unknown_leases) = self.leases(&live.leases, &extras)?;
        let other = placement.other.as_ref();
        let prefix = other.map_or(Vec::new(), |(name, _)| schema::store_prefix(name));
        let own_buckets = [
            other.map(|_| schema::SETTINGS),
            self.is_standby.then_some(schema::STANDBY),
        ];
        for name in BUCKETS.into_iter().chain(own_buckets.into_iter().flatten()) {
            let full_name = [&prefix, name].concat();
            let mut bucket = writer.bucket(&full_name);
            let rows = match name {
                schema::KEY => write_keys(&mut bucket).map(|()| Table::new())?,
                // An alarm was about the size or the members of the old cluster.
                schema::ALARM => Table::new(),
                schema::AUTH | schema::AUTH_ROLES | schema::AUTH_USERS => self.auth(name)?,
                schema::LEASE => std::mem::take(&mut leases),
                schema::META => self.meta(last, placement)?,
                schema::SETTINGS => {
                    Table::from_iter(other.map(|(_, row)| (name.to_vec(), row.to_vec())))
                }
                schema::STANDBY => Table::from([(name.to_vec(), Position::encode_main(last))]),
                _ => self.table(name)?,
            };
            for (key, value) in rows {
                bucket.put(&key, &value)?;
            }
            bucket.finish()?;
        }
        Ok(Written {
            keys: live.count,
            unknown_leases,
        })
    }

    fn auth(&self, bucket: &[u8]) -> Result<Table> {
        let Some(users) = &self.users else {
            return self.table(bucket);
        };
        Ok(match bucket {
            schema::AUTH_USERS => Table::from_iter(
                users
                    .users
                    .iter()
                    .map(|user| (user.name.to_vec(), user.encode_to_vec())),
            ),
            schema::AUTH_ROLES => Table::from_iter(
                users
                    .roles
                    .iter()
                    .map(|role| (role.name.to_vec(), role.encode_to_vec())),
            ),
            _ => {
                let revision = (
                    schema::AUTH_REVISION.to_vec(),
                    users.revision.to_be_bytes().to_vec(),
                );
                let enabled = users
                    .enabled
                    .then(|| (schema::AUTH_ENABLED.to_vec(), vec![1]));
                enabled.into_iter().chain([revision]).collect()
            }
        })
    }

    /// The rows of the leases that have keys, each with its full TTL, and the number of unknown TTLs.
    fn leases(&self, ids: &BTreeSet<i64>, extras: &Extras) -> Result<(Table, usize)> {
        let (old, mut rows, mut unknown) = (self.table(schema::LEASE)?, BTreeMap::new(), 0);
        for id in ids.iter().copied().filter(|id| *id != 0) {
            let key = id.to_be_bytes().to_vec();
            let ttl = match (extras.leases.get(&id), old.get(&key)) {
                (Some(ttl), _) => *ttl,
                (None, Some(row)) => LeaseRow::decode(&row[..])?.ttl,
                (None, None) => {
                    unknown += 1;
                    UNKNOWN_TTL
                }
            };
            let row = LeaseRow {
                id,
                ttl,
                remaining_ttl: 0,
            };
            rows.insert(key, row.encode_to_vec());
        }
        Ok((rows, unknown))
    }

    fn meta(&self, compacted: i64, placement: &Placement) -> Result<Table> {
        let mut rows = self.table(schema::META)?;
        for name in [schema::SCHEDULED_COMPACTION, schema::FINISHED_COMPACTION] {
            rows.insert(name.to_vec(), Position::encode_main(compacted));
        }
        if self.base.is_none() {
            rows.insert(schema::STORAGE_VERSION.to_vec(), schema::VERSION.into());
        }
        rows.remove(schema::STORE_ID);
        rows.remove(schema::STORE_SETTINGS);
        rows.extend(
            placement
                .settings
                .iter()
                .map(|row| (schema::STORE_SETTINGS.to_vec(), row.to_vec())),
        );
        rows.extend(
            placement
                .id
                .map(|id| (schema::STORE_ID.to_vec(), id.to_be_bytes().to_vec())),
        );
        Ok(rows)
    }
}
