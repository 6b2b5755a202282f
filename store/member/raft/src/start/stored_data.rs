//! Decides whether a member may start with the log and the store that it finds. A member that has
//! forgotten entries or votes could undo decisions of a quorum, so a missing file is never taken
//! for an empty one.
//!
//! The log and the store each check their own files. This module checks that they fit together.
//! A refusal changes nothing, so that a start with the right files is still possible.

pub(crate) mod difference;
pub(crate) mod loss;

use std::io;
use std::path::{Path, PathBuf};

use mainstay_apply::AppliedPosition;
use mainstay_ids::MemberId;
use mainstay_proto::peer;
use mainstay_wal::{CheckedLog, Wal};
use prost::Message;

use crate::membership::versions::newer_entry;
use crate::offline::force_new::wait_until_durable;
use crate::peer::first_data::{CLAIM_FILE, MARK_FILE};
use crate::process::small_file;
use crate::storage::volume::START_FILE;

/// Why a member does not start with its data. The files are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    #[error(
        "{0}. This member may have lost writes and votes that it has acknowledged, so it does not \
         start, and has changed nothing. If a volume is not mounted, mount it and start again. \
         Otherwise remove the member from the cluster, delete its data, and add it again. If no \
         other member has the data: {1}"
    )]
    Lost(String, &'static str),
    #[error(
        "the data of this member differs from that of a majority of the voters ({place}), so this member does not serve. \
         Remove it from the cluster, move its data aside, and add it again. If no other member and no backup is left, delete {} \
         to continue with this data",
        file.display()
    )]
    Differs { place: String, file: PathBuf },
    #[error(
        "{0}. Nothing was changed. Start this member with the newer release, or restore a backup"
    )]
    Newer(String),
    #[error("{0}")]
    Unreadable(String),
}

const FORCE: &str = "start with --force-new-cluster to continue with what is left";
const MOVE_LOG: &str =
    "move the log away, and start with --force-new-cluster to continue with the store";
const NO_MARK: &str = "find the log of this member, and delete its file log-id";
const SALVAGE: &str = "start with --force-new-cluster to continue with what lies before the damage";
const RESTORE: &str = "restore a backup; `mainstay inspect` shows what is left";

/// Reads the log and the store. With [`mainstay_wal::MarkOptions::accept_loss`], the member may
/// continue with a store whose log is missing or older, and a damaged log is replaced.
pub fn check_data(log: mainstay_wal::Options, store: &Path) -> Result<CheckedLog, DataError> {
    difference::check(store)?;
    let accept_loss = log.mark.as_ref().is_some_and(|mark| mark.accept_loss);
    let mark = log
        .mark
        .as_ref()
        .map(|mark| mark.path.clone())
        .filter(|path| path.exists());
    let log_dir = log.dir.clone();
    let checked_store = mainstay_mvcc::check(store).map_err(|error| store_error(store, error))?;
    let blob = checked_store
        .as_ref()
        .and_then(|store| store.applied.as_deref());
    let applied = AppliedPosition::decode(blob);
    let applied = applied.map_err(|error| DataError::Unreadable(error.to_string()))?;
    if loss::is_unfinished(store) && !accept_loss {
        let what =
            "a start with --force-new-cluster was interrupted after it had discarded log entries";
        return Err(DataError::Lost(what.to_owned(), FORCE));
    }
    let log = loss::read_or_salvage(log, store, &applied, accept_loss)?;
    let store_dir = store;
    let (log_dir, store) = (log_dir.display(), store.display());

    if let Some(purged) = log.purged()
        && applied.log.is_none_or(|last| last.index < purged.index)
    {
        let what = format!(
            "the store in {store} is missing or an older copy: it has the entries up to {}, but the \
             log starts after entry {}",
            applied.index(),
            purged.index
        );
        return Err(DataError::Lost(what, RESTORE));
    }
    // These rules also protect data without a mark. A member creates its log before its store, and
    // saves a vote before it applies an entry. Only a restored store comes without a log.
    let has_store_without_log = checked_store.is_some() && !log.exists();
    let has_applied_without_vote = applied.log.is_some() && !log.has_vote();
    let lacks_log = (has_store_without_log || has_applied_without_vote) && !is_restored(&applied);
    let has_entries = applied.log.is_some() || log.last().is_some();
    let mark_without_log = mark.filter(|_| !log.exists());
    let has_lost_log = lacks_log || mark_without_log.is_some();
    if accept_loss && !has_entries && has_lost_log {
        let what = format!("neither the log in {log_dir} nor the store in {store} has an entry");
        return Err(DataError::Lost(what, RESTORE));
    }
    if lacks_log && !accept_loss {
        let what = format!(
            "raft log is missing: {log_dir} does not contain the log that belongs to the store in {store}"
        );
        return Err(DataError::Lost(what, FORCE));
    }
    if accept_loss && has_lost_log {
        loss::begin(store_dir)?;
        // After an interruption, it would refuse the new log.
        if let Some(path) = mark_without_log {
            std::fs::remove_file(&path)
                .map_err(|error| DataError::Unreadable(format!("{}: {error}", path.display())))?;
        }
    }
    if checked_store.is_none() && log.last().is_some() {
        tracing::warn!(%store, "the store is missing; rebuilding it from the log, which has every entry");
    }
    Ok(log)
}

/// Whether the log and the store are sound, and have neither a vote nor an entry.
pub fn is_unused(log: mainstay_wal::Options, store: &Path) -> bool {
    let has_applied = |checked: mainstay_mvcc::CheckedStore| {
        !AppliedPosition::decode(checked.applied.as_deref()).is_ok_and(|it| it.log.is_none())
    };
    mainstay_mvcc::check(store).is_ok_and(|checked| !checked.is_some_and(has_applied))
        && check_data(log, store).is_ok_and(|log| !log.has_vote() && log.last().is_none())
}

/// Deletes the small files that a founder writes into the member's directory before it takes part in a cluster.
pub fn remove_first_files(member: &Path) -> io::Result<()> {
    [MARK_FILE, CLAIM_FILE, START_FILE]
        .iter()
        .try_for_each(|name| small_file::set_number(&member.join(name), None))
}

/// Reads the log. The inner error is for an entry that this release cannot apply.
fn read_log(
    options: mainstay_wal::Options,
) -> Result<Result<CheckedLog, DataError>, mainstay_wal::Error> {
    let mut first_newer: Option<(u64, String)> = None;
    let log = CheckedLog::read(options, |id, kind, payload| {
        // An entry with the same or a lower index replaces the earlier ones.
        if first_newer.as_ref().is_none_or(|(at, _)| id.index <= *at) {
            first_newer = newer_entry(id.index, kind, payload).map(|what| (id.index, what));
        }
    })?;
    Ok(match first_newer {
        Some((index, what)) if log.last().is_some_and(|last| index <= last.index) => {
            Err(DataError::Newer(what))
        }
        _ => Ok(log),
    })
}

/// Whether the store is still at [`crate::InitialCluster::initial_position`]. No other store is:
/// in a log, the entries of the first leader come before each change of the members.
fn is_restored(applied: &AppliedPosition) -> bool {
    let Some((position, membership)) = &applied.membership else {
        return false;
    };
    let members = peer::Membership::decode(membership.clone()).map(|all| all.nodes.len() as u64);
    applied.log == Some(*position) && position.term == 1 && members == Ok(position.index)
}

fn log_error(error: mainstay_wal::Error) -> DataError {
    use mainstay_wal::Error::*;
    let what = error.to_string();
    match error {
        Missing { .. } | Incomplete { .. } => DataError::Lost(what, FORCE),
        Foreign { .. } => DataError::Lost(what, MOVE_LOG),
        NoMark { .. } => DataError::Lost(what, NO_MARK),
        Checksum { .. } | Malformed { .. } | MissingSegment { .. } => {
            DataError::Lost(what, SALVAGE)
        }
        Version { .. } | UnknownRecord { .. } => DataError::Newer(what),
        _ => DataError::Unreadable(format!("raft log: {what}")),
    }
}

fn store_error(dir: &Path, error: mainstay_mvcc::Error) -> DataError {
    let what = format!("{}: {error}", dir.display());
    match error {
        mainstay_mvcc::Error::Corrupt { .. } => DataError::Lost(what, RESTORE),
        mainstay_mvcc::Error::NewerFormat { .. } => DataError::Newer(what),
        _ => DataError::Unreadable(what),
    }
}

/// A restored store has no vote. With `--force-new-cluster`, the vote may be older than the store. Saves a
/// vote in the store's term, so that the next election has a later term than every entry.
pub(crate) async fn raise_vote(wal: &Wal, term: u64, own_id: MemberId) -> io::Result<()> {
    let saved = wal.state().vote.map(peer::Vote::decode).transpose();
    if saved
        .map_err(io::Error::other)?
        .is_some_and(|vote| vote.term >= term)
    {
        return Ok(());
    }
    let vote = peer::Vote {
        term,
        node: own_id.0,
        committed: false,
    };
    wait_until_durable(|done| wal.save_vote(vote.encode_to_vec().into(), done)).await
}

#[cfg(test)]
mod tests;
