//! Writes the log: one JSON object per line, with the same keys as etcd's log.
//!
//! A bounded queue passes the lines to a thread that writes them. If the output is slow, for example a full
//! pipe, lines are dropped and counted; requests never wait. The queue limits both the number of lines and their total
//! size in bytes. Long texts are shortened, and `rate_limit.rs` limits each kind of line.

pub mod audit;
mod awaited;
mod journal;
mod line;
mod rate_limit;
mod rotation;
mod truncated;
mod writer;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread;
use std::time::Duration;

use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::settings::LogSettings;

pub use awaited::{FATAL, has_foreign_data, is_about_data};

/// Prefix of our crates' names. Other crates log only warnings and errors.
const OWN_CRATES: &str = "mainstay";
/// openraft logs a warning for every failed connection to a member that is down, several times a second.
const NOISY_CRATE: &str = "openraft";
/// Exit code if an output of `--log-outputs` cannot be opened.
const EXIT_USAGE: i32 = 2;

/// Time between two reports of the lines that the rate limit has left out.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// The log of the process, until it is closed.
static OPEN_LOG: Mutex<Option<(line::Layer, writer::Guard)>> = Mutex::new(None);

/// Keeps the log open.
pub struct Guard(());

impl Guard {
    pub fn close(&self) {
        close();
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        close();
    }
}

/// Waits a short time for the remaining lines, and ends the log. Call this before `process::exit`
/// or `exec`.
pub fn close() {
    audit::flush();
    let mut open_log = OPEN_LOG.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((layer, writer)) = open_log.take() {
        layer.report_left_out();
        drop(writer);
    }
}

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
    if let Some(path) = &settings.audit_file
        && let Err(error) = audit::start(path, settings)
    {
        eprintln!(
            "mainstay: invalid value for flag -audit-log: {}: {error}",
            path.display()
        );
        std::process::exit(EXIT_USAGE);
    }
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
    let layer = line::Layer::new(writer, settings.json);
    *OPEN_LOG.lock().unwrap_or_else(PoisonError::into_inner) = Some((layer.clone(), guard));
    let reporter = layer.clone();
    let report = move || {
        loop {
            thread::sleep(REPORT_INTERVAL);
            reporter.report_left_out();
        }
    };
    let thread = thread::Builder::new().name("log-limit".to_owned());
    if let Err(error) = thread.spawn(report) {
        eprintln!("mainstay: cannot start the thread that reports omitted log lines: {error}");
    }
    // Fails only if a test has already set a subscriber.
    let _ = tracing_subscriber::registry()
        .with(targets)
        .with(layer)
        .try_init();
    for warning in &settings.warnings {
        tracing::warn!("{warning}");
    }
    Guard(())
}

static IGNORES_RAFT_LIBRARY: OnceLock<()> = OnceLock::new();

/// Call this before raft stops: openraft then logs an error for each request that is still on its way.
pub fn ignore_raft_library() {
    IGNORES_RAFT_LIBRARY.get_or_init(|| ());
}

fn is_ignored(target: &str) -> bool {
    IGNORES_RAFT_LIBRARY.get().is_some() && target.starts_with(NOISY_CRATE)
}

/// Number of dropped lines since the process started.
pub fn dropped() -> Arc<AtomicU64> {
    writer::DROPPED.clone()
}
