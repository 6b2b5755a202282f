//! Creates a new store from a file in etcd's format.

use std::collections::HashSet;
use std::fs::File;

use mainstay_apply::{AppliedPosition, rows};
use mainstay_lease::{TTL_MAX_SECONDS, row as lease_row};
use mainstay_mvcc::{Loader, Options, Write};
use mainstay_proto::etcdserverpb::AlarmMember;
use mainstay_proto::mvccpb::KeyValue;
use prost::Message;

use crate::bbolt::{Bucket, Db, Scan};
use crate::etcd_members::Members;
use crate::schema::LeaseRow;
use crate::{Auth, Error, raft_state::ConfState, revision::Revision, schema, trailer};

/// Summary of an import.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImportSummary {
    pub revision: i64,
    /// -1 if the store was never compacted.
    pub compact_revision: i64,
    /// Number of existing keys.
    pub keys: u64,
    pub leases: usize,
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
    let database_bytes = trailer::database_bytes(file.metadata()?.len());
    let db = Db::open(file, database_bytes)?;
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
    let database_bytes = trailer::database_bytes(file.metadata()?.len());
    let db = Db::open(file, database_bytes)?;
    let mut scan = db.scan();
    let buckets = scan.buckets()?;
    Members::read(&mut scan, &buckets)
}

/// Reads the users and roles in a file.
pub fn auth(file: File) -> Result<Auth, Error> {
    let database_bytes = trailer::database_bytes(file.metadata()?.len());
    let db = Db::open(file, database_bytes)?;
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
    load(file, options, applied, raise_by, None, progress)
}

/// Like [`import`], but also writes `members` into the store, if they are given. This is for a migrated
/// member, which stays in its cluster.
pub(crate) fn load(
    file: File,
    options: &Options,
    applied: &AppliedPosition,
    raise_by: Option<u64>,
    members: Option<Members>,
    progress: &dyn Fn(u64),
) -> Result<ImportSummary, Error> {
    let database_bytes = trailer::database_bytes(file.metadata()?.len());
    let db = Db::open(file, database_bytes)?;
    let mut scan = db.scan();
    let buckets = scan.buckets()?;
    for bucket in &buckets {
        if !KNOWN_BUCKETS.contains(&bucket.name.as_slice()) {
            let name = bucket.name.escape_ascii();
            return Err(Error::Unsupported(format!("its bucket {name} is unknown")));
        }
    }
    let meta = Meta::read(&mut scan, find_bucket(&buckets, schema::META)?)?;
    meta.check_version()?;
    let mut loader = Loader::create(options, meta.compact_revision())?;
    import_alarms(&mut scan, &buckets, &mut loader)?;
    if let Some(members) = members {
        members.into_store(&mut loader)?;
    }
    read_auth(&mut scan, &buckets)?.into_store(&mut loader)?;
    let leases = import_leases(&mut scan, &buckets, &mut loader)?;
    let keys = find_bucket(&buckets, schema::KEY)?;
    let had_marker = import_keys(&mut scan, keys, &mut loader, progress)?;
    for (id, key) in loader.leased_keys() {
        if !leases.contains(&id) {
            let key = key.escape_ascii();
            return Err(Error::Unsupported(format!(
                "key {key} has lease {id:x}, which the file does not contain"
            )));
        }
    }
    if let Some(by) = raise_by {
        raise_revision(&mut loader, by)?;
    }
    let loaded = loader.finish(&applied.encode(), meta.finished_compaction)?;
    Ok(ImportSummary {
        revision: loaded.revision,
        compact_revision: loaded.compact_revision,
        // The row that raises the revision has the empty key, which the file did not have.
        keys: loaded.keys - u64::from(raise_by.is_some() && !had_marker),
        leases: leases.len(),
    })
}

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

/// The rows of the bucket `meta` that an import uses.
#[derive(Debug)]
struct Meta {
    scheduled_compaction: i64,
    finished_compaction: i64,
    storage_version: Option<String>,
    origin: Origin,
}

impl Meta {
    fn read(scan: &mut Scan<'_>, bucket: &Bucket) -> Result<Meta, Error> {
        let mut meta = Meta {
            scheduled_compaction: -1,
            finished_compaction: -1,
            storage_version: None,
            origin: Origin::default(),
        };
        scan.rows::<Error>(bucket, |key, value| {
            match key {
                schema::SCHEDULED_COMPACTION => {
                    meta.scheduled_compaction = Revision::read(value)?.main;
                }
                schema::FINISHED_COMPACTION => {
                    meta.finished_compaction = Revision::read(value)?.main;
                }
                schema::STORAGE_VERSION => {
                    meta.storage_version = Some(String::from_utf8_lossy(value).into_owned());
                }
                schema::CONSISTENT_INDEX => meta.origin.index = decode_number(value)?,
                schema::TERM => meta.origin.term = decode_number(value)?,
                schema::CONF_STATE => {
                    let conf_state: ConfState = serde_json::from_slice(value)
                        .map_err(|error| Error::damaged(format!("confState: {error}")))?;
                    meta.origin.voters = conf_state.voters.len();
                }
                _ => {}
            }
            Ok(())
        })?;
        Ok(meta)
    }

    /// The compact revision. A scheduled compaction counts even if it is not finished.
    fn compact_revision(&self) -> i64 {
        self.scheduled_compaction.max(self.finished_compaction)
    }

    /// Refuses storage versions after `schema::VERSION_MAX`. Before 3.6, etcd wrote no version.
    fn check_version(&self) -> Result<(), Error> {
        let Some(text) = self
            .storage_version
            .as_deref()
            .filter(|text| !text.is_empty())
        else {
            return Ok(());
        };
        let mut parts = text.split('.').map(|part| part.parse::<u64>().ok());
        match (parts.next().flatten(), parts.next().flatten()) {
            (Some(major), Some(minor)) if (major, minor) <= schema::VERSION_MAX => Ok(()),
            _ => Err(Error::Unsupported(format!(
                "its storage version is {text}, but the newest supported version is {}",
                schema::VERSION
            ))),
        }
    }
}

fn decode_number(value: &[u8]) -> Result<u64, Error> {
    let number = value.try_into().map(u64::from_be_bytes);
    number.map_err(|_| Error::damaged("an index or a term has the wrong length"))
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
