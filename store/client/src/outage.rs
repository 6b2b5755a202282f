//! Makes a retry without end visible. Each loop that has no deadline reports its attempts here.

use std::fmt::Display;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// Shorter failures are normal, such as the change to another member.
const PATIENCE: Duration = Duration::from_secs(2);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// The failures of one loop since its last success.
#[derive(Debug)]
pub(crate) struct Outage {
    work: String,
    since: Option<Instant>,
    warned_at: Option<Instant>,
    /// Gets each failure of a lasting outage, and `None` at its end.
    pub(crate) report: watch::Sender<Option<String>>,
}

impl Outage {
    /// The text of a failure is "cannot `verb` `key`".
    pub(crate) fn new(verb: &str, key: &[u8]) -> Outage {
        Outage {
            work: format!("{verb} '{}'", key.escape_ascii()),
            since: None,
            warned_at: None,
            report: watch::Sender::new(None),
        }
    }

    pub(crate) fn fail(&mut self, reason: impl Display) {
        if self.since.get_or_insert_with(Instant::now).elapsed() >= PATIENCE {
            self.fail_after_retries(reason);
        }
    }

    /// For an attempt that has already tried all members until its deadline.
    pub(crate) fn fail_after_retries(&mut self, reason: impl Display) {
        let reason = reason.to_string();
        if self
            .warned_at
            .is_none_or(|at| at.elapsed() >= WARNING_INTERVAL)
        {
            tracing::warn!(reason, "cannot {}", self.work);
            self.warned_at = Some(Instant::now());
        }
        self.report
            .send_replace(Some(format!("cannot {}: {reason}", self.work)));
    }

    pub(crate) fn end(&mut self) {
        self.since = None;
        if self.warned_at.take().is_some() {
            tracing::info!("can {} again", self.work);
        }
        self.report
            .send_if_modified(|failure| failure.take().is_some());
    }
}
