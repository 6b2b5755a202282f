//! Tests that the status is true. Tools such as Argo CD and Flux go on, wait or fail a sync by it.

use mainstay_operator_api::cluster::AuthSpec;
use mainstay_operator_api::maintenance::MaintenanceWindow;
use mainstay_operator_api::secret::PasswordRef;
use mainstay_operator_api::{MainstayCluster, MainstayClusterSpec, annotation};
use proptest::prelude::*;

use super::patch_version;
use crate::observed::AuthView;
use crate::simulated::argocd;
use crate::simulated::driver::running_cluster;
use crate::simulated::properties::config;
use crate::simulated::world::{RESTORES, World};

/// Opens one day after the simulation begins.
const LATER: &str = "0 0 2 1 *";

impl World {
    /// A cluster is Ready only if its whole spec is applied. `seen` is the state from which the status was made.
    pub fn check_ready(&mut self, seen: &World) {
        let generation = self.status.as_ref().and_then(|it| it.observed_generation);
        let is_current = generation == Some(seen.cluster.generation);
        if is_current
            && self.condition("Ready").starts_with("True")
            && let Some(part) = seen.unapplied_part()
        {
            self.violations
                .push(format!("the cluster is Ready without its {part}"));
        }
    }

    fn unapplied_part(&self) -> Option<&'static str> {
        let spec = &self.spec;
        if spec.paused {
            return None;
        }
        if spec.hibernated {
            return (!self.pods.is_empty()).then_some("hibernation");
        }
        let voters = self.raft.iter().flat_map(|raft| &raft.list);
        let voters = voters.filter(|member| !member.learner).count();
        let window = spec.maintenance_window.as_ref().map(|it| &it.schedule);
        // The rest of the template does not come from the spec.
        let template = self.current_template();
        let version = template.split('/').next();
        let mut pods = self.pods.values().filter(|pod| pod.stopping.is_none());
        let has_old_pod = pods.any(|pod| pod.revision.split('/').next() != version);
        let mut volumes = self.volumes.range(..spec.replicas);
        let is_small = volumes.any(|(_, volume)| volume.capacity < spec.storage.bytes());
        let has_auth = self.auth == AuthView::Enabled && self.root_password == self.secret_password;
        let parts = [
            (u32::try_from(voters) != Ok(spec.replicas), "members"),
            (has_old_pod && window.is_none(), "pods"),
            (window.is_some_and(|it| it != LATER), "window"),
            (is_small, "volumes"),
            (spec.auth.is_some() && !has_auth, "authentication"),
        ];
        parts.into_iter().find(|part| part.0).map(|part| part.1)
    }
}

/// A commit that nothing keeps from succeeding.
#[derive(Clone, Debug)]
enum Change {
    Replicas(u32),
    Version(u8),
    LargerVolumes,
    Hibernated(bool),
    Window(bool),
    Password,
    RotateCa,
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        (1..6_u32).prop_map(Change::Replicas),
        (0..3_u8).prop_map(Change::Version),
        Just(Change::LargerVolumes),
        any::<bool>().prop_map(Change::Hibernated),
        any::<bool>().prop_map(Change::Window),
        Just(Change::Password),
        Just(Change::RotateCa),
    ]
}

fn window(schedule: &str) -> MaintenanceWindow {
    MaintenanceWindow {
        schedule: schedule.to_owned(),
        duration_minutes: 60,
    }
}

fn commit(world: &mut World, change: &Change) {
    let (number, spec) = (world.next_number(), &mut world.spec);
    match *change {
        Change::Replicas(replicas) => spec.replicas = replicas,
        Change::Version(patch) => spec.version = patch_version(patch),
        Change::LargerVolumes => spec.storage.size = (spec.storage.bytes() + (1 << 30)).to_string(),
        Change::Hibernated(hibernated) => spec.hibernated = hibernated,
        Change::Window(has_window) => spec.maintenance_window = has_window.then(|| window(LATER)),
        Change::Password => {
            spec.auth = Some(AuthSpec::new(PasswordRef::new("root")));
            world.secret_password += 1;
        }
        Change::RotateCa => world.annotate(annotation::ROTATE_CA, &number.to_string()),
    }
    world.cluster.generation += 1;
}

/// Reconciles, and checks each status. Kubernetes is slower than the operator, so it acts only after every second step.
fn follow(world: &mut World, reconciles: u32) -> Result<(), TestCaseError> {
    for number in 0..reconciles {
        let seen = world.clone();
        let plan = world.reconcile();
        world.check_ready(&seen);
        prop_assert!(world.violations.is_empty(), "{:?}", world.violations);
        for kind in ["Degraded", "Stalled"] {
            let (state, why) = (world.condition(kind), world.message(kind));
            prop_assert!(!state.starts_with("True"), "{kind} is {state}: {why}");
        }
        if plan.step.is_none() || number % 2 == 1 {
            world.tick();
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(config(100))]

    /// The next commit can come at any time.
    #[test]
    fn a_change_that_goes_well_is_never_degraded(
        (replicas, restores) in (1..6_u32, any::<bool>()),
        commits in prop::collection::vec((0..120_u32, change()), 0..6),
    ) {
        let mut world = World::new(MainstayClusterSpec { replicas, ..MainstayClusterSpec::default() });
        if restores {
            world.restore_from("nightly");
        }
        for (reconciles, change) in &commits {
            follow(&mut world, *reconciles)?;
            commit(&mut world, change);
        }
        follow(&mut world, 400)?;
        prop_assert!(world.condition("Ready").starts_with("True"), "{}", world.message("Ready"));
    }
}

fn health(world: &World) -> String {
    argocd::health::<MainstayCluster>(world.cluster.generation, &world.status)
}

#[test]
fn a_window_that_never_opens_is_reported_and_a_valid_one_is_not() {
    for (schedule, expected) in [
        ("0 24 * * 6", "False WindowInvalid"),
        ("0 0 30 2 *", "False WindowInvalid"),
        (LATER, "True Reconciled"),
    ] {
        let mut world = running_cluster(3);
        world.spec.maintenance_window = Some(window(schedule));
        commit(&mut world, &Change::Version(1));
        world.settle();
        assert_eq!(world.condition("Ready"), expected, "{schedule}");
    }
}

#[test]
fn a_rollout_whose_pod_cannot_run_is_degraded_within_a_minute() {
    let causes: [fn(&mut World); 3] = [
        |world| world.unschedulable.extend(0..3),
        |world| _ = world.missing_images.insert(patch_version(1)),
        |world| _ = world.crashing_versions.insert(patch_version(1)),
    ];
    for (replicas, cause) in [1, 3]
        .into_iter()
        .flat_map(|it| causes.map(|cause| (it, cause)))
    {
        let mut world = running_cluster(replicas);
        cause(&mut world);
        commit(&mut world, &Change::Version(1));
        world.run_for(60);
        assert_eq!(health(&world), "Degraded", "{}", world.message("Ready"));
    }
}

#[test]
fn a_requested_hibernation_does_not_keep_a_correction_from_the_pods() {
    for replicas in [1, 2] {
        let mut world = running_cluster(replicas);
        world.crashing_versions.insert(patch_version(1));
        commit(&mut world, &Change::Version(1));
        world.run_for(60);
        commit(&mut world, &Change::Hibernated(true));
        world.run_for(60);
        assert_eq!(world.condition("Stalled"), "True StateUnknown");
        commit(&mut world, &Change::Version(2));
        world.settle();
        assert_eq!(world.condition("Ready"), "True Hibernated");
    }
}

/// Only a pod with the backup in its template refuses other clients than root.
#[test]
fn a_restored_cluster_stays_closed_until_it_has_todays_access_rules() {
    let mut world = World::new(MainstayClusterSpec::default());
    world.restore_from("nightly");
    commit(&mut world, &Change::Password);
    for _ in 0..200 {
        world.cluster.annotations.remove(annotation::ACCESS_APPLIED);
        world.reconcile();
        world.tick();
        let mut pods = world.pods.values();
        assert!(pods.all(|pod| pod.revision.ends_with(RESTORES)));
    }
    assert_eq!(world.auth, AuthView::Enabled);
    assert_eq!(world.condition("Stalled"), "True RestoreFailed");
    world.settle();
    assert_eq!(world.condition("Ready"), "True Reconciled");
}
