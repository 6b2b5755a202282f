//! Shows the progress of long commands if standard error is a terminal. A bar disappears when it is dropped.

use std::fmt;
use std::fs::File;
use std::time::Duration;

use anyhow::Result;
use indicatif::{ProgressBar, ProgressState, ProgressStyle};
use mainstay_apply::AppliedPosition;
use mainstay_client::text::size;
use mainstay_mvcc::Options;
use mainstay_snapshot::{ImportSummary, Restoration, trailer};

const TICK: Duration = Duration::from_millis(200);

/// For work of unknown size.
pub fn step(name: &'static str) -> ProgressBar {
    start(ProgressBar::no_length(), "{spinner} {msg} {elapsed}", name)
}

pub fn bytes(name: &'static str, total: u64) -> ProgressBar {
    let template = "{msg} {wide_bar} {sizes}, {elapsed}";
    start(ProgressBar::new(total), template, name)
}

fn start(bar: ProgressBar, template: &str, name: &'static str) -> ProgressBar {
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style.with_key("sizes", write_sizes));
    }
    bar.set_message(name);
    if !bar.is_hidden() {
        bar.enable_steady_tick(TICK);
    }
    bar
}

fn write_sizes(state: &ProgressState, out: &mut dyn fmt::Write) {
    let (done, total) = (size(state.pos()), size(state.len().unwrap_or(0)));
    // indicatif writes into a string, and takes no error.
    let _infallible = write!(out, "{done} of {total}");
}

/// Verifies the checksum of a backup.
pub fn verify(file: &File) -> Result<()> {
    let bar = bytes("verifying", file.metadata()?.len());
    Ok(trailer::verify_with_progress(file, &|read| bar.inc(read))?)
}

/// See [`mainstay_snapshot::import_with_stores`]. The bar does not reach its end, because the file also has free space.
pub fn import(
    file: File,
    options: &Options,
    applied: &AppliedPosition,
    restoration: Restoration,
) -> Result<ImportSummary> {
    let bar = bytes("importing", file.metadata()?.len());
    let progress = |imported| bar.inc(imported);
    Ok(mainstay_snapshot::import_with_stores(
        file,
        options,
        applied,
        restoration,
        &progress,
    )?)
}
