//! Formats the results of `cargo xtask bench kubernetes`.

use super::{API_SERVER, LOADS, costs};
use crate::readings::Readings;
use crate::report::{Figure, collect_pairs, describe_run, table_of_loads};
use crate::threads;

const FIGURES: [Figure; 11] = [
    ("rate", "throughput", 0, "/s"),
    ("p99", "p99 latency", 1, "ms"),
    (
        "failover",
        "p99 in the 60 s around a killed leader",
        0,
        "ms",
    ),
    ("longest", "longest renewal", 0, "ms"),
    ("cores", "CPU of three members", 2, "cores"),
    ("cpu", "server CPU per request", 0, "us"),
    ("memory", "resident memory of all members", 0, "MiB"),
    ("first", "first `RangeStream`", 0, "/s"),
    ("repeated", "repeated `RangeStream`", 0, "/s"),
    ("pages", "then in pages of 10,000", 0, "/s"),
    ("backup", "time of a backup", 1, "s"),
];

pub fn table(rounds: &[[Readings; 2]], scale: f64) -> String {
    let mut lines = vec![table_of_loads(LOADS, &FIGURES, rounds)];
    let restarts = collect_pairs(&format!("{API_SERVER}.restarts"), rounds);
    if let Some([etcd, ours]) = restarts
        .into_iter()
        .reduce(|a, b| [a[0] + b[0], a[1] + b[1]])
    {
        lines.push(format!(
            "| API server, all rounds | ended watches and refilled caches | {etcd} | {ours} | |"
        ));
    }
    lines.push(format!("\n{}", threads::table::head()));
    for load in LOADS {
        lines.extend(threads::table::rows(
            &costs::threads_of(load.name),
            load.about,
            rounds,
        ));
    }
    lines.push(describe_run(rounds.len(), scale));
    lines.join("\n")
}
