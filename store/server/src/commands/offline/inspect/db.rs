//! `mainstay inspect db`: shows the revision of the store, its metadata, and optionally every record.

use std::io::{self, Write};

use anyhow::Result;
use clap::Args;
use mainstay_apply::rows;
use mainstay_lease::row as lease_row;
use mainstay_mvcc::Inspector;
use mainstay_raft::describe;

use super::{
    Directory, Output, applied_position, lock_member, open_store, print_members, print_rows,
};

#[derive(Debug, Args)]
pub struct Db {
    #[command(flatten)]
    directory: Directory,
    /// Also show every record.
    #[arg(long)]
    records: bool,
}

pub fn show<W: Write>(arguments: &Db, out: &mut Output<W>) -> Result<()> {
    let (member, _lock) = lock_member(&arguments.directory.data_dir)?;
    let Some(store) = open_store(&member, out)? else {
        return Ok(());
    };
    out.line(format_args!("database {}", store.path().display()))?;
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
    out.line(format_args!(
        "{} records of revisions {} to {}, {} of them deletions, {} bytes of keys and values",
        count.records, count.first_revision, count.last_revision, count.tombstones, count.bytes
    ))?;
    Ok(())
}

/// Prints the revisions and the applied position; returns the latest revision.
fn print_position<W: Write>(store: &Inspector, out: &mut Output<W>) -> Result<i64> {
    let last = match store.revisions() {
        Ok(Some((revision, compact))) => {
            let compact = match compact {
                -1 => "never compacted".to_owned(),
                compact => format!("compacted to {compact}"),
            };
            out.line(format_args!("revision {revision}, {compact}"))?;
            revision
        }
        Ok(None) => {
            out.line("the store has no revision yet")?;
            0
        }
        Err(error) => {
            out.damage(format_args!("revision: {error}"))?;
            i64::MAX
        }
    };
    match applied_position(store) {
        Ok(state) => out.line(format_args!(
            "applied up to entry {} of term {}",
            state.index(),
            state.term()
        ))?,
        Err(error) => out.damage(format_args!("applied position: {error:#}"))?,
    }
    Ok(last)
}

/// Prints versions, alarms, leases and members.
fn print_metadata<W: Write>(store: &Inspector, out: &mut Output<W>) -> Result<()> {
    for (name, key) in [
        ("cluster version", rows::CLUSTER_VERSION),
        ("downgrade to", rows::DOWNGRADE),
    ] {
        match store
            .meta(key)
            .map(|row| row.map(|row| rows::version_of(&row)))
        {
            Ok(None) => {}
            Ok(Some(Ok(version))) => out.line(format_args!("{name} {version}"))?,
            Ok(Some(Err(error))) => out.damage(format_args!("{name}: {error}"))?,
            Err(error) => out.damage(format_args!("{name}: {error}"))?,
        }
    }
    print_rows(store, rows::ALARMS, out, |key, _| {
        let (kind, member) = rows::alarm_of(key)?;
        Ok(format!(
            "alarm {} of member {member:x}",
            mainstay_api::alarm_name(kind)
        ))
    })?;
    print_rows(store, lease_row::PREFIX, out, |key, value| {
        let (id, seconds) = lease_row::decode(key, value)?;
        Ok(format!("lease {id:x} of {seconds} s"))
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
    fn add<W: Write>(
        &mut self,
        record: Result<mainstay_mvcc::RecordInfo, mainstay_mvcc::Error>,
        show: bool,
        out: &mut Output<W>,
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
        if record.tombstone {
            return out.line(format_args!("{main}.{sub} delete {key}"));
        }
        out.line(format_args!(
            "{main}.{sub} put {key}, {} bytes, version {}, created at {}, lease {:x}",
            record.value_bytes, record.version, record.create_revision, record.lease
        ))
    }
}
