//! Shows the progress of long work if the standard error is a terminal. A bar disappears when it is dropped.

use std::fmt;
use std::io::{IsTerminal as _, stderr};
use std::time::Duration;

pub use indicatif::ProgressBar;
use indicatif::{ProgressDrawTarget, ProgressState, ProgressStyle};

use crate::text::size;

const TICK: Duration = Duration::from_millis(200);
/// Shorter work shows nothing.
const DELAY: Duration = Duration::from_secs(1);

/// For work of unknown size.
pub fn step(name: &'static str) -> ProgressBar {
    start(None, "{spinner} {msg} {elapsed}", name)
}

/// For an unknown number of files. The position of the bar is the number of files so far.
pub fn files(name: &'static str) -> ProgressBar {
    start(None, "{spinner} {msg}: {pos} files, {elapsed}", name)
}

pub fn bytes(name: &'static str, total: u64) -> ProgressBar {
    start(Some(total), "{msg} {wide_bar} {sizes}, {elapsed}", name)
}

fn start(length: Option<u64>, template: &str, name: &'static str) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(length, ProgressDrawTarget::hidden());
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style.with_key("sizes", write_sizes));
    }
    bar.set_message(name);
    if stderr().is_terminal() {
        let waiting = bar.downgrade();
        std::thread::spawn(move || {
            std::thread::sleep(DELAY);
            if let Some(bar) = waiting.upgrade().filter(|bar| !bar.is_finished()) {
                bar.set_draw_target(ProgressDrawTarget::stderr());
                bar.enable_steady_tick(TICK);
            }
        });
    }
    bar
}

fn write_sizes(state: &ProgressState, out: &mut dyn fmt::Write) {
    let (done, total) = (size(state.pos()), size(state.len().unwrap_or(0)));
    // indicatif writes into a string, and takes no error.
    let _infallible = write!(out, "{done} of {total}");
}
