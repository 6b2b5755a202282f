//! Writes a store into a file in etcd's format.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use mainstay_apply::rows;
use mainstay_lease::row as lease_row;
use mainstay_mvcc::{FrozenStore, Store};
use mainstay_proto::etcdserverpb::AlarmMember;
use prost::Message;
use serde::Serialize;

use crate::bbolt::{Layout, Writer, packed};
use crate::schema::LeaseRow;
use crate::{Auth, Error, raft_state::RaftState, revision::Revision, schema, stores};

/// Lets another thread follow an export, and cancel it, for example when the client has disconnected.
#[derive(Clone, Debug, Default)]
pub struct Control(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    is_cancelled: AtomicBool,
    read_bytes: AtomicU64,
}

impl Control {
    pub fn cancel(&self) {
        self.0.is_cancelled.store(true, Ordering::Relaxed);
    }

    /// The size of the records so far.
    pub fn read_bytes(&self) -> u64 {
        self.0.read_bytes.load(Ordering::Relaxed)
    }

    fn count(&self, bytes: u64) -> Result<(), Error> {
        self.0.read_bytes.fetch_add(bytes, Ordering::Relaxed);
        match self.0.is_cancelled.load(Ordering::Relaxed) {
            true => Err(Error::Cancelled),
            false => Ok(()),
        }
    }
}

/// What a backup of the default store contains. A backup of another store has only that store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    AllStores,
    OneStore,
    /// One store, without the version of its cluster, and without the mark of a standby.
    ForEtcd,
}

/// Whether a backup names the version of its cluster. etcd refuses a version that is newer than its own, although the
/// format has not changed. Without one, it treats the file like a backup of etcd 3.5.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    Named,
    Omitted,
}

/// Writes the current state of the store, with all others if it is the default store. All data is from one commit, even if
/// writes continue during the export. Memory use does not grow with the store. This reads the whole
/// store, so call it on a thread for blocking work. `progress` gets the size of each record.
pub fn export(store: &Store, writer: &mut Writer, progress: &dyn Fn(u64)) -> Result<(), Error> {
    let count = |bytes| {
        progress(bytes);
        Ok(())
    };
    write_stores(writer, &store.freeze()?, Content::AllStores, &count)
}

/// Like [`export`], but needs no file, and writes no checksum. The first pages of the format depend on the last ones, so this reads the store
/// twice. Between the two reads, it calls `begin` with the size of the backup, and then writes to the result.
pub fn export_stream<W: Write>(
    store: &Store,
    content: Content,
    control: &Control,
    begin: impl FnOnce(u64) -> W,
) -> Result<W, Error> {
    let store = store.freeze()?;
    let mut trial = Writer::stream(io::sink(), Layout::default())?;
    write_stores(&mut trial, &store, content, &|bytes| control.count(bytes))?;
    let (_, layout) = trial.finish_stream()?;
    let mut writer = Writer::stream(begin(layout.bytes()), layout)?;
    write_stores(&mut writer, &store, content, &|bytes| control.count(bytes))?;
    match writer.finish_stream()? {
        (out, written) if written == layout => Ok(out),
        _ => Err(Error::damaged("two reads of the store had different rows")),
    }
}

/// Like [`export_stream`], but reads the store once, and writes [a compressed stream](packed).
pub fn export_packed<W: Write>(
    store: &Store,
    content: Content,
    control: &Control,
    out: W,
) -> Result<W, Error> {
    let mut writer = packed::begin(out)?;
    write_stores(&mut writer, &store.freeze()?, content, &|bytes| {
        control.count(bytes)
    })?;
    Ok(packed::finish(writer)?)
}

/// Gets the size of each record. Its error ends the export.
type Count<'a> = &'a dyn Fn(u64) -> Result<(), Error>;

fn write_stores(
    writer: &mut Writer<impl Write>,
    store: &FrozenStore<'_>,
    content: Content,
    count: Count<'_>,
) -> Result<(), Error> {
    if content == Content::ForEtcd {
        return write_buckets(writer, &[], store, None, Version::Omitted, count);
    }
    if content == Content::OneStore {
        let all = stores::list(&store.other(mainstay_mvcc::DEFAULT_STORE)?)?;
        let own = all.iter().find(|(id, _)| *id == store.id());
        let row =
            own.map(|(_, settings)| (schema::STORE_SETTINGS.to_vec(), settings.encode_to_vec()));
        write_buckets(writer, &[], store, row, Version::Named, count)?;
        return mark_standby(writer, &[], store);
    }
    write_buckets(
        writer,
        &[],
        store,
        store
            .meta(rows::LAST_STORE)?
            .map(|id| (schema::STORE_ID.to_vec(), id.to_vec())),
        Version::Named,
        count,
    )?;
    mark_standby(writer, &[], store)?;
    for (id, settings) in stores::list(store)? {
        let prefix = schema::store_prefix(&settings.name);
        write_buckets(
            writer,
            &prefix,
            &store.other(id)?,
            Some((schema::STORE_ID.to_vec(), id.0.to_be_bytes().to_vec())),
            Version::Named,
            count,
        )?;
        let row = (schema::SETTINGS.to_vec(), settings.encode_to_vec());
        write_bucket(writer, &[&prefix[..], schema::SETTINGS].concat(), vec![row])?;
        mark_standby(writer, &prefix, &store.other(id)?)?;
    }
    Ok(())
}

fn mark_standby(
    writer: &mut Writer<impl Write>,
    prefix: &[u8],
    store: &FrozenStore<'_>,
) -> Result<(), Error> {
    if !stores::is_standby(store)? {
        return Ok(());
    }
    let row = (
        schema::STANDBY.to_vec(),
        Revision::encode_main(store.revision()),
    );
    write_bucket(writer, &[prefix, schema::STANDBY].concat(), vec![row])
}

fn write_buckets(
    writer: &mut Writer<impl Write>,
    prefix: &[u8],
    store: &FrozenStore<'_>,
    meta_row: Option<Row>,
    version: Version,
    count: Count<'_>,
) -> Result<(), Error> {
    let raft = RaftState::read(store)?;
    let auth = Auth::from_store(store)?;
    let name = |bucket: &[u8]| [prefix, bucket].concat();
    // Buckets must be written in the order of their names.
    write_bucket(writer, &name(schema::ALARM), alarms(store)?)?;
    write_bucket(writer, &name(schema::AUTH), auth.rows())?;
    write_bucket(writer, &name(schema::AUTH_ROLES), auth.role_rows())?;
    write_bucket(writer, &name(schema::AUTH_USERS), auth.user_rows())?;
    let (mut cluster, mut meta) = (cluster(store)?, meta(store, &raft)?);
    if version == Version::Omitted {
        cluster.clear();
        meta.retain(|(key, _)| key != schema::STORAGE_VERSION);
    }
    write_bucket(writer, &name(schema::CLUSTER), cluster)?;
    write_keys(writer, &name(schema::KEY), store, count)?;
    write_bucket(writer, &name(schema::LEASE), leases(store)?)?;
    write_bucket(writer, &name(schema::MEMBERS), members(&raft)?)?;
    write_bucket(writer, &name(schema::MEMBERS_REMOVED), Vec::new())?;
    meta.extend(meta_row);
    write_bucket(writer, &name(schema::META), meta)
}

/// A row's key and value.
type Row = (Vec<u8>, Vec<u8>);

fn write_bucket(
    writer: &mut Writer<impl Write>,
    name: &[u8],
    mut rows: Vec<Row>,
) -> Result<(), Error> {
    rows.sort();
    let mut bucket = writer.bucket(name);
    for (key, value) in rows {
        bucket.put(&key, &value)?;
    }
    Ok(bucket.finish()?)
}

fn write_keys(
    writer: &mut Writer<impl Write>,
    name: &[u8],
    store: &FrozenStore<'_>,
    count: Count<'_>,
) -> Result<(), Error> {
    let mut bucket = writer.bucket(name);
    store.backend_rows(|key, value| {
        count(value.len() as u64)?;
        bucket.put(key, value).map_err(Error::from)
    })?;
    Ok(bucket.finish()?)
}

/// In a row of an alarm, the key is the encoded alarm.
fn alarms(store: &FrozenStore<'_>) -> Result<Vec<Row>, Error> {
    let mut out = Vec::new();
    for (key, _) in store.meta_scan(rows::ALARMS)? {
        let (alarm, member_id) = rows::alarm_of(&key)?;
        let alarm = AlarmMember {
            member_id: member_id.0,
            alarm,
        };
        out.push((alarm.encode_to_vec(), Vec::new()));
    }
    // An alarm with neither a type nor a member means nothing, and its key would be empty.
    out.retain(|(key, _)| !key.is_empty());
    Ok(out)
}

fn cluster(store: &FrozenStore<'_>) -> Result<Vec<Row>, Error> {
    let mut out = Vec::new();
    if let Some(version) = store.meta(rows::CLUSTER_VERSION)? {
        out.push((schema::CLUSTER_VERSION.to_vec(), version.to_vec()));
    }
    if let Some(target) = store.meta(rows::DOWNGRADE)? {
        let job = DowngradeRow {
            target_version: rows::version_of(&target)?,
            enabled: true,
        };
        let job = serde_json::to_vec(&job).map_err(json_error)?;
        out.push((schema::DOWNGRADE.to_vec(), job));
    }
    Ok(out)
}

/// A downgrade job as etcd stores it.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct DowngradeRow {
    target_version: String,
    enabled: bool,
}

/// The storage version of the file. It equals the cluster version, as in etcd. So the previous
/// release can read the file after a downgrade.
fn storage_version(store: &FrozenStore<'_>) -> Result<String, Error> {
    match store.meta(rows::CLUSTER_VERSION)? {
        Some(version) => Ok(rows::version_of(&version)?),
        None => Ok(schema::VERSION.to_owned()),
    }
}

fn leases(store: &FrozenStore<'_>) -> Result<Vec<Row>, Error> {
    let mut out = Vec::new();
    for (key, value) in store.meta_scan(lease_row::PREFIX)? {
        let (id, ttl) = lease_row::decode(&key, &value)?;
        let row = LeaseRow {
            id,
            ttl,
            remaining_ttl: 0,
        };
        out.push((id.to_be_bytes().to_vec(), row.encode_to_vec()));
    }
    Ok(out)
}

fn members(raft: &RaftState) -> Result<Vec<Row>, Error> {
    let rows = raft.members.iter().map(|member| member.row());
    rows.collect::<Result<_, _>>().map_err(json_error)
}

fn meta(store: &FrozenStore<'_>, raft: &RaftState) -> Result<Vec<Row>, Error> {
    let mut out = vec![(
        schema::STORAGE_VERSION.to_vec(),
        storage_version(store)?.into_bytes(),
    )];
    if raft.index > 0 {
        let index = raft.index.to_be_bytes().to_vec();
        out.push((schema::CONSISTENT_INDEX.to_vec(), index));
        let term = raft.term.to_be_bytes().to_vec();
        out.push((schema::TERM.to_vec(), term));
    }
    if let Some(conf_state) = &raft.conf_state {
        let json = serde_json::to_vec(conf_state).map_err(json_error)?;
        out.push((schema::CONF_STATE.to_vec(), json));
    }
    let compact = store.compact_revision();
    if compact >= 0 {
        // The file has no compacted records, so for a reader the compaction is finished.
        for name in [schema::SCHEDULED_COMPACTION, schema::FINISHED_COMPACTION] {
            out.push((name.to_vec(), Revision::encode_main(compact)));
        }
    }
    Ok(out)
}

fn json_error(error: serde_json::Error) -> Error {
    Error::Io(error.into())
}
