//! Work on a backup that shows its progress.

use std::fs::File;
use std::panic::resume_unwind;
use std::thread;

use anyhow::Result;
use mainstay_apply::AppliedPosition;
pub use mainstay_cli::progress::{bytes, download, step};
use mainstay_mvcc::Options;
use mainstay_snapshot::bbolt::Input;
use mainstay_snapshot::{ImportSummary, Restoration, Status, trailer};

/// Verifies the checksum of a backup.
pub fn verify(file: &File) -> Result<()> {
    Ok(mainstay_connect::backup::verify(file)?)
}

/// Like [`verify`], while `import` runs. The caller must drop what that has created if this fails.
pub fn verify_beside<T>(file: &File, import: impl FnOnce() -> Result<T>) -> Result<T> {
    trailer::read(&Input::open(file)?)?;
    thread::scope(|scope| {
        let verified = thread::Builder::new().spawn_scoped(scope, || verify(file))?;
        let imported = import();
        // A wrong checksum explains any error of the import.
        let verified = verified.join().unwrap_or_else(|panic| resume_unwind(panic));
        verified.and(imported)
    })
}

/// See [`mainstay_snapshot::status`].
pub fn status(file: File) -> Result<Status> {
    let bar = bytes("reading", Input::open(&file)?.bytes());
    Ok(mainstay_snapshot::status(file, &|read| bar.inc(read))?)
}

/// See [`mainstay_snapshot::import_with_stores`]. The bar does not reach its end if the file has free pages.
pub fn import(
    file: File,
    options: &Options,
    applied: &AppliedPosition,
    restoration: Restoration,
) -> Result<ImportSummary> {
    let bar = bytes("importing", Input::open(&file)?.bytes());
    let progress = |imported| bar.inc(imported);
    Ok(mainstay_snapshot::import_with_stores(
        file,
        options,
        applied,
        restoration,
        &progress,
    )?)
}
