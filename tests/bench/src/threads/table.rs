//! Formats the results of `cargo xtask bench threads`.

use std::collections::BTreeMap;

use super::cpu_times::ALL_THREADS;
use super::{LOADS, PUT, READ};
use crate::product::ETCD;
use crate::readings::{Better, Readings};
use crate::report::{Spread, compare_values, describe_goal, describe_run};

/// The names of threads that do not limit the throughput: on a machine with more cores, a member starts
/// more of these threads.
const SCALING_THREADS: [&str; 3] = ["client", "scan", "blocking"];
/// A thread is not shown if its CPU time, divided by that of all threads of etcd, is less than this.
const MIN_RATIO: f64 = 0.002;

pub fn head() -> String {
    format!(
        "| request | thread | {}, all threads | Mainstay | ratio (min to max) | goal | maximum rate |\n\
         |---|---|---|---|---|---|---|",
        *ETCD
    )
}

/// The CPU time of one of our threads for one request, or that of all threads together.
struct Share<'a> {
    pub thread: &'a str,
    /// For each round, two CPU times in microseconds: that of all threads of etcd, and that of our thread.
    pub pairs: Vec<[f64; 2]>,
    /// The ratio that we want to reach: our CPU time divided by that of etcd.
    pub goal: Option<f64>,
}

impl Share<'_> {
    fn limits_throughput(&self) -> bool {
        self.thread != ALL_THREADS && !SCALING_THREADS.contains(&self.thread)
    }

    fn median_ratio(&self) -> f64 {
        let ratios = self.pairs.iter().map(|[etcd, ours]| ours / etcd);
        Spread::of(ratios.collect()).map_or(0.0, |ratios| ratios.median)
    }
}

/// A Markdown table of the CPU time for one request. In each element of `rounds`, etcd comes first.
pub fn table(rounds: &[[Readings; 2]], scale: f64) -> String {
    let mut lines = vec![
        "CPU time for one request. On a machine with many cores, the busiest thread limits the \
         throughput: the last column shows how many requests a thread can process.\n"
            .to_owned(),
        head(),
    ];
    for load in LOADS {
        lines.extend(rows(load.name, load.about, rounds));
    }
    lines.push(describe_run(rounds.len(), scale));
    lines.join("\n")
}

/// The rows of one load: all threads together, then each thread, the busiest first.
pub fn rows(load: &str, about: &str, rounds: &[[Readings; 2]]) -> Vec<String> {
    let row = |share: &Share<'_>| {
        let (cells, ratio) = compare_values(&share.pairs, 2, "us")?;
        let rates = share.pairs.iter().map(|[_, ours]| 1e6 / ours);
        let limit = match share.limits_throughput() {
            true => format!("{:.0} /s", Spread::of(rates.collect())?.median),
            false => String::new(),
        };
        let (thread, goal) = (
            share.thread,
            describe_goal(share.goal, Better::Lower, ratio),
        );
        (ratio >= MIN_RATIO).then(|| format!("| {about} | {thread} | {cells} | {goal} | {limit} |"))
    };
    shares(load, rounds).iter().filter_map(row).collect()
}

/// All shares of one load, the largest first.
fn shares<'a>(load: &str, rounds: &'a [[Readings; 2]]) -> Vec<Share<'a>> {
    let (total_goal, thread_goal) = goals(load);
    let mut shares = Vec::new();
    for (thread, pairs) in compare_threads(load, rounds) {
        let goal = match thread {
            ALL_THREADS => total_goal,
            _ if SCALING_THREADS.contains(&thread) => None,
            _ => thread_goal,
        };
        shares.push(Share {
            thread,
            pairs,
            goal,
        });
    }
    shares.sort_by(|a, b| b.median_ratio().total_cmp(&a.median_ratio()));
    shares
}

/// The ratios that we want to reach: for all threads, and for each thread that can limit the throughput.
fn goals(load: &str) -> (Option<f64>, Option<f64>) {
    match load {
        PUT => (Some(0.25), Some(0.03)),
        READ => (Some(0.3), Some(0.05)),
        _ => (None, None),
    }
}

/// Returns pairs of CPU times for each thread of our members, one pair per round. A pair has the time of
/// all threads of etcd, then the time of our thread.
fn compare_threads<'a>(
    load: &str,
    rounds: &'a [[Readings; 2]],
) -> BTreeMap<&'a str, Vec<[f64; 2]>> {
    let mut threads: BTreeMap<&str, Vec<[f64; 2]>> = BTreeMap::new();
    for [etcd, ours] in rounds {
        let Some(total) = etcd.0.get(&format!("{load}.{ALL_THREADS}")) else {
            continue;
        };
        for (key, micros) in &ours.0 {
            if let Some((name, thread)) = key.split_once('.')
                && name == load
            {
                threads.entry(thread).or_default().push([*total, *micros]);
            }
        }
    }
    threads
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_thread_is_compared_with_all_threads_of_etcd() {
        let etcd = Readings::of(&[("put-cpu.all threads", 200.0), ("put-cpu.etcd", 50.0)]);
        let ours = Readings::of(&[
            ("put-cpu.all threads", 80.0),
            ("put-cpu.client", 30.0),
            ("put-cpu.idle", 0.01),
            ("put-cpu.mainstay", 20.0),
        ]);
        let text = table(&[[etcd, ours]], 1.0);
        let rows = [
            "| all threads | 200.00 us | 80.00 us | **0.40** (0.40 to 0.40) | 0.25 x, not reached |  |",
            "| client | 200.00 us | 30.00 us | **0.150** (0.150 to 0.150) |  |  |",
            "| mainstay | 200.00 us | 20.00 us | **0.100** (0.100 to 0.100) | 0.03 x, not reached | \
             50000 /s |",
        ];
        let rows = rows.map(|row| format!("| put {row}\n"));
        assert!(text.contains(&(rows.concat() + "\n")), "{text}");
    }
}
