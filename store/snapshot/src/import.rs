//! Creates a new store from a file in etcd's format.

mod ids;
mod meta;

use std::collections::HashSet;
use std::fs::File;

use mainstay_apply::{AppliedPosition, rows};
use mainstay_lease::{TTL_MAX_SECONDS, row as lease_row};
use mainstay_mvcc::{LoadedRows, Loader, Options, Write};
use mainstay_proto::admin::StoreSettings;
use mainstay_proto::entry::StoreRow;
use mainstay_proto::etcdserverpb::AlarmMember;
use mainstay_proto::mvccpb::KeyValue;
use prost::Message;

use self::meta::Meta;
use crate::bbolt::{Bucket, Db, Scan};
use crate::etcd_members::Members;
use crate::schema::LeaseRow;
use crate::stores::{self, Buckets};
use crate::{Auth, Error, revision::Revision, schema, trailer};

/// Summary of an import.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImportSummary {
    pub revision: i64,
    /// -1 if the store was never compacted.
    pub compact_revision: i64,
    /// Number of existing keys.
    pub keys: u64,
    pub leases: usize,
    /// Number of other stores. The fields above describe the default store.
    pub stores: usize,
    /// A hash of the ids and revisions of the other stores. It must be the same on all members.
    pub stores_hash: u32,
}

/// The raft state of the member that wrote a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Origin {
    /// Index and term of the last applied entry.
    pub index: u64,
    pub term: u64,
    /// Number of voters; 0 if the file contains neither `confState` nor members.
    pub voters: usize,
}

/// Reads the raft state of the member that wrote the file. Much cheaper than an import.
pub fn origin(file: File) -> Result<Origin, Error> {
    let db = open(file)?;
    let mut scan = db.scan();
    let buckets = scan.buckets()?;
    let mut origin = Meta::read(&mut scan, find_bucket(&buckets, schema::META)?)?.origin;
    if origin.voters == 0 {
        // Before 3.5 etcd stored no `confState`.
        origin.voters = Members::read(&mut scan, &buckets)?.voters().count();
    }
    Ok(origin)
}

/// Reads the members in a file.
pub(crate) fn members(file: File) -> Result<Members, Error> {
    let db = open(file)?;
    let mut scan = db.scan();
    let buckets = scan.buckets()?;
    Members::read(&mut scan, &buckets)
}

/// Reads the ids of the voters in a file.
pub fn voters(file: File) -> Result<Vec<u64>, Error> {
    Ok(members(file)?.voters().collect())
}

/// Reads the users and roles in a file.
pub fn auth(file: File) -> Result<Auth, Error> {
    let db = open(file)?;
    let mut scan = db.scan();
    let buckets = scan.buckets()?;
    read_auth(&mut scan, &buckets)
}

/// Creates a new store from the file. The directory in `options` must not exist. `applied` becomes
/// the applied position of the store. Members and cluster version are skipped, because a restored
/// store belongs to a new cluster (as in etcd).
///
/// `raise_by` is added to the latest revision, and everything before the new revision is marked as
/// compacted. So no client sees a revision twice. The checksum at the end of the file is not checked;
/// [`trailer::verify`] does that. `progress` gets the size of each imported record.
///
/// After an error the directory may contain an incomplete store, which must not be used.
pub fn import(
    file: File,
    options: &Options,
    applied: &AppliedPosition,
    raise_by: Option<u64>,
    progress: &dyn Fn(u64),
) -> Result<ImportSummary, Error> {
    load(file, options, applied, (raise_by, 0), None, progress)
}

/// Like [`import`]. With `raise_by`, the other stores also rise to at least `stores_min`.
pub fn import_with_stores(
    file: File,
    options: &Options,
    applied: &AppliedPosition,
    (raise_by, stores_min): (Option<u64>, i64),
    progress: &dyn Fn(u64),
) -> Result<ImportSummary, Error> {
    load(
        file,
        options,
        applied,
        (raise_by, stores_min),
        None,
        progress,
    )
}

/// The settings of the other stores in a file, by name.
pub fn stores(file: File) -> Result<Vec<StoreSettings>, Error> {
    let db = open(file)?;
    let mut scan = db.scan();
    let others = Buckets::read(&mut scan)?.others;
    others
        .iter()
        .map(|(name, buckets)| stores::read_settings(&mut scan, buckets, name))
        .collect()
}

/// Which store of a file [`import_rows`] reads.
#[derive(Debug, Clone, Default)]
pub struct RowsOf {
    /// The name of a store in the backup of a cluster, or `default`. If it is empty, the file must have only one store,
    /// or one with the name `target`.
    pub source: String,
    pub target: String,
}

/// Like [`import`], for one store of a running cluster: passes the rows of the new store to `take`. `raise_by` gets the
/// revision of the file.
pub fn import_rows(
    file: File,
    store: &RowsOf,
    raise_by: impl FnOnce(i64) -> Option<u64>,
    progress: &dyn Fn(u64),
    take: impl FnMut(LoadedRows) -> Result<(), mainstay_mvcc::Error> + 'static,
) -> Result<ImportSummary, Error> {
    let db = open(file)?;
    let mut scan = db.scan();
    let buckets = Buckets::read(&mut scan)?;
    let has_had_stores = ids::read(&mut scan, &buckets.default)?.is_some();
    let buckets = buckets.select(store, has_had_stores)?;
    let create = |compact| Ok(Loader::for_rows(compact, take));
    Filled::new(&mut scan, &buckets, create, raise_by, progress)?.finish(&[])
}

/// Like [`import`], but also writes `members` into the store, if they are given. This is for a migrated
/// member, which stays in its cluster.
pub(crate) fn load(
    file: File,
    options: &Options,
    applied: &AppliedPosition,
    (raise_by, stores_min): (Option<u64>, i64),
    members: Option<Members>,
    progress: &dyn Fn(u64),
) -> Result<ImportSummary, Error> {
    let db = open(file)?;
    let mut scan = db.scan();
    let buckets = Buckets::read(&mut scan)?;
    let create = |compact| Loader::create(options, compact);
    let mut default = Filled::new(&mut scan, &buckets.default, create, |_| raise_by, progress)?;
    if let Some(members) = members {
        members.into_store(&mut default.loader)?;
    }
    if !buckets.others.is_empty() && !default.has_auth {
        return Err(Error::damaged(
            "it has stores, but no authentication in the default store",
        ));
    }
    let (ids, last_id) = ids::choose(&mut scan, &buckets)?;
    if let Some(last_id) = last_id {
        default
            .loader
            .put_meta(rows::LAST_STORE, &last_id.to_be_bytes())?;
    }
    let mut stores_hash = last_id.map_or(0, |id| crc32c::crc32c(&id.to_be_bytes()));
    for (id, (name, buckets)) in ids.into_iter().zip(&buckets.others) {
        let settings = Some(stores::read_settings(&mut scan, buckets, name)?);
        // A large increase brings the default store to the clock (`store/intent/src/revision.rs`). A store that was
        // restored before is there already, and must not get ahead of it.
        let raise = |own: i64| {
            let distance = |to: i64| (to - own).max(0).unsigned_abs();
            raise_by.map(|by| match (CLOCK_REVISION_MIN..stores_min).contains(&own) {
                true => distance(stores_min),
                false => distance(default.loader.revision().max(stores_min))
                    .max(by.min(RAISE_OF_STORES_MAX)),
            })
        };
        let create = |compact| default.loader.other(id, compact);
        let imported = Filled::new(&mut scan, buckets, create, raise, progress)?.finish(&[])?;
        for number in [id.to_be_bytes(), imported.revision.to_be_bytes()] {
            stores_hash = crc32c::crc32c_append(stores_hash, &number);
        }
        let row = StoreRow {
            id,
            settings,
            version: 1,
            restored_by: 0,
        };
        for (key, value) in rows::store(&row, last_id.unwrap_or(id)) {
            default.loader.put_meta(&key, &value)?;
        }
    }
    let stores = buckets.others.len();
    Ok(ImportSummary {
        stores,
        stores_hash,
        ..default.finish(&applied.encode())?
    })
}

/// A store that has all rows of its buckets.
struct Filled {
    loader: Loader,
    finished_compaction: i64,
    leases: usize,
    has_auth: bool,
    /// The row that raises the revision has the empty key, which the file did not have.
    has_new_marker: bool,
}

impl Filled {
    /// `create` gets the compact revision, and `raise_by` the latest revision.
    fn new(
        scan: &mut Scan<'_>,
        buckets: &[Bucket],
        create: impl FnOnce(i64) -> Result<Loader, mainstay_mvcc::Error>,
        raise_by: impl FnOnce(i64) -> Option<u64>,
        progress: &dyn Fn(u64),
    ) -> Result<Filled, Error> {
        for bucket in buckets {
            if !KNOWN_BUCKETS.contains(&bucket.name.as_slice()) {
                let name = bucket.name.escape_ascii();
                return Err(Error::Unsupported(format!("its bucket {name} is unknown")));
            }
        }
        let meta = Meta::read(scan, find_bucket(buckets, schema::META)?)?;
        meta.check_version()?;
        let mut loader = create(meta.compact_revision())?;
        import_alarms(scan, buckets, &mut loader)?;
        let auth = read_auth(scan, buckets)?;
        let has_auth = auth.enabled;
        auth.into_store(&mut loader)?;
        let leases = import_leases(scan, buckets, &mut loader)?;
        let keys = find_bucket(buckets, schema::KEY)?;
        let had_marker = import_keys(scan, keys, &mut loader, progress)?;
        for (id, key) in loader.leased_keys() {
            if !leases.contains(&id) {
                let key = key.escape_ascii();
                return Err(Error::Unsupported(format!(
                    "key {key} has lease {id:x}, which the file does not contain"
                )));
            }
        }
        let raise_by = raise_by(loader.revision());
        if let Some(by) = raise_by {
            raise_revision(&mut loader, by)?;
        }
        Ok(Filled {
            loader,
            finished_compaction: meta.finished_compaction,
            leases: leases.len(),
            has_auth,
            has_new_marker: raise_by.is_some() && !had_marker,
        })
    }

    fn finish(self, applied: &[u8]) -> Result<ImportSummary, Error> {
        let loaded = self.loader.finish(applied, self.finished_compaction)?;
        Ok(ImportSummary {
            revision: loaded.revision,
            compact_revision: loaded.compact_revision,
            keys: loaded.keys - u64::from(self.has_new_marker),
            leases: self.leases,
            stores: 0,
            stores_hash: 0,
        })
    }
}

fn open(file: File) -> Result<Db, Error> {
    let database_bytes = trailer::database_bytes(file.metadata()?.len());
    Ok(Db::open(file, database_bytes)?)
}

const RAISE_OF_STORES_MAX: u64 = 1_000_000_000;
/// Only a restore gives a store such a revision.
const CLOCK_REVISION_MIN: i64 = 1_000_000_000_000;

const KNOWN_BUCKETS: &[&[u8]] = &[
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
    schema::SETTINGS,
];

fn find_bucket<'a>(buckets: &'a [Bucket], name: &[u8]) -> Result<&'a Bucket, Error> {
    let found = buckets.iter().find(|bucket| bucket.name == name);
    found.ok_or_else(|| {
        let name = name.escape_ascii();
        Error::Unsupported(format!(
            "it has no bucket {name}, so it is not a backup of etcd"
        ))
    })
}

/// Passes the rows of a bucket to `handle_row`. Does nothing if the bucket does not exist.
pub(crate) fn for_each_row(
    scan: &mut Scan<'_>,
    buckets: &[Bucket],
    name: &[u8],
    handle_row: impl FnMut(&[u8], &[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    match buckets.iter().find(|bucket| bucket.name == name) {
        Some(bucket) => scan.rows(bucket, handle_row),
        None => Ok(()),
    }
}

fn import_alarms(
    scan: &mut Scan<'_>,
    buckets: &[Bucket],
    loader: &mut Loader,
) -> Result<(), Error> {
    for_each_row(scan, buckets, schema::ALARM, |key, _| {
        let alarm = AlarmMember::decode(key)
            .map_err(|error| Error::damaged(format!("an alarm: {error}")))?;
        let key = rows::alarm_key(alarm.alarm, alarm.member_id);
        Ok(loader.put_meta(&key, &[])?)
    })
}

fn read_auth(scan: &mut Scan<'_>, buckets: &[Bucket]) -> Result<Auth, Error> {
    let mut auth = Auth::default();
    for name in [schema::AUTH, schema::AUTH_USERS, schema::AUTH_ROLES] {
        for_each_row(scan, buckets, name, |key, value| {
            auth.read_row(name, key, value)
        })?;
    }
    Ok(auth)
}

fn import_leases(
    scan: &mut Scan<'_>,
    buckets: &[Bucket],
    loader: &mut Loader,
) -> Result<HashSet<i64>, Error> {
    let mut ids = HashSet::new();
    for_each_row(scan, buckets, schema::LEASE, |key, value| {
        let lease =
            LeaseRow::decode(value).map_err(|error| Error::damaged(format!("a lease: {error}")))?;
        let is_valid_ttl = (1..=TTL_MAX_SECONDS).contains(&lease.ttl);
        if lease.id == 0 || key != lease.id.to_be_bytes() || !is_valid_ttl {
            return Err(Error::damaged(format!("lease {:x} is invalid", lease.id)));
        }
        let (key, value) = lease_row::encode(lease.id, lease.ttl);
        ids.insert(lease.id);
        Ok(loader.put_meta(&key, &value)?)
    })?;
    Ok(ids)
}

/// Returns whether an earlier restore has raised the revision.
fn import_keys(
    scan: &mut Scan<'_>,
    bucket: &Bucket,
    loader: &mut Loader,
    progress: &dyn Fn(u64),
) -> Result<bool, Error> {
    let mut has_marker = false;
    scan.rows(bucket, |key, value| {
        progress((key.len() + value.len()) as u64);
        let write = decode_write(Revision::read(key)?, value)?;
        has_marker |= write.kv.key.is_empty();
        loader.write(write).map_err(|error| match error {
            // The file is corrupt, not the new store.
            mainstay_mvcc::Error::Corrupt { what } => Error::Damaged(what),
            error => error.into(),
        })
    })?;
    Ok(has_marker)
}

fn decode_write(revision: Revision, value: &[u8]) -> Result<Write, Error> {
    let main = revision.main;
    let damaged = |what: String| Error::damaged(format!("revision {main}: {what}"));
    let mut kv = KeyValue::decode(value).map_err(|error| damaged(error.to_string()))?;
    let is_marker = value.is_empty() && !revision.tombstone;
    if is_marker {
        // A restore adds this row to raise the revision. No client wrote it.
        kv.create_revision = main;
        kv.version = 1;
    } else if kv.key.is_empty() {
        return Err(damaged("its row has no key".to_owned()));
    } else if !revision.tombstone && kv.mod_revision != main {
        return Err(damaged(format!(
            "the record in its row has revision {}",
            kv.mod_revision
        )));
    }
    Ok(Write {
        revision: main,
        sub: u32::try_from(revision.sub).map_err(|_| damaged("too many writes".to_owned()))?,
        delete: revision.tombstone,
        kv,
    })
}

/// Adds the row that raises the revision, and marks everything before it as compacted.
fn raise_revision(loader: &mut Loader, by: u64) -> Result<(), Error> {
    let raised = i64::try_from(by)
        .ok()
        .and_then(|by| loader.revision().checked_add(by))
        .ok_or_else(|| Error::Unsupported(format!("the revision cannot be raised by {by}")))?;
    loader.compact_to(raised);
    let marker = Revision {
        main: raised,
        sub: 0,
        tombstone: false,
    };
    Ok(loader.write(decode_write(marker, &[])?)?)
}
