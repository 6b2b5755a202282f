//! One thread applies entries, and other threads wait for them. The tests try many orders of the threads'
//! steps. If a wake-up is lost, a test fails with a deadlock, because no later entry wakes the waiter.

use std::sync::Arc;

use mainstay_ids::MemberId;
use mainstay_mvcc::{Options, Store};
use shuttle::{
    Config, Runner,
    future::block_on,
    scheduler::{PctScheduler, RandomScheduler},
    thread,
};

use crate::{AppliedState, LogPosition, Outcome, Tenant, TenantOptions, Tenants, Waiters};

/// Number of orders that each of the two schedulers tests.
const ORDERS: usize = 2_000;
/// Maximum number of preemptions with `PctScheduler`.
const PREEMPTIONS: usize = 3;

fn explore(scenario: impl Fn() + Send + Sync + 'static) {
    let scenario = Arc::new(scenario);
    let first_scenario = scenario.clone();
    Runner::new(RandomScheduler::new(ORDERS), Config::new()).run(move || first_scenario());
    Runner::new(PctScheduler::new(PREEMPTIONS, ORDERS), Config::new()).run(move || scenario());
}

fn position(index: u64) -> LogPosition {
    LogPosition { term: 1, index }
}

#[test]
fn the_last_entry_wakes_all_waiters() {
    let dir = tempfile::tempdir().expect("a directory");
    let (store, _writer) = Store::open(Options::new(dir.path())).expect("a store");
    let tenants = Arc::new(Tenants::new(
        Tenant::new(store, &TenantOptions::default()),
        [],
        mainstay_mvcc::Format::First,
    ));
    explore(move || {
        let applied_state = AppliedState::new(tenants.clone());
        let (by_index, by_state) = (applied_state.clone(), applied_state.clone());
        let first = thread::spawn(move || {
            block_on(by_index.wait_applied(3));
            assert!(by_index.applied_index() >= 3);
        });
        let second = thread::spawn(move || {
            let has_version = |state: &AppliedState| state.cluster_version().is_some();
            block_on(by_state.wait_until(has_version));
        });
        let by_id = applied_state.clone();
        let third = thread::spawn(move || block_on(by_id.wait_until_removed(MemberId(7))));
        for index in 1..=3 {
            if index == 3 {
                applied_state.set_membership(
                    Arc::default(),
                    Arc::new([(MemberId(7), crate::RemovedBy::Quorum)].into()),
                );
                applied_state.set_versions(Some("3.7".to_owned()), None);
            }
            applied_state.set_applied(position(index));
        }
        first.join().expect("the thread that waits for the index");
        second.join().expect("the thread that waits for a version");
        third.join().expect("the thread that waits for a removal");
    });
}

#[test]
fn every_request_gets_a_reply_or_is_cancelled() {
    explore(|| {
        let waiters = Waiters::default();
        let [first, second, third] = [1, 2, 3].map(|request| waiters.register(request));
        let (for_apply, for_forget) = (waiters.clone(), waiters.clone());
        let apply = thread::spawn(move || {
            for_apply.reply_all(vec![(1, Ok(Outcome::Done)), (3, Ok(Outcome::Done))]);
            for_apply.reply(2, Ok(Outcome::Done));
        });
        let forget = thread::spawn(move || for_forget.forget(3));
        assert_eq!(block_on(first), Ok(Ok(Outcome::Done)));
        assert_eq!(block_on(second), Ok(Ok(Outcome::Done)));
        // The third request gets its reply or is cancelled, depending on the order.
        drop(block_on(third));
        apply.join().expect("the applier");
        forget.join().expect("the thread that cancels");
        assert!(waiters.is_empty());
    });
}
