//! Tests the guarantees of the planner over thousands of random histories with faults, changes by users, old caches,
//! and crashes between any two steps. `safety_checks.rs` records violations. At the end all faults are repaired, and the
//! cluster must become ready.

use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestError, TestRunner};

use crate::fault::{Fault, PLANTED};
use crate::simulated::disturbances::Disturbance;
use crate::simulated::history::History;
use crate::simulated::random_events::{SimEvent, event};

/// Uses the same histories in every run. Set `PROPTEST_RNG_SEED` to test others.
pub fn config(cases: u32) -> ProptestConfig {
    let default = ProptestConfig::default();
    ProptestConfig {
        cases,
        max_shrink_iters: 2000,
        failure_persistence: None,
        rng_seed: match default.rng_seed {
            RngSeed::Random => RngSeed::Fixed(1),
            seed => seed,
        },
        ..default
    }
}

fn histories() -> impl Strategy<Value = (u32, Vec<SimEvent>)> {
    (1..6_u32, prop::collection::vec(event(), 0..60))
}

/// Checks that no guarantee is broken. After the repair, the cluster must become ready, or its status must report that too much
/// data is lost.
fn check_history(mut history: History, events: &[SimEvent]) -> Result<(), TestCaseError> {
    for event in events {
        history.apply(event);
        history.check()?;
    }
    history.repair();
    history.run_until_healthy();
    history.check()?;
    prop_assert!(
        history.is_healthy(),
        "Ready is {}: {}\nDegraded is {}\nQuorumLost is {}\nafter\n{}",
        history.world.condition("Ready"),
        history.world.message("Ready"),
        history.world.condition("Degraded"),
        history.world.condition("QuorumLost"),
        history
            .steps
            .iter()
            .rev()
            .take(60)
            .rev()
            .cloned()
            .collect::<Vec<_>>()
            .join("\n")
    );
    Ok(())
}

proptest! {
    #![proptest_config(config(2000))]

    #[test]
    fn guarantees_hold_and_the_cluster_recovers((replicas, events) in histories()) {
        check_history(History::new(replicas), &events)?;
    }
}

proptest! {
    #![proptest_config(config(1000))]

    #[test]
    fn guarantees_hold_for_a_restored_cluster((replicas, events) in histories(), is_large in any::<bool>()) {
        check_history(History::new(replicas).with_backup(is_large), &events)?;
    }
}

/// Reconciles with caches that are up to date. Bit n of `step_mask` says whether reconcile n carries out its step.
fn reconcile(times: u8, step_mask: u8) -> SimEvent {
    let age = 0;
    SimEvent::Reconcile {
        times,
        age,
        step_mask,
    }
}

#[test]
fn a_restored_cluster_recovers_after_its_only_claim_was_deleted() {
    let events = [
        reconcile(1, 0),
        reconcile(2, 19),
        reconcile(3, 1),
        reconcile(3, 29),
        SimEvent::DeleteClaim(0),
    ];
    // The small backup is restored before the deletion. The large one does not fit on the volume.
    for is_large in [false, true] {
        check_history(History::new(1).with_backup(is_large), &events).unwrap();
    }
}

#[test]
fn a_loss_is_reported_if_only_the_volume_of_a_removed_member_is_left() {
    let events = [
        SimEvent::Replace(0),
        reconcile(3, 169),
        reconcile(1, 0),
        SimEvent::Reconcile {
            times: 6,
            age: 2,
            step_mask: 33,
        },
        SimEvent::FillDisk(0, false),
        SimEvent::Disturb(Disturbance::SilenceNode(0)),
        reconcile(6, 63),
        SimEvent::LoseRecord,
        SimEvent::LoseVolume(2),
        SimEvent::LoseVolume(1),
    ];
    check_history(History::new(3), &events).unwrap();
}

#[test]
fn a_new_cluster_is_not_hibernated_while_a_claim_is_deleted() {
    let events = [
        SimEvent::Reconcile {
            times: 6,
            age: 1,
            step_mask: 73,
        },
        SimEvent::Reconcile {
            times: 5,
            age: 1,
            step_mask: 149,
        },
        SimEvent::Hibernated(true),
        SimEvent::DeleteClaim(0),
        SimEvent::Wait(16),
        reconcile(2, 87),
    ];
    check_history(History::new(2), &events).unwrap();
}

#[test]
fn a_rotation_ends_although_an_old_cache_lacks_the_next_ca() {
    let reconcile_stale = |times, age, step_mask| SimEvent::Reconcile {
        times,
        age,
        step_mask,
    };
    let events = [
        reconcile(1, 89),
        reconcile(2, 21),
        reconcile_stale(3, 2, 28),
        SimEvent::Hibernated(true),
        SimEvent::ExpireCa(true),
        reconcile_stale(3, 1, 6),
        reconcile(5, 112),
        reconcile(2, 27),
        reconcile(2, 48),
        reconcile(2, 143),
        reconcile(2, 51),
        reconcile_stale(1, 3, 13),
    ];
    check_history(History::new(1), &events).unwrap();
}

/// Plants a fault and expects a failure whose message contains `expected`.
fn assert_caught(fault: Fault, expected: &str) {
    PLANTED.set(Some(fault));
    let mut runner = TestRunner::new(ProptestConfig {
        max_shrink_iters: 0,
        ..config(20_000)
    });
    let outcome = runner.run(&histories(), |(replicas, events)| {
        match check_history(History::new(replicas), &events) {
            Err(TestCaseError::Fail(reason)) if reason.message().contains(expected) => {
                Err(TestCaseError::Fail(reason))
            }
            _ => Ok(()),
        }
    });
    PLANTED.set(None);
    assert!(
        matches!(outcome, Err(TestError::Fail(..))),
        "{fault:?} was not detected"
    );
}

#[test]
fn an_unsafe_removal_is_detected() {
    assert_caught(Fault::RemoveUnguarded, "others are not a quorum");
}

#[test]
fn two_changes_at_the_same_time_are_detected() {
    assert_caught(Fault::ChangeTwice, "two membership changes");
}

#[test]
fn an_unsafe_stop_is_detected() {
    assert_caught(Fault::StopUnguarded, "is stopped");
}

#[test]
fn a_second_cluster_is_detected() {
    assert_caught(Fault::FormAgain, "second cluster");
}

#[test]
fn a_volume_that_is_deleted_too_early_is_detected() {
    assert_caught(Fault::DeleteEarly, "its member is listed");
}

#[test]
fn a_change_that_never_ends_is_detected() {
    assert_caught(Fault::NeverPromote, "Ready is False");
}

#[test]
fn a_step_without_known_members_is_detected() {
    assert_caught(Fault::ActBlindly, "the members are unknown");
}

#[test]
fn an_intent_that_restarts_members_is_detected() {
    assert_caught(
        Fault::SetClusterIdWhileRunning,
        "another cluster id in the same incarnation",
    );
}
