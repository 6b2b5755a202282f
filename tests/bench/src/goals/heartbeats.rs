//! Runs the suites of `mainstay-chaos` that use hostile and heavy clients, and reads from their output how
//! late the heartbeats were.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use mainstay_harness::{command, interrupt};

use crate::product::clear_folder;

/// The name with which `--rows` selects the heartbeat measurement.
pub const ROW: &str = "heartbeats";
pub const ABOUT: &str =
    "longest gap between heartbeats with hostile and heavy clients; runs once, ignores --scale";
/// With `--strict-heartbeats`, a suite fails if a gap between heartbeats is longer than this, or if the
/// leader changes.
pub const GOAL_MILLIS: u64 = 50;

const SUITES: [&str; 2] = ["unauthenticated", "abuse"];

/// The results of all cases of the suites.
#[derive(Debug, Default, PartialEq)]
pub struct HeartbeatResults {
    /// `None` if no case has printed its result.
    pub max_gap_millis: Option<u64>,
    pub leader_changes: u64,
    pub failed_suites: Vec<&'static str>,
}

impl HeartbeatResults {
    fn add_output(&mut self, output: &str) {
        for (gap, leader_changes) in output.lines().filter_map(parse_case) {
            self.max_gap_millis = self.max_gap_millis.max(Some(gap));
            self.leader_changes += leader_changes;
        }
    }
}

/// Runs each suite once. `chaos` is the path of `mainstay-chaos`, which finds the server in `MAINSTAY_BIN`.
pub fn measure(chaos: &Path) -> Result<HeartbeatResults> {
    let mut results = HeartbeatResults::default();
    for suite in SUITES {
        println!("suite {suite}; this takes a few minutes");
        let mut program = Command::new(chaos);
        program.args([suite, "--strict-heartbeats", "--dir"]);
        let output = command::run(program.arg(clear_folder(suite)?), "")?;
        ensure!(!interrupt::requested(), "interrupted");
        println!("{}{}", output.stdout, output.stderr);
        results.add_output(&output.stdout);
        if !output.success() {
            results.failed_suites.push(suite);
        }
    }
    Ok(results)
}

/// Returns the gap in milliseconds and the leader changes, if this line is the result of a case.
fn parse_case(line: &str) -> Option<(u64, u64)> {
    let number_before = |label: &str| {
        let (before, _) = line.split_once(label)?;
        before.split_whitespace().next_back()?.parse().ok()
    };
    number_before(" ms without a heartbeat,").zip(number_before(" leader changes,"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTPUT: &str = "seed 7\n\
        FAILED  gzip bombs  80 requests  61 MiB (+9),  1400 ms without a heartbeat, 2 leader changes, p99 9 ms\n\
        a member got no heartbeat for 1400 ms (limit: 50 ms)\n\
        ok      reflection  12 requests  52 MiB (+1),    23 ms without a heartbeat, 1 leader changes, p99 4 ms\n";

    #[test]
    fn the_results_have_the_longest_gap_and_all_leader_changes() {
        let mut results = HeartbeatResults::default();
        results.add_output("cannot prepare the tests");
        assert_eq!(results.max_gap_millis, None);
        results.add_output(OUTPUT);
        assert_eq!(results.max_gap_millis, Some(1400));
        assert_eq!(results.leader_changes, 3);
    }
}
