//! Replaces the crate `base2histogram` for openraft, with a histogram that records nothing.
//!
//! openraft alpha.37 creates histograms even without its feature `runtime-stats`, although nothing can read them then.
//! The first histogram of the real crate computes lookup tables for all 16 bucket widths. They need 26 MiB, which is half
//! the memory of an idle member. The tables came with <https://github.com/databendlabs/openraft/pull/1708>.
//!
//! Delete this crate when openraft no longer needs the histograms, or when the tables are computed on demand.

use std::fmt;
use std::marker::PhantomData;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    pub fn new() -> Self {
        Histogram(PhantomData)
    }

    pub fn record(&mut self, _value: u64) {}

    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PercentileStats {
    pub samples: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("not recorded")
    }
}

pub struct AsciiChart;

impl AsciiChart {
    #[expect(clippy::new_without_default, reason = "openraft calls only `new`")]
    pub fn new() -> Self {
        AsciiChart
    }

    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
