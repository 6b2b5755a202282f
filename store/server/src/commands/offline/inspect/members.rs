//! `mainstay inspect members`: shows this member and the members of its cluster, from the store and from the log.

use std::path::Path;

use anyhow::Result;
use bytes::Bytes;
use clap::Args;
use mainstay_raft::describe;
use mainstay_wal::{LogItem, LogRecord};
use serde_json::{Value, json};

use super::{Log, Report, Store, applied_position, membership, open_store, print_members};

#[derive(Debug, Args)]
pub struct Members {
    #[command(flatten)]
    pub(super) log: Log,
}

pub fn show(arguments: &Members, member_dir: &Path, out: &mut Report) -> Result<()> {
    match mainstay_raft::identity::load(member_dir) {
        Ok(Some(saved)) => {
            let removed = if saved.removed {
                ", and was removed from it"
            } else {
                ""
            };
            let (id, cluster) = (saved.identity.member, saved.identity.cluster);
            let fields = json!({"type": "identity", "member": id.to_string(), "cluster": cluster.to_string(), "removed": saved.removed});
            out.record(
                fields,
                format_args!("this is member {id} of cluster {cluster}{removed}"),
            )?;
        }
        Ok(None) => out.record(
            json!({"type": "identity", "member": null}),
            "this member has no identity yet",
        )?,
        Err(error) => out.damage(error)?,
    }
    // Show the log even if the store cannot be read.
    if let Some(store) = open_store(member_dir, out)? {
        print_membership_from_store(&store, out)?;
    }
    print_membership_from_log(&arguments.log.dir(member_dir), out)
}

/// `entry` has the index and the payload of the list of members.
fn fields(source: &str, entry: Option<(u64, Bytes)>) -> Value {
    let (index, payload) = entry.unzip();
    json!({"type": "membership", "source": source, "index": index, "membership": payload.and_then(membership)})
}

fn print_membership_from_store(store: &Store, out: &mut Report) -> Result<()> {
    match applied_position(store).map(|state| state.membership) {
        Ok(Some((position, bytes))) => {
            let (index, text) = (position.index, describe::membership(bytes.clone()));
            out.record(
                fields("store", Some((index, bytes))),
                format_args!("store, as of entry {index}: {text}"),
            )?;
        }
        Ok(None) => out.record(fields("store", None), "the store has no list of members")?,
        Err(error) => out.damage(format_args!("membership: {error:#}"))?,
    }
    print_members(store, out)
}

/// Prints the last membership entry in the log. That entry is possibly not committed.
fn print_membership_from_log(dir: &Path, out: &mut Report) -> Result<()> {
    let (mut last, mut damage) = (None, Vec::new());
    let read = mainstay_wal::inspect(dir, |item| match item {
        LogItem::Record {
            record: LogRecord::Entry { id, kind, payload },
            ..
        } if describe::is_membership(kind) => last = Some((id.index, payload)),
        LogItem::Damage { error, .. } => damage.push(error),
        _ => {}
    });
    damage.extend(read.err());
    for error in damage {
        out.damage(error)?;
    }
    match last {
        Some((index, bytes)) => {
            let text = describe::membership(bytes.clone());
            out.record(
                fields("log", Some((index, bytes))),
                format_args!("log, entry {index}: {text}"),
            )?;
        }
        None => out.record(fields("log", None), "the log has no list of members")?,
    }
    Ok(())
}
