//! New pod templates and new versions.

use mainstay_operator_api::{MainstayClusterSpec, annotation};

use super::way_back::cluster_of;
use super::{assert_becomes_ready, assert_ready, assert_steps};
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;
use crate::simulated::{PATCHED, PREVIOUS, THIS};
use crate::{Step, is_operator_upgrade, plan, pod_to_replace_after};

#[test]
fn pods_are_replaced_from_the_last_follower_to_the_leader() {
    let mut world = running_cluster(3);
    world.spec.version = PATCHED.to_owned();
    assert_steps(
        &mut world,
        &[
            "record 0 1 2",
            "apply the StatefulSet",
            "delete pod db-2",
            "delete pod db-1",
            "move the leader from db-0 to db-2",
            "delete pod db-0",
            "record 0 1 2",
        ],
    );
    assert_ready(&world);
    assert_eq!(
        world.status.clone().unwrap().version.as_deref(),
        Some(PATCHED)
    );
}

#[test]
fn after_the_leadership_has_moved_the_pod_is_replaced_only_if_its_template_is_old() {
    let world = running_cluster(3);
    let step = Step::MoveLeader {
        from: world.active_member(0).unwrap(),
        to: world.active_member(2).unwrap(),
    };
    let mut observed = world.observe(&world);
    assert!(pod_to_replace_after(&observed, &step).is_none());
    observed.pods.get_mut(&0).unwrap().revision = "old".to_owned();
    let pod = pod_to_replace_after(&observed, &step).unwrap();
    assert_eq!(pod.uid, observed.pods[&0].uid);
}

#[test]
fn the_observed_generation_does_not_change_before_the_status_shows_a_step() {
    let mut world = running_cluster(3);
    world.spec.version = PATCHED.to_owned();
    world.cluster.generation = 2;
    let first = world.reconcile();
    assert!(matches!(first.step, Some(Step::WriteRecord(_))));
    let second = world.reconcile();
    assert!(matches!(second.step, Some(Step::Apply(_))));
    for plan in [first, second] {
        assert_eq!(plan.status.observed_generation, Some(1));
    }
    // While Kubernetes has not processed the template, it is not known whether pods are outdated.
    let mut observed = world.observe(&world);
    observed.workload.as_mut().unwrap().update_revision.clear();
    assert_eq!(plan(&observed).status.observed_generation, Some(1));
    assert_becomes_ready(&mut world);
    let status = world.status.clone().unwrap();
    assert_eq!(status.observed_generation, Some(2));
    assert!(
        status
            .conditions
            .iter()
            .all(|condition| condition.observed_generation == Some(2))
    );
}

#[test]
fn the_cluster_is_not_ready_between_two_steps_of_one_change() {
    let mut world = running_cluster(3);
    world.spec.replicas = 5;
    world.cluster.generation = 2;
    let mut rounds = 0;
    while world.raft.as_ref().unwrap().list.len() < 5 {
        world.reconcile();
        world.tick();
        let status = world.status.clone().unwrap();
        let is_ready = world.condition("Ready").starts_with("True");
        let is_current = status.observed_generation == Some(2);
        assert!(!(is_ready && is_current), "round {rounds}: {status:?}");
        rounds += 1;
        assert!(rounds < 500, "the cluster does not reach five members");
    }
    assert_becomes_ready(&mut world);
}

#[test]
fn pods_of_small_clusters_are_replaced_too() {
    for replicas in [1, 2] {
        let mut world = running_cluster(replicas);
        world.spec.version = PATCHED.to_owned();
        assert_becomes_ready(&mut world);
        assert!(
            world
                .pods
                .values()
                .all(|pod| pod.revision.starts_with(PATCHED))
        );
    }
}

#[test]
fn a_broken_version_affects_one_pod_and_can_be_reverted() {
    let mut world = cluster_of(PREVIOUS, 3);
    world.missing_images.insert(THIS.to_owned());
    world.spec.version = THIS.to_owned();
    let steps = ["record 0 1 2", "apply the StatefulSet", "delete pod db-2"];
    assert_steps(&mut world, &steps);
    assert_eq!(world.condition("Available"), "True QuorumServes");
    assert_eq!(world.condition("Degraded"), "True ImageUnavailable");
    assert_eq!(world.run_for(700), Vec::<String>::new());
    assert_eq!(world.condition("Reconciling"), "False RolloutStalled");
    world.spec.version = PREVIOUS.to_owned();
    // The last step records that no pod has the broken version any more.
    assert_steps(&mut world, &[&steps[..], &["record 0 1 2"]].concat());
    assert_ready(&world);
}

/// The volume of the member has an intact copy of the data, and a new volume would not help.
#[test]
fn a_member_that_crashes_with_a_new_version_keeps_its_volume() {
    let mut world = cluster_of(PREVIOUS, 3);
    world.crashing_versions.insert(THIS.to_owned());
    world.spec.version = THIS.to_owned();
    let steps = world.run_for(1500);
    let expected = ["record 0 1 2", "apply the StatefulSet", "delete pod db-2"];
    assert_eq!(steps, expected);
    assert_eq!(world.condition("Reconciling"), "False RolloutStalled");
    world.spec.version = PREVIOUS.to_owned();
    assert_becomes_ready(&mut world);
    let record = world.stored_record.clone().unwrap().record;
    assert_eq!(record.members[&2].incarnation, 1);
}

#[test]
fn a_cluster_is_formed_after_its_image_was_corrected() {
    let spec = MainstayClusterSpec {
        version: "none".to_owned(),
        ..MainstayClusterSpec::default()
    };
    let mut world = World::new(spec);
    world.missing_images.insert("none".to_owned());
    world.settle();
    assert_eq!(world.condition("Degraded"), "True ImageUnavailable");
    world.spec.version = THIS.to_owned();
    assert_becomes_ready(&mut world);
    assert_eq!(world.clusters_formed, 1);
}

/// Each change in this test makes the operator render the whole StatefulSet.
#[test]
fn a_refused_version_is_not_rolled_out_by_other_changes() {
    let mut world = running_cluster(3);
    world.spec.version = PATCHED.to_owned();
    world.settle();
    world.spec.version = "0.10.0".to_owned();
    let changes: [fn(&mut MainstayClusterSpec); 4] = [
        |spec| spec.replicas = 5,
        |spec| spec.replicas = 3,
        |spec| spec.storage.size = "16Gi".to_owned(),
        |spec| {
            let annotations = &mut spec.pod_template.annotations;
            annotations.insert("a".to_owned(), "b".to_owned());
        },
    ];
    for change in changes {
        change(&mut world.spec);
        world.settle();
        let mut pods = world.pods.values();
        assert!(pods.all(|pod| pod.revision.starts_with(PATCHED)));
        assert_eq!(world.condition("Degraded"), "True VersionRefused");
    }
    // An allowed version is rolled out.
    world.spec.version = THIS.to_owned();
    assert_becomes_ready(&mut world);
}

/// CrunchyData/postgres-operator#3428: an upgrade of the operator restarted the pods of all clusters at the same time.
#[test]
fn after_an_upgrade_of_the_operator_one_cluster_after_another_replaces_its_pods() {
    let mut world = running_cluster(3);
    world.operator_version = 2;
    world.other_rollout = Some("prod/other".to_owned());
    assert_steps(&mut world, &[]);
    assert_ready(&world);
    let message = world.message("Reconciling");
    assert!(
        message.contains("the pods of a cluster in another namespace"),
        "{message}"
    );
    world.other_rollout = Some("default/other".to_owned());
    assert_steps(&mut world, &[]);
    assert!(
        world
            .message("Reconciling")
            .contains("the pods of other are")
    );
    // A change by the user does not wait for the other cluster. The operator applies its new template with this change.
    let mut changed = world.clone();
    changed.spec.version = PATCHED.to_owned();
    changed.cluster.generation += 1;
    assert_eq!(changed.settle()[1], "apply the StatefulSet");
    assert_ready(&changed);
    // A cluster with a failed member does not wait either: it may need the new template.
    let mut broken = world.clone();
    broken.pods.get_mut(&1).unwrap().crashing = true;
    broken.tick();
    assert_eq!(broken.settle()[0], "apply the StatefulSet");
    world.other_rollout = None;
    assert_eq!(world.settle()[0], "apply the StatefulSet");
    assert_ready(&world);
}

#[test]
fn a_requested_restart_neither_waits_for_other_clusters_nor_delays_them() {
    let mut world = running_cluster(3);
    world.other_rollout = Some("prod/other".to_owned());
    world.annotate(annotation::RESTART, "now");
    assert!(!is_operator_upgrade(&world.observe(&world)));
    assert!(world.settle().contains(&"delete pod db-0".to_owned()));
}

#[test]
fn changes_to_the_statefulset_by_others_are_reverted() {
    let mut world = running_cluster(3);
    world.workload.as_mut().unwrap().replicas = 1;
    assert_steps(&mut world, &["scale to 3 pods"]);
    assert_ready(&world);
    world.workload.as_mut().unwrap().replicas = 5;
    assert_steps(&mut world, &["scale to 3 pods"]);
    assert_eq!(world.pods.len(), 3);
}

#[test]
fn a_stale_cache_does_not_make_the_operator_stop_a_running_pod() {
    let mut world = running_cluster(3);
    world.unschedulable.insert(0);
    world.pods.remove(&0);
    world.tick();
    world.spec.version = PATCHED.to_owned();
    world.reconcile();
    world.reconcile();
    let mut cache = world.clone();
    cache.pods.get_mut(&0).unwrap().revision = "older".to_owned();
    world.pods = cache.pods.clone();
    world.unschedulable.clear();
    world.tick();
    world.tick();
    assert!(world.pods[&0].ready);
    // Now another member fails, while the cache still shows the pod of db-0 as waiting.
    world.lose_volume(1);
    world.tick();
    let plan = world.reconcile_with_cache(&cache, true);
    assert_eq!(plan.step, None, "{}", world.message("Reconciling"));
}

/// The member answers the operator too late, because its disk or the network is slow. But it still votes.
#[test]
fn a_member_that_does_not_answer_in_time_keeps_running() {
    let mut world = running_cluster(3);
    let pod = world.pods.get_mut(&2).unwrap();
    (pod.silent, pod.running, pod.ready) = (true, false, false);
    world.elect();
    world.silent_members.insert(0);
    world.spec.version = PATCHED.to_owned();
    assert_steps(&mut world, &["record 0 1 2", "apply the StatefulSet"]);
    assert!(world.has_quorum());
    world.pods.get_mut(&2).unwrap().silent = false;
    world.silent_members.clear();
    assert_becomes_ready(&mut world);
}

/// All pods crash, for example because the spec sets a flag that the server does not know, or gives them too little memory.
#[test]
fn a_corrected_spec_reaches_crashing_pods_even_without_a_quorum() {
    for replicas in [1, 3] {
        let mut world = running_cluster(replicas);
        for pod in world.pods.values_mut() {
            pod.crashing = true;
        }
        world.tick();
        assert_steps(&mut world, &[]);
        assert_eq!(world.condition("QuorumLost"), "True PodsDown");
        let annotations = &mut world.spec.pod_template.annotations;
        annotations.insert("corrected".to_owned(), "yes".to_owned());
        assert_becomes_ready(&mut world);
    }
}
