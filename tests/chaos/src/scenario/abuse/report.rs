//! Decides whether a case passed, and formats its line in the report.

use std::time::Duration;

use super::{cases::Case, observer::Observed};

/// Returns the report line for the case, and a list of all problems. `result` is what the clients of the case returned: a
/// count in the unit `case.unit`, or an error.
pub fn evaluate(
    case: &Case,
    result: &anyhow::Result<usize>,
    observed: &Observed,
    max_gap: Duration,
) -> (String, Vec<String>) {
    let mut problems = Vec::new();
    match result {
        Ok(0) => problems.push("the clients reached no member".to_owned()),
        Ok(_) => {}
        Err(error) => problems.push(format!("the clients of the case failed: {error:#}")),
    }
    problems.extend(check_memory(case, observed));
    problems.extend(check_raft(observed, max_gap));
    let client = &observed.client;
    for (reason, count) in &client.failures {
        problems.push(format!(
            "the ordinary client got this error {count} times: {reason}"
        ));
    }
    let line = format!(
        "{:<36} {:>6} {:<11} {:>5} MiB (+{}), {:>5} ms without a heartbeat, {} leader changes, p99 {} ms, {} of {} failed",
        case.name,
        result.as_ref().unwrap_or(&0),
        case.unit,
        peak_memory(observed) >> 20,
        memory_growth(observed) >> 20,
        observed.raft.heartbeat_gap.as_millis(),
        observed.raft.leader_changes,
        client.p99().as_millis(),
        client.failed(),
        client.count(),
    );
    (line, problems)
}

fn peak_memory(observed: &Observed) -> u64 {
    let peaks = observed.memory.iter().map(|member| member.peak_bytes);
    peaks.max().unwrap_or_default()
}

fn memory_growth(observed: &Observed) -> u64 {
    let growths = observed.memory.iter().map(|member| member.growth());
    growths.max().unwrap_or_default()
}

fn check_memory(case: &Case, observed: &Observed) -> Option<String> {
    if observed.memory.iter().any(|member| member.was_killed) {
        let peak = peak_memory(observed) >> 20;
        return Some(format!("a member used {peak} MiB and was killed"));
    }
    let growth = memory_growth(observed);
    (growth > case.budget).then(|| {
        let (growth, budget) = (growth >> 20, case.budget >> 20);
        format!("the memory of a member grew by {growth} MiB; the budget is {budget} MiB")
    })
}

fn check_raft(observed: &Observed, max_gap: Duration) -> Vec<String> {
    let mut problems = Vec::new();
    let raft = observed.raft;
    if raft.heartbeat_gap > max_gap {
        problems.push(format!(
            "a member got no heartbeat for {} ms (limit: {} ms); other work blocked the consensus \
             thread for {} ms, and the machine delayed the observer by {} ms",
            raft.heartbeat_gap.as_millis(),
            max_gap.as_millis(),
            raft.thread_delay.as_millis(),
            observed.scheduling_delay.as_millis(),
        ));
    }
    if raft.leader_changes > 0 {
        problems.push("the leader changed".to_owned());
    }
    problems
}
