//! Checks that the planted fault `ack_before_sync` really loses data. Only then can the chaos suite detect this fault.

use std::sync::Arc;

use mainstay_wal::{Faults, Options, Wal};
use tempfile::tempdir;

use crate::power_cut::PowerCut;
use crate::support::{all, append, entries, open, options};

#[test]
fn acknowledging_before_the_sync_loses_entries_in_a_power_cut() {
    for ack_before_sync in [false, true] {
        let dir = tempdir().unwrap();
        let power = PowerCut::new();
        let (storage, faults) = (Arc::new(power.clone()), Faults { ack_before_sync });
        let wal = Wal::open(Options {
            storage,
            faults,
            ..options(dir.path())
        })
        .unwrap();
        for index in 0..10 {
            append(&wal, entries(1, index..index + 1, 100));
        }
        power.cut();
        drop(wal);
        let lost = all(&open(dir.path())).len() < 10;
        assert_eq!(lost, ack_before_sync);
    }
}
