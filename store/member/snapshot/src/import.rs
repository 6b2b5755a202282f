//! Creates a new store from a file in etcd's format.

mod digest;
mod fill;
mod ids;
mod meta;

use std::fs::File;

use mainstay_apply::{AppliedPosition, DEFAULT_STORE_NAME, rows};
use mainstay_ids::{MemberId, StoreId};
use mainstay_mvcc::{DEFAULT_STORE, Format, LoadedRows, Loader, Options};
use mainstay_proto::admin::{StandbyState, StoreSettings};
use mainstay_proto::entry::StoreRow;

pub use self::digest::Digest;
use self::fill::Filled;
use self::meta::Meta;
use crate::bbolt::{Bucket, Db, Scan, version};
use crate::etcd_members::Members;
use crate::stores::{self, Buckets};
use crate::{Auth, Error, schema};

/// Summary of an import.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImportSummary {
    pub revision: i64,
    /// -1 if the store was never compacted.
    pub compact_revision: i64,
    /// Number of existing keys.
    pub keys: u64,
    pub leases: usize,
    /// The size of the files of all stores.
    pub disk_bytes: u64,
    pub is_standby: bool,
    /// Number of other stores. The fields above describe the default store.
    pub stores: usize,
    /// The highest revision of the other stores, or 0.
    pub stores_revision: i64,
    /// The names of the other stores that are standbys.
    pub standbys: Vec<String>,
    /// Covers the other stores too.
    pub digest: Digest,
    /// Only of what decides the result of a write: the keys, and the auth revision if authentication is on.
    pub state_digest: Digest,
    /// 0 without authentication.
    pub auth_revision: u64,
    /// About data that could not be imported as it was.
    pub warnings: Vec<String>,
}

/// How a restored cluster differs from its backup.
#[derive(Debug, Clone, Copy, Default)]
pub struct Restoration {
    /// See [`import`].
    pub raise_by: Option<u64>,
    /// The default store becomes a standby, without the alarms of its source. A standby in the file always stays one.
    pub as_standby: bool,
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
    let db = Db::open(&file)?;
    let mut scan = db.scan();
    let buckets = scan.buckets()?;
    let mut origin = Meta::read(&mut scan, find_bucket(&buckets, schema::META)?)?.origin;
    if origin.voters == 0 {
        // Before 3.5 etcd stored no `confState`.
        origin.voters = Members::read(&mut scan, &buckets)?.voters().count();
    }
    Ok(origin)
}

/// The version of the etcd that has last used a file; `None` or lower if that was before 3.6. An older etcd keeps the storage
/// version of a newer backup, but sets the version of the cluster.
pub(crate) fn etcd_version(file: File) -> Result<Option<(u64, u64)>, Error> {
    let db = Db::open(&file)?;
    let mut scan = db.scan();
    let buckets = scan.buckets()?;
    let of_storage =
        Meta::read(&mut scan, find_bucket(&buckets, schema::META)?)?.check_version()?;
    let mut of_cluster = None;
    for_each_row(&mut scan, &buckets, schema::CLUSTER, |key, value| {
        if key == schema::CLUSTER_VERSION {
            of_cluster = version::series(&String::from_utf8_lossy(value));
        }
        Ok(())
    })?;
    Ok(of_storage.min(of_cluster))
}

/// Reads the bucket `members` of a file.
pub(crate) fn members(file: File) -> Result<Members, Error> {
    let db = Db::open(&file)?;
    let mut scan = db.scan();
    let buckets = scan.buckets()?;
    Members::read(&mut scan, &buckets)
}

/// Reads the ids of the voters in a file.
pub fn voters(file: File) -> Result<Vec<MemberId>, Error> {
    Ok(members(file)?.voters().collect())
}

/// Reads the users and roles in a file.
pub fn auth(file: File) -> Result<Auth, Error> {
    let db = Db::open(&file)?;
    let mut scan = db.scan();
    let buckets = scan.buckets()?;
    read_auth(&mut scan, &buckets)
}

/// Creates a new store from the file. The directory in `options` must not exist. `applied` becomes
/// the applied position of the store. Members and cluster version are skipped, because a restored
/// store belongs to a new cluster (as in etcd).
///
/// `raise_by` is added to the latest revision of the default store, and everything before the new revision is marked as
/// compacted. So no client sees a revision twice. The checksum at the end of the file is not checked;
/// [`crate::trailer::verify`] does that. `progress` gets the size of each page that was read.
///
/// After an error the directory may contain an incomplete store, which must not be used.
pub fn import(
    file: File,
    options: &Options,
    applied: &AppliedPosition,
    raise_by: Option<u64>,
    progress: &dyn Fn(u64),
) -> Result<ImportSummary, Error> {
    let restoration = Restoration {
        raise_by,
        ..Restoration::default()
    };
    load(file, options, applied, restoration, None, progress)
}

/// Like [`import`], with more choices.
pub fn import_with_stores(
    file: File,
    options: &Options,
    applied: &AppliedPosition,
    restoration: Restoration,
    progress: &dyn Fn(u64),
) -> Result<ImportSummary, Error> {
    load(file, options, applied, restoration, None, progress)
}

/// The settings of the other stores in a file, by name.
pub fn stores(file: File) -> Result<Vec<StoreSettings>, Error> {
    let db = Db::open(&file)?;
    let mut scan = db.scan();
    let others = Buckets::read(&mut scan)?.others;
    others
        .iter()
        .map(|(name, buckets)| stores::read_settings(&mut scan, buckets, name))
        .collect()
}

/// The settings in the backup of one store. Files of etcd and of earlier releases have none.
pub fn own_settings(file: File) -> Result<Option<StoreSettings>, Error> {
    let db = Db::open(&file)?;
    let mut scan = db.scan();
    let buckets = Buckets::read(&mut scan)?.default;
    let mut settings = None;
    for_each_row(&mut scan, &buckets, schema::META, |key, value| {
        if key == schema::STORE_SETTINGS {
            settings = Some(
                prost::Message::decode(value)
                    .map_err(|_| Error::damaged("the store has no valid settings"))?,
            );
        }
        Ok(())
    })?;
    Ok(settings)
}

/// The names of the stores in a file that were saved from a standby. In the backup of one store, that is `default`.
pub fn standbys(file: File) -> Result<Vec<String>, Error> {
    let Buckets { default, others } = Buckets::read(&mut Db::open(&file)?.scan())?;
    let all = [(DEFAULT_STORE_NAME.to_owned(), default)]
        .into_iter()
        .chain(others);
    let marked =
        all.filter(|(_, buckets)| buckets.iter().any(|bucket| bucket.name == schema::STANDBY));
    Ok(marked.map(|(name, _)| name).collect())
}

/// Which store of a file [`import_rows`] reads.
#[derive(Debug, Clone, Default)]
pub struct RowsOf {
    /// The name of a store in the backup of a cluster, or `default`. If it is empty, the file must have only one store,
    /// or one with the name `target`.
    pub source: String,
    pub target: String,
    /// As in [`Restoration`].
    pub as_standby: bool,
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
    let db = Db::open(&file)?;
    let mut scan = db.scan_with_progress(progress);
    let buckets = Buckets::read(&mut scan)?;
    let has_had_stores = ids::read(&mut scan, &buckets.default)?.is_some();
    let buckets = buckets.select(store, has_had_stores)?;
    let create = |compact| Ok(Loader::for_rows(compact, take));
    Filled::new(&mut scan, &buckets, store.as_standby, create, raise_by)?.finish(&[])
}

/// Like [`import`], but also writes `members` into the store, if they are given. This is for a migrated
/// member, which stays in its cluster.
pub(crate) fn load(
    file: File,
    options: &Options,
    applied: &AppliedPosition,
    Restoration {
        raise_by,
        as_standby,
    }: Restoration,
    members: Option<Members>,
    progress: &dyn Fn(u64),
) -> Result<ImportSummary, Error> {
    let db = Db::open(&file)?;
    let mut scan = db.scan_with_progress(progress);
    let buckets = Buckets::read(&mut scan)?;
    if as_standby && !buckets.others.is_empty() {
        return Err(Error::Unsupported("it has several stores, but a standby follows one; save that with `mainstay store backup`".to_owned()));
    }
    let create = |compact| Loader::create(options, compact);
    let mut default = Filled::new(&mut scan, &buckets.default, as_standby, create, |_| {
        raise_by
    })?;
    if let Some(members) = members {
        members.into_store(&mut default.loader)?;
    }
    if !buckets.others.is_empty() && !default.has_auth {
        return Err(Error::damaged(
            "it has stores, but no authentication in the default store",
        ));
    }
    if default.is_standby {
        mark_standby(&mut default.loader, DEFAULT_STORE)?;
    }
    let mut standbys = Vec::new();
    let (ids, last_id) = ids::choose(&mut scan, &buckets)?;
    if let Some(last_id) = last_id {
        default.digest.add(&last_id.0.to_be_bytes());
        default
            .loader
            .put_meta(rows::LAST_STORE, &last_id.0.to_be_bytes())?;
    }
    let mut stores_revision = 0;
    for (id, (name, buckets)) in ids.into_iter().zip(&buckets.others) {
        let settings = Some(stores::read_settings(&mut scan, buckets, name)?);
        let create = |compact| default.loader.other(id, compact);
        let imported = Filled::new(&mut scan, buckets, false, create, |_| None)?.finish(&[])?;
        stores_revision = imported.revision.max(stores_revision);
        default.warnings.extend(
            imported
                .warnings
                .iter()
                .map(|warning| format!("store {name}: {warning}")),
        );
        default.digest.add(name.as_bytes());
        default.digest.add(&id.0.to_be_bytes());
        default.digest.add(&imported.digest.0.to_be_bytes());
        if imported.is_standby {
            mark_standby(&mut default.loader, id)?;
            standbys.push(name.clone());
        }
        let row = StoreRow {
            id: id.0,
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
        stores_revision,
        standbys,
        ..default.finish(&applied.encode())?
    })
}

fn mark_standby(default: &mut Loader, store: StoreId) -> Result<(), Error> {
    let (key, value) = rows::standby(store, &StandbyState::RESTORED);
    default.raise_format(Format::Standbys)?;
    Ok(default.put_meta(&key, &value)?)
}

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

fn read_auth(scan: &mut Scan<'_>, buckets: &[Bucket]) -> Result<Auth, Error> {
    let mut auth = Auth::default();
    for name in [schema::AUTH, schema::AUTH_USERS, schema::AUTH_ROLES] {
        for_each_row(scan, buckets, name, |key, value| {
            auth.read_row(name, key, value)
        })?;
    }
    Ok(auth)
}
