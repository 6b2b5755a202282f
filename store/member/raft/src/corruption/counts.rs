//! Counts the results of the corruption checks, for metrics.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::{HashComparison, HashError};

/// What caused a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckKind {
    Continuous,
    Initial,
    Periodic,
    Compaction,
}

impl CheckKind {
    pub fn label(self) -> &'static str {
        match self {
            CheckKind::Continuous => "continuous",
            CheckKind::Initial => "initial",
            CheckKind::Periodic => "periodic",
            CheckKind::Compaction => "compaction",
        }
    }
}

/// Counts by the label of the check and one more label.
type Counts = BTreeMap<(&'static str, &'static str), u64>;

/// Every pair of labels exists from the start, so that an alert sees the first increase.
#[derive(Debug)]
pub struct CheckCounts {
    results: Mutex<Counts>,
    skipped: Mutex<Counts>,
}

impl Default for CheckCounts {
    fn default() -> CheckCounts {
        let zeros = |labels: [&'static str; 4]| {
            let kinds = [
                CheckKind::Continuous,
                CheckKind::Initial,
                CheckKind::Periodic,
                CheckKind::Compaction,
            ];
            let pairs = kinds.map(|kind| labels.map(|label| ((kind.label(), label), 0)));
            Mutex::new(pairs.into_iter().flatten().collect())
        };
        CheckCounts {
            results: zeros(HashComparison::RESULTS),
            skipped: zeros(HashError::LABELS),
        }
    }
}

impl CheckCounts {
    pub fn add(&self, kind: CheckKind, found: &HashComparison) {
        let count = |counts: &Mutex<Counts>, label| {
            *counts.lock().entry((kind.label(), label)).or_default() += 1;
        };
        count(&self.results, found.result());
        for (_, skip) in found.skipped() {
            count(&self.skipped, skip.label());
        }
    }

    /// Number of checks, by kind and [`HashComparison::result`].
    pub fn results(&self) -> Counts {
        self.results.lock().clone()
    }

    /// Number of members that were left out, by kind of check and [`HashError::label`].
    pub fn skipped(&self) -> Counts {
        self.skipped.lock().clone()
    }
}
