//! Writes the log: one JSON object per line, with the same keys as etcd's log.
//!
//! A bounded queue passes the lines to a thread that writes them. If the output is slow, for example a full
//! pipe, lines are dropped and counted; requests never wait. The queue limits both the number of lines and their total
//! size in bytes. Long texts are shortened.

mod journal;
mod line;
mod rotation;
mod truncated;
mod writer;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::settings::LogSettings;

pub use writer::Guard;

/// Prefix of our crates' names. Other crates log only warnings and errors.
const OWN_CRATES: &str = "mainstay";
/// openraft logs a warning for every failed connection to a member that is down, several times a second.
const NOISY_CRATE: &str = "openraft";
/// Exit code if an output of `--log-outputs` cannot be opened.
const EXIT_USAGE: i32 = 2;

/// Starts the log of the process. Dropping the guard closes the log.
pub fn start(settings: &LogSettings) -> Guard {
    let (writer, guard) = match writer::open(&settings.outputs, settings.rotation.as_ref()) {
        Ok(opened) => opened,
        Err((path, error)) => {
            eprintln!(
                "mainstay: invalid value for flag -log-outputs: {}: {error}",
                path.display()
            );
            std::process::exit(EXIT_USAGE);
        }
    };
    let level = settings.level.parse().unwrap_or(LevelFilter::INFO);
    let other_crates_level = level.min(LevelFilter::WARN);
    let noisy_crate_level = match level >= LevelFilter::DEBUG {
        true => other_crates_level,
        false => level.min(LevelFilter::ERROR),
    };
    let targets = Targets::new()
        .with_default(other_crates_level)
        .with_target(NOISY_CRATE, noisy_crate_level)
        .with_target(OWN_CRATES, level);
    let layer = line::Layer {
        writer,
        json: settings.json,
    };
    // Fails only if a test has already set a subscriber.
    let _ = tracing_subscriber::registry()
        .with(targets)
        .with(layer)
        .try_init();
    for warning in &settings.warnings {
        tracing::warn!("{warning}");
    }
    guard
}

/// Number of dropped lines since the process started.
pub fn dropped() -> Arc<AtomicU64> {
    writer::DROPPED.clone()
}
