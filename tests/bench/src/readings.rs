//! The measured quantities and their goals, and the values of one product in one round.

use std::collections::BTreeMap;

/// The measured values of one product in one round, by [`Quantity::key`].
#[derive(Clone, Debug, Default)]
pub struct Readings(pub BTreeMap<String, f64>);

impl Readings {
    #[cfg(test)]
    pub fn of(values: &[(&str, f64)]) -> Readings {
        let values = values
            .iter()
            .map(|(key, value)| ((*key).to_owned(), *value));
        Readings(values.collect())
    }

    pub fn set(&mut self, key: &str, value: f64) {
        self.0.insert(key.to_owned(), value);
    }

    pub fn get(&self, key: &str) -> Option<f64> {
        self.0.get(key).copied()
    }
}

/// Whether a higher or a lower value is better.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Better {
    Higher,
    Lower,
}

/// Something that is measured during a workload.
pub struct Quantity {
    /// The name of the workload, a dot, and a name that is unique in the workload.
    pub key: &'static str,
    /// The description of the workload in the report.
    pub load: &'static str,
    pub name: &'static str,
    /// How many decimals of the values are printed.
    pub decimals: usize,
    pub unit: &'static str,
    pub better: Better,
    /// The ratio that we want to reach: Mainstay's value divided by etcd's.
    pub goal: Option<f64>,
}

const fn quantity(
    key: &'static str,
    load: &'static str,
    name: &'static str,
    decimals: usize,
    unit: &'static str,
    better: Better,
) -> Quantity {
    Quantity {
        key,
        load,
        name,
        decimals,
        unit,
        better,
        goal: None,
    }
}

impl Quantity {
    const fn goal(mut self, ratio: f64) -> Quantity {
        self.goal = Some(ratio);
        self
    }
}

use Better::{Higher, Lower};

const PUT: &str = "put, 100 connections, 1000 clients";
const PUT_TLS: &str = "put, 100/1000, over TLS with client certificates";
const PUT_ONE: &str = "put, 1 client";
const RANGE: &str = "range one key, linearizable, 100/1000";
const LIST: &str = "list 10,000 keys by pages of 500";
const COUNT: &str = "count-only of 1 million keys";
const IDLE: &str = "no keys, no clients";
const MILLION: &str = "1 million keys of 256 B";
const WATCH: &str = "watch, 100 streams x 100 watchers on one key";

/// All quantities, in the order of the report. The goals for the CPU time of puts and reads are in
/// `threads/table.rs`.
pub const QUANTITIES: &[Quantity] = &[
    quantity("put.rate", PUT, "throughput", 0, "/s", Higher).goal(3.0),
    quantity("put.cpu", PUT, "server CPU per put", 0, "us", Lower),
    quantity("put.p50", PUT, "median latency", 1, "ms", Lower),
    quantity("put.p99", PUT, "p99 latency", 1, "ms", Lower),
    quantity("put-tls.rate", PUT_TLS, "throughput", 0, "/s", Higher),
    quantity("put-tls.cpu", PUT_TLS, "server CPU per put", 0, "us", Lower),
    quantity("put-tls.p50", PUT_TLS, "median latency", 1, "ms", Lower),
    quantity("put-tls.p99", PUT_TLS, "p99 latency", 1, "ms", Lower),
    quantity("put-one.p50", PUT_ONE, "median latency", 2, "ms", Lower),
    quantity("put-one.p99", PUT_ONE, "p99 latency", 2, "ms", Lower).goal(0.7),
    quantity("put-one.rate", PUT_ONE, "throughput", 0, "/s", Higher),
    quantity("range.rate", RANGE, "throughput", 0, "/s", Higher).goal(2.0),
    quantity("range.cpu", RANGE, "server CPU per range", 0, "us", Lower),
    quantity("list.rate", LIST, "lists", 1, "/s", Higher).goal(3.0),
    quantity("list.cpu", LIST, "server CPU per list", 1, "ms", Lower),
    quantity("count.rate", COUNT, "throughput", 0, "/s", Higher).goal(100.0),
    quantity("count.cpu", COUNT, "server CPU per count", 3, "ms", Lower),
    quantity(
        "idle.rss",
        IDLE,
        "resident memory per member",
        0,
        "MiB",
        Lower,
    )
    .goal(1.0),
    quantity(
        "memory.rss",
        MILLION,
        "resident memory per member",
        0,
        "MiB",
        Lower,
    )
    .goal(0.7),
    quantity(
        "restart.time",
        MILLION,
        "start of all members, with the election",
        2,
        "s",
        Lower,
    )
    .goal(0.4),
    quantity("watch.cpu", WATCH, "server CPU per event", 2, "us", Lower).goal(0.4),
    quantity("watch.rate", WATCH, "events", 0, "/s", Higher).goal(1.3),
];
