//! Reads the log file of a member.

use std::fs;

use anyhow::Result;

use super::Member;
use crate::background::{last_lines, read_from};

/// etcd and Mainstay both log this when they start to serve clients.
const SERVING: &str = "ready to serve client requests";

impl Member {
    /// Whether the member has logged, since its last start, that it serves clients.
    pub fn is_serving(&self) -> Result<bool> {
        Ok(self.log_since_start()?.contains(SERVING))
    }

    /// What the member has logged since its last start.
    pub fn log_since_start(&self) -> Result<String> {
        read_from(&self.log, self.log_start)
    }

    /// The last lines of the log.
    pub fn log_tail(&self, lines: usize) -> String {
        last_lines(&self.log, lines)
    }

    /// The log lines for which `wanted` returns true.
    pub fn log_lines(&self, wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let log = fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&log);
        let lines = text.lines().filter(|line| wanted(line));
        lines.map(str::to_owned).collect()
    }

    /// The log lines that no fault may cause: those of a panic, of a crash, and of a corruption check that has found a difference.
    pub fn fatal_lines(&self) -> Vec<String> {
        let signs = ["panicked at", "SIGSEGV", "members have different data"];
        self.log_lines(|line| {
            line.starts_with("panic:") || signs.iter().any(|sign| line.contains(sign))
        })
    }
}
