//! Formats the table of the goals. A figure that was not measured has no row.

use super::floor;
use super::heartbeats::{GOAL_MILLIS, HeartbeatResults};
use crate::readings::{Better, QUANTITIES, Readings};
use crate::report::{collect_pairs, compare_values, describe_goal, describe_outcome, describe_run};
use crate::threads::{PUT, READ, SCALING_THREADS, Share, busiest_share, total_share};

/// A Markdown table with its notes. In each element of `rounds`, etcd comes first.
pub fn table(
    rounds: &[[Readings; 2]],
    heartbeats: Option<&HeartbeatResults>,
    scale: f64,
) -> String {
    let busiest_thread_row = |load, request: &str| {
        let share = busiest_share(load, rounds)?;
        let figure = format!(
            "CPU of the busiest thread (`{}`) for {request}",
            share.thread
        );
        share_row(&figure, &share)
    };
    let all_threads_row = |load, request: &str| {
        let figure = format!("CPU of all members for {request}");
        share_row(&figure, &total_share(load, rounds)?)
    };
    let rows = [
        busiest_thread_row(PUT, "a put"),
        busiest_thread_row(READ, "a linearizable read of one key"),
        all_threads_row(PUT, "a put"),
        quantity_row("put.rate", rounds),
        quantity_row("range.rate", rounds),
        all_threads_row(READ, "a linearizable read of one key"),
        floor_row(rounds),
        quantity_row("list.rate", rounds),
        quantity_row("put-memory.rss", rounds),
        quantity_row("start.time", rounds),
        heartbeats.map(heartbeat_row),
    ];
    let mut lines = vec![
        "| figure | etcd 3.7.1, or the floor | Mainstay | ratio (min to max) | goal |".to_owned(),
        "|---|---|---|---|---|".to_owned(),
    ];
    lines.extend(rows.into_iter().flatten());
    lines.push(format!(
        "\nThe CPU time of the busiest thread is compared with that of all threads of etcd's three members. \
         Threads whose number grows with the cores do not count: `{}`.",
        SCALING_THREADS.join("`, `")
    ));
    lines.extend(floor::describe(rounds).map(|parts| format!("\n{parts}")));
    lines.push(describe_run(rounds.len(), scale));
    lines.join("\n")
}

fn share_row(figure: &str, share: &Share<'_>) -> Option<String> {
    let comparison = compare_values(&share.pairs, 2, "us")?;
    Some(row(figure, comparison, share.goal, Better::Lower))
}

fn quantity_row(key: &str, rounds: &[[Readings; 2]]) -> Option<String> {
    let quantity = QUANTITIES.iter().find(|quantity| quantity.key == key)?;
    let pairs = collect_pairs(key, rounds);
    let comparison = compare_values(&pairs, quantity.decimals, quantity.unit)?;
    let figure = format!("{}: {}", quantity.load, quantity.name);
    Some(row(&figure, comparison, quantity.goal, quantity.better))
}

fn floor_row(rounds: &[[Readings; 2]]) -> Option<String> {
    let comparison = compare_values(&floor::collect_pairs(rounds), 0, "us")?;
    let figure = "put, 1 client: median latency, compared with the floor";
    Some(row(figure, comparison, Some(floor::GOAL), Better::Lower))
}

fn row(figure: &str, (cells, ratio): (String, f64), goal: Option<f64>, better: Better) -> String {
    let goal = describe_goal(goal, better, ratio);
    format!("| {figure} | {cells} | {goal} |")
}

/// The goal is reached only if all suites pass, because a case that fails early reports no gap.
fn heartbeat_row(results: &HeartbeatResults) -> String {
    let mut ours = match results.max_gap_millis {
        Some(gap) => format!("{gap} ms, {} leader changes", results.leader_changes),
        None => "not known".to_owned(),
    };
    for suite in &results.failed_suites {
        ours.push_str(&format!("; `{suite}` failed"));
    }
    let is_gap_short = results.max_gap_millis.is_some_and(|gap| gap <= GOAL_MILLIS);
    let outcome = describe_outcome(is_gap_short && results.failed_suites.is_empty());
    format!(
        "| hostile and heavy clients: longest gap between heartbeats |  | {ours} |  | \
         {GOAL_MILLIS} ms, {outcome} |"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_threads_do_not_count_as_the_busiest_thread() {
        let etcd = Readings::of(&[("put-cpu.all threads", 200.0)]);
        let ours = Readings::of(&[
            ("put-cpu.all threads", 60.0),
            ("put-cpu.apply", 4.0),
            ("put-cpu.client", 30.0),
            ("put-cpu.consensus", 5.0),
        ]);
        let text = table(&[[etcd, ours]], None, 1.0);
        let rows = "|---|\n\
            | CPU of the busiest thread (`consensus`) for a put | 200.00 us | 5.00 us | \
            **0.025** (0.025 to 0.025) | 0.03 x, reached |\n\
            | CPU of all members for a put | 200.00 us | 60.00 us | \
            **0.30** (0.30 to 0.30) | 0.25 x, not reached |\n\n";
        assert!(text.contains(rows), "{text}");
    }

    #[test]
    fn the_goal_for_heartbeats_is_not_reached_if_a_suite_failed() {
        let mut results = HeartbeatResults {
            max_gap_millis: Some(30),
            ..HeartbeatResults::default()
        };
        assert!(heartbeat_row(&results).ends_with("50 ms, reached |"));
        results.failed_suites.push("abuse");
        assert!(heartbeat_row(&results).ends_with("50 ms, not reached |"));
    }
}
