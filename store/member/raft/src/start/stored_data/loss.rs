//! A forced start that gives up entries: its own, or those of other voters. The member must never vote in its old cluster again. So from the first change until it
//! is durably alone, a file beside the store refuses each ordinary start.

use std::io;
use std::path::Path;

use mainstay_apply::AppliedPosition;
use mainstay_wal::{CheckedLog, EntryId, Error, Options, Salvage};

use super::{DataError, RESTORE, SALVAGE, log_error, read_log};
use crate::membership::versions::newer_entry;
use crate::process::small_file;

const FILE: &str = "being-forced";

pub fn is_unfinished(store: &Path) -> bool {
    store.with_file_name(FILE).exists()
}

pub fn begin(store: &Path) -> Result<(), DataError> {
    small_file::write(&store.with_file_name(FILE), "")
        .map_err(|error| DataError::Unreadable(error.to_string()))
}

pub fn finish(store: &Path) -> io::Result<()> {
    small_file::set_number(&store.with_file_name(FILE), None)
}

/// Without `is_forced`, the error for a damaged log says what a forced start would keep.
pub(super) fn read_or_salvage(
    log: Options,
    store: &Path,
    applied: &AppliedPosition,
    is_forced: bool,
) -> Result<CheckedLog, DataError> {
    if is_forced && Salvage::is_unfinished(&log.dir) {
        Salvage::finish(&log).map_err(log_error)?;
    }
    let mut strict = log.clone();
    if let Some(mark) = &mut strict.mark {
        mark.accept_loss = false;
    }
    let damage = match read_log(strict) {
        Ok(read) => return read,
        Err(Error::Missing { .. }) if is_forced => return read_log(log).map_err(log_error)?,
        Err(
            damage @ (Error::Checksum { .. }
            | Error::Malformed { .. }
            | Error::MissingSegment { .. }
            | Error::Incomplete { .. }),
        ) => damage,
        Err(damage) if damage.is_bad_sector() => damage,
        Err(other) => return Err(log_error(other)),
    };
    let (salvage, rest) = find_rest(&log, applied, &damage)?;
    if !is_forced {
        let what = format!("{damage}; a forced start would keep {rest}");
        // A volume can fail reads for a while, so the operator must not replace the member for that.
        return Err(match damage.is_bad_sector() {
            true => DataError::Unreadable(format!("raft log: {what}")),
            false => DataError::Lost(what, SALVAGE),
        });
    }
    tracing::warn!(%damage, "the log is damaged; keeping {rest}");
    begin(store)?;
    salvage.replace_log(&log).map_err(log_error)?;
    read_log(log).map_err(log_error)?
}

/// What can be kept, and a description of it.
fn find_rest(
    log: &Options,
    applied: &AppliedPosition,
    damage: &Error,
) -> Result<(Salvage, String), DataError> {
    let base = applied.log.map(|last| EntryId {
        term: last.term,
        index: last.index,
    });
    let salvage = Salvage::read(log, base).map_err(log_error)?;
    let is_store_older = salvage
        .purged
        .is_some_and(|purged| purged.index > applied.index());
    let Some(last) = salvage.last().filter(|_| !is_store_older) else {
        return Err(match damage.is_bad_sector() {
            true => log_error(damage.clone()),
            false => DataError::Lost(damage.to_string(), RESTORE),
        });
    };
    if let Some(what) = salvage
        .entries
        .iter()
        .find_map(|entry| newer_entry(entry.id.index, entry.kind, &entry.payload))
    {
        return Err(DataError::Newer(what));
    }
    let lost = match salvage.max_index > last.index {
        true => format!(
            "at least the entries {} to {} are lost",
            last.index + 1,
            salvage.max_index
        ),
        false => "any later ones are lost".to_owned(),
    };
    Ok((
        salvage,
        format!(
            "the entries up to log index {} of term {}, and {lost}",
            last.index, last.term
        ),
    ))
}
