//! `mainstay inspect db`: shows the revision of the store, its metadata, and optionally every record.

use std::io;
use std::path::Path;

use anyhow::Result;
use clap::Args;
use mainstay_apply::rows;
use mainstay_lease::row as lease_row;
use mainstay_mvcc::Inspector;
use mainstay_raft::describe;
use serde_json::json;

use super::{Directory, Report, applied_position, hex, open_store, print_members, print_rows};

#[derive(Debug, Args)]
pub struct Db {
    #[command(flatten)]
    pub(super) directory: Directory,
    /// Also show every record.
    #[arg(long)]
    records: bool,
}

pub fn show(arguments: &Db, member: &Path, out: &mut Report) -> Result<()> {
    let Some(store) = open_store(member, out)? else {
        return Ok(());
    };
    let path = store.path().display().to_string();
    out.record(
        json!({"type": "database", "path": path}),
        format_args!("database {path}"),
    )?;
    let last = print_position(&store, out)?;
    print_metadata(&store, out)?;
    let mut count = Count::default();
    let mut result = Ok(());
    store.records(last, |record| {
        if result.is_ok() {
            result = count.add(record, arguments.records, out);
        }
    });
    result?;
    let fields = json!({
        "type": "summary", "records": count.records, "deletions": count.tombstones, "bytes": count.bytes,
        "firstRevision": count.first_revision, "lastRevision": count.last_revision,
    });
    out.record(
        fields,
        format_args!(
            "{} records of revisions {} to {}, {} of them deletions, {} bytes of keys and values",
            count.records, count.first_revision, count.last_revision, count.tombstones, count.bytes
        ),
    )?;
    Ok(())
}

/// Prints the revisions and the applied position; returns the latest revision.
fn print_position(store: &Inspector, out: &mut Report) -> Result<i64> {
    let last = match store.revisions() {
        Ok(Some((revision, compact))) => {
            let compacted = (compact != -1).then_some(compact);
            let fields =
                json!({"type": "revision", "revision": revision, "compactRevision": compacted});
            let compact = match compact {
                -1 => "never compacted".to_owned(),
                compact => format!("compacted to {compact}"),
            };
            out.record(fields, format_args!("revision {revision}, {compact}"))?;
            revision
        }
        Ok(None) => {
            out.record(
                json!({"type": "revision", "revision": null}),
                "the store has no revision yet",
            )?;
            0
        }
        Err(error) => {
            out.damage(format_args!("revision: {error}"))?;
            i64::MAX
        }
    };
    match applied_position(store) {
        Ok(state) => out.record(
            json!({"type": "applied", "index": state.index(), "term": state.term()}),
            format_args!(
                "applied up to entry {} of term {}",
                state.index(),
                state.term()
            ),
        )?,
        Err(error) => out.damage(format_args!("applied position: {error:#}"))?,
    }
    Ok(last)
}

/// Prints versions, alarms, leases and members.
fn print_metadata(store: &Inspector, out: &mut Report) -> Result<()> {
    for (kind, name, key) in [
        ("clusterVersion", "cluster version", rows::CLUSTER_VERSION),
        ("downgrade", "downgrade to", rows::DOWNGRADE),
    ] {
        match store
            .meta(key)
            .map(|row| row.map(|row| rows::version_of(&row)))
        {
            Ok(None) => {}
            Ok(Some(Ok(version))) => out.record(
                json!({"type": kind, "version": version}),
                format_args!("{name} {version}"),
            )?,
            Ok(Some(Err(error))) => out.damage(format_args!("{name}: {error}"))?,
            Err(error) => out.damage(format_args!("{name}: {error}"))?,
        }
    }
    print_rows(store, rows::ALARMS, out, |key, _| {
        let (kind, member) = rows::alarm_of(key)?;
        let alarm = mainstay_api::alarm_name(kind);
        Ok((
            json!({"type": "alarm", "alarm": alarm, "member": member.to_string()}),
            format!("alarm {alarm} of member {member}"),
        ))
    })?;
    print_rows(store, lease_row::PREFIX, out, |key, value| {
        let (id, seconds) = lease_row::decode(key, value)?;
        Ok((
            json!({"type": "lease", "id": hex(id), "ttlSeconds": seconds}),
            format!("lease {id:x} of {seconds} s"),
        ))
    })?;
    print_members(store, out)
}

#[derive(Default)]
struct Count {
    records: u64,
    tombstones: u64,
    bytes: u64,
    first_revision: i64,
    last_revision: i64,
}

impl Count {
    fn add(
        &mut self,
        record: Result<mainstay_mvcc::RecordInfo, mainstay_mvcc::Error>,
        show: bool,
        out: &mut Report,
    ) -> io::Result<()> {
        let record = match record {
            Ok(record) => record,
            Err(error) => {
                return out.damage(format_args!(
                    "after revision {}: {error}",
                    self.last_revision
                ));
            }
        };
        if self.records == 0 {
            self.first_revision = record.main;
        }
        self.last_revision = record.main;
        self.records += 1;
        self.tombstones += u64::from(record.tombstone);
        self.bytes += (record.key.len() + record.value_bytes) as u64;
        if !show {
            return Ok(());
        }
        let (main, sub, key) = (record.main, record.sub, describe::key(&record.key));
        let mut fields = json!({"type": "delete", "revision": main, "subRevision": sub});
        mainstay_values::set_bytes(&mut fields, "key", &record.key);
        if record.tombstone {
            return out.record(fields, format_args!("{main}.{sub} delete {key}"));
        }
        fields["type"] = "put".into();
        fields["valueBytes"] = record.value_bytes.into();
        fields["version"] = record.version.into();
        fields["createRevision"] = record.create_revision.into();
        fields["lease"] = (record.lease != 0).then(|| hex(record.lease)).into();
        out.record(
            fields,
            format_args!(
                "{main}.{sub} put {key}, {} bytes, version {}, created at {}, lease {:x}",
                record.value_bytes, record.version, record.create_revision, record.lease
            ),
        )
    }
}
