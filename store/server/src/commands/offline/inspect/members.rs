//! `mainstay inspect members`: shows this member and the members of its cluster, from the store and from the log.

use std::io::Write;
use std::path::Path;

use anyhow::Result;
use clap::Args;
use mainstay_raft::describe;
use mainstay_wal::{LogItem, LogRecord};

use super::{Log, Output, Store, applied_position, lock_member, open_store, print_members};

#[derive(Debug, Args)]
pub struct Members {
    #[command(flatten)]
    log: Log,
}

pub fn show<W: Write>(arguments: &Members, out: &mut Output<W>) -> Result<()> {
    let (member_dir, _lock) = lock_member(&arguments.log.directory.data_dir)?;
    match mainstay_raft::identity::load(&member_dir) {
        Ok(Some(saved)) => {
            let removed = if saved.removed {
                ", and was removed from it"
            } else {
                ""
            };
            let (id, cluster) = (saved.identity.member, saved.identity.cluster);
            out.line(format_args!(
                "this is member {id:x} of cluster {cluster:x}{removed}"
            ))?;
        }
        Ok(None) => out.line("this member has no identity yet")?,
        Err(error) => out.damage(error)?,
    }
    // Show the log even if the store cannot be read.
    if let Some(store) = open_store(&member_dir, out)? {
        print_membership_from_store(&store, out)?;
    }
    print_membership_from_log(&arguments.log.dir(&member_dir), out)
}

fn print_membership_from_store<W: Write>(store: &Store, out: &mut Output<W>) -> Result<()> {
    match applied_position(store).map(|state| state.membership) {
        Ok(Some((position, bytes))) => {
            let (index, text) = (position.index, describe::membership(bytes));
            out.line(format_args!("store, as of entry {index}: {text}"))?;
        }
        Ok(None) => out.line("the store has no list of members")?,
        Err(error) => out.damage(format_args!("membership: {error:#}"))?,
    }
    print_members(store, out)
}

/// Prints the last membership entry in the log. That entry is possibly not committed.
fn print_membership_from_log<W: Write>(dir: &Path, out: &mut Output<W>) -> Result<()> {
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
            let text = describe::membership(bytes);
            out.line(format_args!("log, entry {index}: {text}"))?;
        }
        None => out.line("the log has no list of members")?,
    }
    Ok(())
}
