//! The alarms NOSPACE and CORRUPT. As in etcd, an alarm stays active when its member is removed, and backups contain
//! the active alarms.

use crate::observed::{Alarm, AlarmKind};
use mainstay_ids::MemberId;
use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::annotation;
use serde_json::json;

use super::{assert_ready, assert_steps};
use crate::simulated::driver::{fill_store, running_cluster};
use crate::simulated::world::World;

/// Asserts that the cluster is ready and has no alarm. A single alarm would make all members refuse writes.
fn assert_accepts_writes(world: &World) {
    let alarms = &world.raft.as_ref().unwrap().alarms;
    assert!(alarms.is_empty(), "{alarms:?}");
    assert_ready(world);
}

#[test]
fn a_restored_cluster_does_not_keep_the_alarms_of_its_backup() {
    let mut world = World::new(MainstayClusterSpec::default());
    world.restore_from("nightly");
    let alarm = |kind| Alarm {
        member: MemberId(0x77),
        kind,
    };
    world.restore_alarms = [AlarmKind::NoSpace, AlarmKind::Corrupt].map(alarm).into();
    world.settle();
    assert_accepts_writes(&world);
}

#[test]
fn a_full_store_is_still_reported_after_the_member_with_the_alarm_was_removed() {
    let mut world = running_cluster(4);
    let quota = world.spec.quota_bytes();
    assert!(world.raise_alarm(3, AlarmKind::NoSpace));
    world.raft.as_mut().unwrap().bytes_in_use = 3 * quota;
    world.settle();
    world.spec.replicas = 3;
    world.settle();
    assert_eq!(world.condition("Degraded"), "True SpaceExhausted");
    // Somebody deletes keys.
    world.raft.as_mut().unwrap().bytes_in_use = 0;
    world.settle();
    assert_accepts_writes(&world);
}

#[test]
fn the_alarm_stays_while_the_index_needs_too_much_memory() {
    let mut world = running_cluster(3);
    assert!(world.raise_alarm(1, AlarmKind::NoSpace));
    world.raft.as_mut().unwrap().is_index_full = true;
    world.settle();
    assert_eq!(world.condition("Degraded"), "True SpaceExhausted");
    world.raft.as_mut().unwrap().is_index_full = false;
    world.settle();
    assert_accepts_writes(&world);
}

#[test]
fn the_history_is_erased_only_if_the_spec_asks_for_it() {
    let compaction = json!({"mode": "Periodic", "retention": "1h"});
    for (spec, is_compacted) in [
        (json!({}), false),
        (json!({"recovery": {"quorumLoss": "Manual"}}), false),
        (json!({"recovery": {"noSpace": "Automatic"}}), true),
        (json!({"compaction": compaction}), true),
        (
            json!({"compaction": compaction, "recovery": {"noSpace": "Manual"}}),
            false,
        ),
    ] {
        let mut world = World::new(serde_json::from_value(spec.clone()).unwrap());
        world.settle();
        assert!(world.raise_alarm(0, AlarmKind::NoSpace));
        world.raft.as_mut().unwrap().bytes_in_use = world.spec.quota_bytes();
        let steps = world.run_for(900);
        assert_eq!(
            steps.iter().any(|it| it == "compact"),
            is_compacted,
            "{spec}"
        );
        assert_eq!(
            world.condition("Ready").starts_with("True"),
            is_compacted,
            "{spec}"
        );
    }
}

#[test]
fn a_higher_quota_ends_the_alarm_when_the_members_have_it_and_erases_nothing() {
    for no_space in ["Manual", "Automatic"] {
        let mut world = running_cluster(3);
        fill_store(&mut world, 1);
        world.spec.recovery.no_space = serde_json::from_value(json!(no_space)).unwrap();
        let quota = world.spec.quota_bytes();
        world.raft.as_mut().unwrap().quota = Some(quota);
        world.spec.quota = Some((quota / 2 * 3).to_string());
        world.settle();
        assert!(world.message("Degraded").contains("when all members run"));
        world.raft.as_mut().unwrap().quota = None;
        assert_steps(&mut world, &["disarm"]);
        assert_eq!(world.raft.as_ref().unwrap().compacted, 0);
        assert_accepts_writes(&world);
    }
}

#[test]
fn a_full_index_is_compacted_only_if_it_has_much_history() {
    for (old_revisions, is_compacted) in [(10, false), (500, true)] {
        let mut world = running_cluster(3);
        fill_store(&mut world, 0);
        let raft = world.raft.as_mut().unwrap();
        (raft.is_index_full, raft.old_revisions) = (true, old_revisions);
        let steps = world.settle();
        assert_eq!(
            steps.iter().any(|it| it == "compact"),
            is_compacted,
            "{steps:?}"
        );
    }
}

#[test]
fn a_store_warns_long_before_it_is_full_and_stays_ready() {
    for (percent, warns) in [(50, false), (65, true)] {
        let mut world = running_cluster(3);
        world.raft.as_mut().unwrap().bytes_in_use = world.spec.quota_bytes() / 100 * percent;
        let plan = crate::plan(&world.observe(&world));
        let mut conditions = plan.status.conditions.iter();
        assert_eq!(conditions.any(|it| it.type_ == "SpaceLow"), warns);
        assert_eq!(plan.events.iter().any(|event| event.warning), warns);
        world.settle();
        assert_ready(&world);
    }
}

/// The replacement must come before the compaction: members refuse to compact the history while one of them is corrupt.
#[test]
fn a_full_store_does_not_delay_the_replacement_of_a_corrupt_member() {
    let mut world = running_cluster(3);
    fill_store(&mut world, 1);
    assert!(world.raise_alarm(1, AlarmKind::Corrupt));
    world.settle();
    assert_accepts_writes(&world);
}

#[test]
fn a_corrupt_learner_gets_the_data_again() {
    let mut world = running_cluster(3);
    world.slow_learners = true;
    world.spec.replicas = 4;
    world.settle();
    assert!(world.raise_alarm(3, AlarmKind::Corrupt));
    let steps = world.settle();
    assert_eq!(steps[0], "record 0 1 2 3:Replacing", "{steps:#?}");
    assert!(world.raft.as_ref().unwrap().alarms.is_empty());
    world.slow_learners = false;
    world.settle();
    assert_accepts_writes(&world);
}

#[test]
fn a_person_decides_which_data_is_right_if_no_majority_has_equal_data() {
    let mut world = running_cluster(3);
    // In an alarm, the member id 0 means that no majority has equal data.
    let (member, kind) = (0, AlarmKind::Corrupt);
    let raft = world.raft.as_mut().unwrap();
    raft.alarms.insert(Alarm {
        member: MemberId(member),
        kind,
    });
    world.tick();
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Degraded"), "True DataCorrupt");
    let message = world.message("Degraded");
    assert!(message.contains("etcdctl alarm disarm"), "{message}");
    for request in ["1:1", "2:1"] {
        world.annotate(annotation::REPLACE_MEMBER, request);
        world.settle();
    }
    let members = world.status.clone().unwrap().members;
    let incarnations: Vec<u64> = members.iter().map(|member| member.incarnation).collect();
    assert_eq!(incarnations, [1, 2, 2]);
    world.raft.as_mut().unwrap().alarms.clear();
    world.settle();
    assert_accepts_writes(&world);
}

/// CORRUPT means that the data of a member differs from that of the others. After the recovery there are no others.
#[test]
fn a_corrupt_member_can_be_the_survivor_in_a_recovery() {
    let mut world = running_cluster(3);
    assert!(world.raise_alarm(0, AlarmKind::Corrupt));
    world.lose_volume(1);
    world.lose_volume(2);
    world.settle();
    world.annotate(annotation::RECOVER_QUORUM, "0");
    world.settle();
    assert_accepts_writes(&world);
}
