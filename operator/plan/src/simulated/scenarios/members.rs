//! Scaling up and down, learners, and moving the leader.

use mainstay_operator_api::annotation;
use mainstay_operator_api::storage::Retention;

use super::{assert_becomes_ready, assert_ready, assert_steps};
use crate::simulated::PATCHED;
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;

/// The steps that add a fourth member.
const SCALE_UP: &[&str] = &[
    "record 0 1 2 3:Adding",
    "add learner db-3",
    "record 0 1 2 3:Joining",
    "scale to 4 pods",
    "promote db-3",
    "record 0 1 2 3",
];

/// The steps that remove the fourth member.
const SCALE_DOWN: &[&str] = &[
    "record 0 1 2 3:Leaving",
    "remove the member",
    "record 0 1 2 3:Removed",
    "scale to 3 pods",
    "delete volume 3",
    "record 0 1 2",
];

#[test]
fn a_member_joins_as_a_learner_and_is_removed_before_its_pod() {
    let mut world = running_cluster(3);
    world.spec.replicas = 4;
    assert_steps(&mut world, SCALE_UP);
    assert_ready(&world);
    world.spec.replicas = 3;
    assert_steps(&mut world, SCALE_DOWN);
    assert_ready(&world);
    assert_eq!(world.volumes.len(), 3);
}

#[test]
fn a_cluster_can_be_scaled_repeatedly() {
    let mut world = running_cluster(3);
    for replicas in [5, 3, 1, 3] {
        world.spec.replicas = replicas;
        assert_becomes_ready(&mut world);
        assert_eq!(world.raft.clone().unwrap().list.len(), replicas as usize);
    }
    // The operator remembers the last incarnation of an ordinal, even while the ordinal has no member.
    assert_eq!(
        world.stored_record.clone().unwrap().record.members[&2].incarnation,
        2
    );
}

/// Makes the change, and returns the condition `Reconciling` while the first new member joins.
fn condition_while_joining(world: &mut World, change: fn(&mut World)) -> String {
    world.slow_learners = true;
    change(world);
    world.settle();
    let condition = world.condition("Reconciling");
    world.slow_learners = false;
    world.settle();
    assert_ready(world);
    condition
}

#[test]
fn the_status_says_whether_a_member_is_added_or_replaced() {
    let mut world = running_cluster(3);
    // The member that joins is the first of two additional members.
    let condition = condition_while_joining(&mut world, |world| world.spec.replicas = 5);
    assert_eq!(condition, "True ScalingUp");
    world.spec.replicas = 3;
    world.settle();
    // Ordinal 3 had a member before, but its new member is not a replacement.
    let condition = condition_while_joining(&mut world, |world| world.spec.replicas = 4);
    assert_eq!(condition, "True ScalingUp");
    let condition = condition_while_joining(&mut world, |world| world.lose_volume(3));
    assert_eq!(condition, "True Replacing");
}

#[test]
fn the_leadership_moves_before_the_leader_is_removed() {
    let mut world = running_cluster(4);
    let last_member = world.active_member(3).unwrap();
    world.raft.as_mut().unwrap().leader = last_member;
    world.spec.replicas = 3;
    let mut expected = SCALE_DOWN.to_vec();
    expected.insert(1, "move the leader from db-3 to db-0");
    assert_steps(&mut world, &expected);
}

/// A person runs the same `kubectl mainstay move-leader` command twice. In between, a rollout has moved the leadership back.
#[test]
fn the_leadership_moves_again_if_the_same_member_is_requested_again() {
    let mut world = running_cluster(3);
    let expected = ["move the leader from db-0 to db-2", "record 0 1 2"];
    for _ in 0..2 {
        let first_member = world.active_member(0).unwrap();
        world.raft.as_mut().unwrap().leader = first_member;
        let request = annotation::move_leader_to("db-2", world.now);
        world.annotate(annotation::MOVE_LEADER, &request);
        assert_steps(&mut world, &expected);
    }
}

#[test]
fn a_new_member_can_use_a_retained_volume() {
    let mut world = running_cluster(3);
    world.spec.storage.when_scaled = Retention::Retain;
    world.spec.replicas = 1;
    world.settle();
    assert_eq!(world.volumes.len(), 3);
    world.spec.replicas = 3;
    assert_becomes_ready(&mut world);
}

#[test]
fn a_learner_is_removed_if_scaling_up_is_reverted() {
    let mut world = running_cluster(3);
    world.unschedulable.insert(3);
    world.spec.replicas = 4;
    assert_eq!(world.settle(), &SCALE_UP[..4]);
    assert_eq!(world.condition("Reconciling"), "True ScalingUp");
    assert_eq!(world.run_for(700), Vec::<String>::new());
    assert_eq!(world.condition("Reconciling"), "False MemberStalled");
    assert_eq!(world.condition("Degraded"), "True MemberStalled");
    assert!(world.message("Reconciling").contains("Unschedulable"));
    world.spec.replicas = 3;
    assert_steps(
        &mut world,
        &[
            "record 0 1 2 3:Leaving",
            "remove the member",
            "record 0 1 2 3:Removed",
            "scale to 3 pods",
            "delete volume 3",
            "record 0 1 2",
        ],
    );
    assert_ready(&world);
}

#[test]
fn an_unschedulable_learner_does_not_delay_a_ca_rotation_or_spec_changes() {
    let mut world = running_cluster(3);
    world.unschedulable.insert(3);
    world.spec.replicas = 4;
    world.run_for(700);
    world.annotate(annotation::ROTATE_CA, "now");
    world.spec.storage.size = "16Gi".to_owned();
    world.spec.version = PATCHED.to_owned();
    world.run_for(1200);
    assert_eq!(world.condition("Reconciling"), "False MemberStalled");
    let record = world.stored_record.clone().unwrap().record;
    assert_eq!(record.version.as_deref(), Some(PATCHED));
    assert!(record.rotation.is_empty() && record.handled.contains_key(annotation::ROTATE_CA));
    assert!((0..3).all(|ordinal| world.volumes[&ordinal].request == 16 << 30));
    world.unschedulable.clear();
    assert_becomes_ready(&mut world);
}

#[test]
fn an_unschedulable_learner_does_not_delay_the_replacement_of_a_failed_member() {
    let mut world = running_cluster(3);
    world.unschedulable.insert(3);
    world.spec.replicas = 4;
    world.run_for(700);
    world.lose_volume(1);
    let steps = world.run_for(300);
    assert_eq!(steps[0], "record 0 1 2 3:Replacing", "{steps:#?}");
    assert_eq!(
        world.active_member(1).map(|_| world.pods[&1].ready),
        Some(true)
    );
    world.unschedulable.clear();
    assert_becomes_ready(&mut world);
}

#[test]
fn a_slow_learner_is_not_promoted() {
    let mut world = running_cluster(3);
    world.slow_learners = true;
    world.spec.replicas = 4;
    assert_eq!(world.settle(), &SCALE_UP[..4]);
    assert!(world.message("Reconciling").contains("entries behind"));
    world.slow_learners = false;
    assert_eq!(world.settle(), &SCALE_UP[4..]);
}

/// k3s-io/k3s#11122: members with more than a few gigabytes could not be replaced, because joining had a time limit.
#[test]
fn a_learner_has_no_time_limit() {
    let mut world = running_cluster(3);
    world.lose_volume(2);
    world.slow_learners = true;
    let steps = world.run_for(6 * 3600);
    let additions = steps.iter().filter(|step| step.starts_with("add learner"));
    assert_eq!(additions.count(), 1, "{steps:#?}");
    assert!(world.message("Reconciling").contains("entries behind"));
    world.slow_learners = false;
    assert_becomes_ready(&mut world);
}

/// k0sproject/k0smotron#1481: a rolling replacement removed the next voter before the previous new member had caught up.
#[test]
fn a_second_member_is_replaced_after_the_first_has_become_a_voter() {
    let mut world = running_cluster(3);
    world.slow_learners = true;
    world.annotate(annotation::REPLACE_MEMBER, "1:1");
    world.run_for(600);
    world.annotate(annotation::REPLACE_MEMBER, "2:1");
    world.run_for(3600);
    let incarnation = |world: &World, ordinal: u32| {
        world
            .stored_record
            .clone()
            .unwrap()
            .record
            .last_incarnations[&ordinal]
    };
    assert_eq!((incarnation(&world, 1), incarnation(&world, 2)), (2, 1));
    let list = &world.raft.as_ref().unwrap().list;
    assert_eq!(list.iter().filter(|member| !member.learner).count(), 2);
    world.slow_learners = false;
    assert_becomes_ready(&mut world);
    assert_eq!((incarnation(&world, 1), incarnation(&world, 2)), (2, 2));
}

#[test]
fn no_member_is_removed_while_too_many_others_are_down() {
    let mut world = running_cluster(3);
    world.unschedulable.insert(1);
    world.pods.remove(&1);
    world.elect();
    world.spec.replicas = 2;
    // The members 0 and 2 serve. Without member 2, only one of two voters would serve.
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Reconciling"), "False WaitingForMembers");
    world.unschedulable.clear();
    assert_becomes_ready(&mut world);
}

#[test]
fn a_request_moves_the_leadership_only_once() {
    let mut world = running_cluster(3);
    world.annotate(annotation::MOVE_LEADER, "db-2");
    assert_steps(
        &mut world,
        &["move the leader from db-0 to db-2", "record 0 1 2"],
    );
    let first_member = world.active_member(0).unwrap();
    world.raft.as_mut().unwrap().leader = first_member;
    assert_steps(&mut world, &[]);
    world.annotate(annotation::MOVE_LEADER, "db-1/again");
    assert_steps(
        &mut world,
        &["move the leader from db-0 to db-1", "record 0 1 2"],
    );
    world.annotate(annotation::MOVE_LEADER, "db-9");
    assert_steps(&mut world, &["record 0 1 2"]);
}
