//! The health that Flux and Argo CD derive from the status.

use mainstay_operator_api::status::Phase;
use mainstay_operator_api::{MainstayCluster, MainstayClusterSpec, annotation};

use super::assert_ready;
use crate::simulated::PATCHED;
use crate::simulated::argocd;
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Health {
    InProgress,
    Failed,
    Current,
}

/// The health script for Argo CD must agree with [`kstatus`].
fn assert_argocd_agrees(world: &World) {
    let health = kstatus(world);
    let expected = match health {
        Health::InProgress => &["Progressing", "Degraded"][..],
        Health::Failed => &["Degraded"],
        Health::Current => &["Healthy"],
    };
    let found = argocd::health::<MainstayCluster>(world.cluster.generation, &world.status);
    assert!(
        expected.contains(&found.as_str()),
        "Argo CD reports {found}, but kstatus reports {health:?}"
    );
}

/// Flux uses `sigs.k8s.io/cli-utils/pkg/kstatus`. These are its rules for custom resources, in the same order.
fn kstatus(world: &World) -> Health {
    // Until the operator writes a status, the API server shows the default status, with the observed generation -1.
    let Some(status) = &world.status else {
        return Health::InProgress;
    };
    if status.observed_generation != Some(world.cluster.generation) {
        return Health::InProgress;
    }
    let is_true = |kind: &str| world.condition(kind).starts_with("True ");
    match () {
        () if is_true("Reconciling") => Health::InProgress,
        () if is_true("Stalled") => Health::Failed,
        () if is_true("Ready") => Health::Current,
        () => Health::InProgress,
    }
}

/// The sequence of health values during 200 ticks, without repetitions. In these tests, the operator
/// finishes its work within this time.
fn history(world: &mut World) -> Vec<Health> {
    let mut history = vec![kstatus(world)];
    for _ in 0..200 {
        world.reconcile();
        world.tick();
        let health = kstatus(world);
        if history.last() != Some(&health) {
            assert_argocd_agrees(world);
            history.push(health);
        }
    }
    history
}

fn change(world: &mut World, change: impl FnOnce(&mut MainstayClusterSpec)) {
    change(&mut world.spec);
    world.cluster.generation += 1;
}

#[test]
fn a_new_cluster_is_in_progress_until_it_is_ready() {
    let mut world = World::new(MainstayClusterSpec::default());
    assert_eq!(history(&mut world), [Health::InProgress, Health::Current]);
}

#[test]
fn a_change_is_in_progress_until_the_cluster_matches_its_spec() {
    let changes: [fn(&mut MainstayClusterSpec); 6] = [
        |spec| spec.replicas = 5,
        |spec| spec.hibernated = true,
        |spec| spec.hibernated = false,
        |spec| spec.storage.size = "16Gi".to_owned(),
        |spec| spec.version = PATCHED.to_owned(),
        |spec| spec.replicas = 3,
    ];
    let mut world = running_cluster(3);
    for (index, change_spec) in changes.into_iter().enumerate() {
        change(&mut world, change_spec);
        let history = history(&mut world);
        assert_eq!(
            history,
            [Health::InProgress, Health::Current],
            "change {index}"
        );
    }
}

#[test]
fn hibernated_and_paused_clusters_match_their_spec() {
    let mut world = running_cluster(3);
    change(&mut world, |spec| spec.hibernated = true);
    history(&mut world);
    assert_eq!(world.condition("Ready"), "True Hibernated");
    assert_eq!(world.condition("Available"), "False Hibernated");
    for mut world in [
        running_cluster(3),
        World::new(MainstayClusterSpec::default()),
    ] {
        change(&mut world, |spec| spec.paused = true);
        assert_eq!(history(&mut world), [Health::InProgress, Health::Current]);
        assert_eq!(world.condition("Ready"), "True Paused");
    }
}

/// Tests two steps that the status does not show: the operator makes the survivor of a recovery load its intent, and the
/// operator records that volumes have grown.
#[test]
fn a_formed_cluster_is_never_reported_as_not_formed() {
    let mut hibernated = running_cluster(3);
    hibernated.spec.hibernated = true;
    hibernated.settle();
    hibernated.spec.storage.size = "16Gi".to_owned();
    let mut recovering = running_cluster(3);
    recovering.lose_volume(0);
    recovering.lose_volume(2);
    recovering.settle();
    recovering.annotate(annotation::RECOVER_QUORUM, "0");
    for mut world in [hibernated, recovering] {
        for _ in 0..200 {
            let plan = world.reconcile();
            let available = world.condition("Available");
            assert_ne!(available, "False Bootstrapping", "{:?}", plan.step);
            assert_ne!(plan.status.phase, Some(Phase::Pending));
            world.tick();
        }
        world.spec.hibernated = false;
        world.settle();
        assert_ready(&world);
    }
}

/// A deletion that waits for a pod must not raise the alert for a lost quorum.
#[test]
fn a_deletion_does_not_count_as_a_lost_quorum() {
    let mut world = running_cluster(3);
    world.cluster.deleting = true;
    for _ in 0..20 {
        world.reconcile();
        assert_eq!(
            world.condition("QuorumLost").split(' ').next(),
            Some("False")
        );
        world.tick();
    }
    assert!(world.is_deleted);
}

#[test]
fn a_paused_cluster_without_a_quorum_is_not_ready() {
    let mut world = running_cluster(3);
    change(&mut world, |spec| spec.paused = true);
    world.unschedulable.extend([1, 2]);
    world.pods.remove(&1);
    world.pods.remove(&2);
    assert_eq!(history(&mut world), [Health::InProgress]);
    assert_eq!(world.condition("Ready"), "False PodsDown");
}

#[test]
fn a_cluster_that_needs_a_person_has_failed() {
    let mut world = World::new(MainstayClusterSpec::default());
    world.volumes.insert(0, Default::default());
    assert_eq!(history(&mut world), [Health::InProgress, Health::Failed]);
    assert_eq!(world.condition("Stalled"), "True VolumesFound");
}

#[test]
fn members_on_one_node_cause_one_warning_and_stay_ready() {
    let world = running_cluster(3);
    let mut observed = world.observe(&world);
    let mut reconcile = |nodes: [Option<&str>; 3]| {
        for (pod, node) in observed.pods.values_mut().zip(nodes) {
            pod.node = node.map(str::to_owned);
        }
        let plan = crate::plan(&observed);
        let status = |kind: &str| {
            let mut conditions = plan.status.conditions.iter();
            let found = conditions.find(|condition| condition.type_ == kind);
            found.map_or_else(String::new, |condition| condition.status.clone())
        };
        assert_eq!(status("Ready"), "True");
        let warnings = plan.events.iter().filter(|event| event.warning).count();
        let result = (status("Colocated"), warnings);
        observed.status = Some(plan.status);
        result
    };
    let (a, b, c) = (Some("a"), Some("b"), Some("c"));
    assert_eq!(reconcile([a, a, a]), ("True".into(), 1));
    // A pod without a node changes nothing.
    assert_eq!(reconcile([a, b, None]), ("True".into(), 0));
    assert_eq!(reconcile([a, b, c]), ("False".into(), 0));
}
