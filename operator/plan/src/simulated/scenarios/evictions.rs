//! Drains beside the operator's own work, and drains of pods that crash.

use mainstay_operator_api::annotation;

use super::assert_ready;
use crate::fault::{Fault, PLANTED};
use crate::observed::Pod;
use crate::simulated::driver::running_cluster;
use crate::simulated::people::Typo;
use crate::simulated::world::World;
use crate::{Step, findings};

/// The drain begins at each moment of the operation, and evicts each pod.
#[test]
fn a_drain_beside_an_operation_keeps_the_quorum() {
    let operations: [fn(&mut World); 4] = [
        |world| world.annotate(annotation::RESTART, "now"),
        |world| world.annotate(annotation::REPLACE_MEMBER, "2:1"),
        |world| world.spec.replicas = 2,
        |world| world.spec.replicas = 5,
    ];
    for operation in operations {
        let mut world = running_cluster(3);
        operation(&mut world);
        for _ in 0..14 {
            for ordinal in 0..3 {
                let mut drained = world.clone();
                drained.drain.waiting.push(ordinal);
                drained.run_for(70);
                assert_ready(&drained);
            }
            world.run_for(1);
        }
    }
}

#[test]
#[should_panic(expected = "others are not a quorum")]
fn a_rollout_that_ignores_the_budget_is_detected() {
    PLANTED.set(Some(Fault::IgnoreBudget));
    a_drain_beside_an_operation_keeps_the_quorum();
}

#[test]
fn a_budget_that_refuses_for_long_is_reported() {
    let mut world = running_cluster(3);
    world.annotate(annotation::RESTART, "now");
    world.reconcile();
    // The budget does not count a pod that the operator sees as ready.
    let cache = world.clone();
    world.pods.get_mut(&1).unwrap().ready = false;
    for attempt in 0..25 {
        let step = world.reconcile_with_cache(&cache, true).step;
        assert!(matches!(step, Some(Step::EvictPod { .. })), "{step:?}");
        assert_eq!(
            world.condition("Degraded") == "True EvictionRefused",
            attempt >= 20
        );
    }
    world.settle();
    assert_ready(&world);
}

#[test]
fn a_new_cluster_whose_pods_crash_is_reported_and_can_be_drained() {
    let mut world = World::for_people(3);
    world.edit(|spec| Typo::Crash.edit(spec));
    world.run_for(30);
    assert_eq!(world.condition("Degraded"), "True MemberCrashing");
    assert!(world.message("Degraded").contains("db-0, db-1, db-2"));
    assert!(world.budget_allows(0));
    // Kubernetes reports the exit before it reports `CrashLoopBackOff`.
    let mut observed = world.observe(&world);
    observed.pods.values_mut().for_each(|pod| {
        *pod = Pod {
            has_failed: true,
            ..Pod::default()
        }
    });
    assert_eq!(findings(&observed)[0].reason.to_string(), "MemberCrashing");
}

#[test]
fn pods_without_a_quorum_can_be_drained_only_if_crashes_are_the_cause() {
    let allows = |cause: fn(&mut World, u32)| {
        let mut world = running_cluster(3);
        (1..3).for_each(|ordinal| cause(&mut world, ordinal));
        world.run_for(10);
        world.budget_allows(0)
    };
    assert!(allows(|world, ordinal| world
        .pods
        .get_mut(&ordinal)
        .unwrap()
        .crashing = true));
    assert!(!allows(|world, ordinal| world.lose_node(ordinal)));
    assert!(!allows(|world, ordinal| {
        world.pods.get_mut(&ordinal).unwrap().crashing = true;
        world.volumes.get_mut(&0).unwrap().deleting = true;
    }));
}

#[test]
fn members_that_have_not_started_are_not_called_healthy() {
    let mut world = World::for_people(3);
    world.edit(|spec| Typo::Crash.edit(spec));
    for _ in 0..30 {
        world.run_for(1);
        assert_ne!(world.message("Degraded"), "all members are healthy");
    }
}
