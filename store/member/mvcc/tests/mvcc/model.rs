//! Compares the store with a simple reference store: every kind of read, at every revision, after
//! every step.

mod checks;
mod harness;
mod reference;
mod steps;

use mainstay_proto::etcdserverpb::RangeRequest;
use proptest::{collection::vec, prelude::*};

use self::{
    harness::Harness,
    steps::{Step, request, step},
};

fn run(steps: &[Step], requests: &[(RangeRequest, u8)]) {
    let mut harness = Harness::new();
    for step in steps {
        harness.run_step(step, requests);
        harness.check(requests);
    }
    harness
        .store()
        .wait_compacted(harness.reference.compact)
        .unwrap();
    harness.check(requests);
    harness.check_removal();
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 32,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_store_agrees_with_the_reference_store(
        steps in vec(step(24), 1..50),
        requests in vec(request(), 12),
    ) {
        run(&steps, &requests);
    }

    /// With only three keys, each key gets so many versions that they form several runs in the index.
    #[test]
    fn keys_with_many_versions_agree_with_the_reference_store(
        steps in vec(step(3), 40..80),
        requests in vec(request(), 6),
    ) {
        run(&steps, &requests);
    }
}
