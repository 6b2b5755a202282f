//! Shows the progress of long work. A terminal gets a bar, which disappears when it is dropped. A log gets a line from time to time.

use std::fmt;
use std::io::{IsTerminal as _, stderr};
use std::sync::LazyLock;
use std::thread;
use std::time::Duration;

pub use indicatif::ProgressBar;
use indicatif::{
    HumanDuration, MultiProgress, ProgressDrawTarget, ProgressState, ProgressStyle, WeakProgressBar,
};

use crate::text::size;

const TICK: Duration = Duration::from_millis(200);
/// Shorter work shows nothing.
const DELAY: Duration = Duration::from_secs(1);
const LINE_INTERVAL: Duration = Duration::from_secs(30);
/// Less work is not worth the thread that shows it. An archive has thousands of such files.
const SHOWN_BYTES_MIN: u64 = 16 << 20;

/// Gives each bar a line of its own.
static TERMINAL: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

/// For work of unknown size.
pub fn step(name: &'static str) -> ProgressBar {
    start(None, "{spinner} {msg} {elapsed}", name)
}

/// For an unknown number of files. The position of the bar is the number of files so far.
pub fn files(name: &'static str) -> ProgressBar {
    start(None, "{spinner} {msg}: {pos} files, {elapsed}", name)
}

pub fn bytes(name: &'static str, total: u64) -> ProgressBar {
    match total < SHOWN_BYTES_MIN {
        true => ProgressBar::with_draw_target(Some(total), ProgressDrawTarget::hidden()),
        false => start(Some(total), "{msg} {wide_bar} {summary}", name),
    }
}

/// For work that tells its size later. The result takes the size of each part that is done, and that of all.
pub fn parts(name: &'static str) -> impl FnMut(u64, u64) {
    let mut bar = None;
    move |part, total| bar.get_or_insert_with(|| bytes(name, total)).inc(part)
}

/// For a backup from a member. The result takes the bytes that are done, and all bytes.
pub fn download() -> impl FnMut(u64, u64) {
    let mut bar = step("the member prepares the backup");
    move |received, expected| {
        if bar.length().is_none() {
            bar.finish_and_clear();
            bar = bytes("downloading", expected);
        }
        bar.set_position(received);
    }
}

fn start(length: Option<u64>, template: &str, name: &'static str) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(length, ProgressDrawTarget::hidden());
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style.with_key("summary", write_summary));
    }
    bar.set_message(name);
    let weak = bar.downgrade();
    if stderr().is_terminal() {
        thread::spawn(move || {
            if let Some(bar) = still_running(&weak, DELAY) {
                TERMINAL.add(bar).enable_steady_tick(TICK);
            }
        });
    } else if length.is_some() {
        thread::spawn(move || {
            while let Some(bar) = still_running(&weak, LINE_INTERVAL) {
                log(&bar);
            }
        });
    }
    bar
}

fn still_running(bar: &WeakProgressBar, after: Duration) -> Option<ProgressBar> {
    thread::sleep(after);
    bar.upgrade().filter(|bar| !bar.is_finished())
}

fn log(bar: &ProgressBar) {
    let summary = summary(bar.position(), bar.length(), bar.elapsed());
    // A member or an archiver has a log with its own format.
    match tracing::dispatcher::has_been_set() {
        true => tracing::info!("{}: {summary}", bar.message()),
        false => eprintln!("{}: {summary}", bar.message()),
    }
}

fn write_summary(state: &ProgressState, out: &mut dyn fmt::Write) {
    // indicatif writes into a string, and takes no error.
    let _infallible = out.write_str(&summary(state.pos(), state.len(), state.elapsed()));
}

/// Such as `1.0 GiB of 4.0 GiB, about 3 minutes left`.
pub fn summary(done: u64, total: Option<u64>, elapsed: Duration) -> String {
    let total = total.unwrap_or(0).max(done);
    let sizes = format!("{} of {}", size(done), size(total));
    let seconds_left = elapsed.as_secs_f64() * (total - done) as f64 / done as f64;
    match Duration::try_from_secs_f64(seconds_left) {
        Ok(left) => format!("{sizes}, about {} left", HumanDuration(left)),
        // Nothing is done yet.
        Err(_) => sizes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_that_is_left_follows_the_speed_so_far() {
        for (done, total, expected) in [
            (1 << 30, 4 << 30, "1.0 GiB of 4.0 GiB, about 3 minutes left"),
            (0, 4 << 30, "0 B of 4.0 GiB"),
            (40, 8, "40 B of 40 B, about 0 seconds left"),
            (0, 0, "0 B of 0 B"),
        ] {
            let found = summary(done, Some(total), Duration::from_secs(60));
            assert_eq!(found, expected);
        }
    }
}
