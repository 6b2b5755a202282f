//! For `--check-flags`: reads all that an import would read, and writes nothing. etcd may be running.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use mainstay_apply::DEFAULT_STORE_NAME;
use mainstay_snapshot::{Error, EtcdMigration, RowsOf, import_rows};
use rustix::fs::{Access, access};

use super::{Dirs, files, is_etcd_segment, parent, room};
use crate::settings::Settings;

const ATTEMPTS: usize = 3;

/// Prints warnings, and fails if the import would fail. `None` if etcd is too busy to tell.
pub fn rehearse(settings: &Settings) -> Result<Option<EtcdMigration>> {
    let dirs = Dirs::of(settings)?;
    access(parent(&dirs.member), Access::WRITE_OK)
        .with_context(|| dirs.cannot_replace_message())?;
    let path = dirs.database();
    let database = File::open(&path).with_context(|| format!("cannot read {}", path.display()))?;
    if let Some(warning) = room::warning(&dirs.member, database.metadata()?.len()) {
        eprintln!("warning: {warning}");
    }
    let Some((files, migration)) =
        beside_etcd(&dirs, Part::Log, || dirs.read(&database, settings))?
    else {
        return Ok(None);
    };
    let store = RowsOf {
        source: DEFAULT_STORE_NAME.to_owned(),
        ..RowsOf::default()
    };
    let imported = beside_etcd(&dirs, Part::Keys, || {
        import_rows(
            files.database.try_clone()?,
            &store,
            |_| None,
            &|_| {},
            |_| Ok(()),
        )
    })?;
    for warning in imported.iter().flat_map(|imported| &imported.warnings) {
        eprintln!("warning: {warning}");
    }
    Ok(Some(migration))
}

#[derive(PartialEq)]
enum Part {
    /// With the members. etcd only appends to it.
    Log,
    /// etcd reuses their pages while we read them.
    Keys,
}

/// A file that changes under its reader can look damaged. So an error counts only if etcd has written nothing meanwhile,
/// or if each attempt ends with it.
fn beside_etcd<T>(
    dirs: &Dirs,
    part: Part,
    read: impl Fn() -> Result<T, Error>,
) -> Result<Option<T>> {
    let mut errors = BTreeSet::new();
    for attempt in 1..=ATTEMPTS {
        let before = last_write(dirs)?;
        let error = match read() {
            Ok(found) => return Ok(Some(found)),
            Err(error) => error,
        };
        errors.insert(error.to_string());
        let is_repeated = attempt == ATTEMPTS && errors.len() == 1;
        let may_be_reused = part == Part::Keys && matches!(error, Error::Damaged(_));
        if (is_repeated && !may_be_reused) || last_write(dirs)? == before {
            return Err(error).with_context(|| dirs.database().display().to_string());
        }
    }
    let what = if part == Part::Keys {
        "keys"
    } else {
        "members, log and keys"
    };
    eprintln!(
        "warning: the {what} of etcd are NOT checked, because it keeps writing; stop this one member, and check again"
    );
    Ok(None)
}

fn last_write(dirs: &Dirs) -> Result<SystemTime> {
    let mut last = fs::metadata(dirs.database())?.modified()?;
    if let Some(segment) = files(&dirs.log.dir(&dirs.member), is_etcd_segment)?
        .iter()
        .max()
    {
        last = last.max(fs::metadata(segment)?.modified()?);
    }
    Ok(last)
}
