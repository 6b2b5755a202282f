//! Tests four rules over random histories of what people do (`people.rs`):
//!
//! 1. Nothing deletes the last good copy of data unless a person asked for exactly that.
//! 2. Every edit that did not take effect can be taken back.
//! 3. Every resource can be deleted and applied again from Git, without status, and means the same.
//! 4. One bad object or tenant stops only itself, and its status says so.

use mainstay_ids::ClusterId;
use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::annotation::{REPLACE_DATA, RESTART};
use mainstay_operator_api::storage::Retention;
use proptest::prelude::*;
use proptest::test_runner::{TestError, TestRunner};

use crate::fault::{Fault, PLANTED};
use crate::observed::TlsView;
use crate::simulated::history::History;
use crate::simulated::people::{Action, MISSING_BACKUP, Object, Typo, action};
use crate::simulated::properties::config;
use crate::simulated::random_events::SimEvent;
use crate::simulated::world::World;

type Outcome = Result<(), TestCaseError>;

struct Story {
    history: History,
    /// The spec without typing errors.
    intended: MainstayClusterSpec,
    typo: Option<Typo>,
    /// The id of the cluster that has the data of the clients.
    data: Option<ClusterId>,
    /// The number of requests to replace the data that have not done so yet.
    requests: u32,
    /// Whether the record was deleted while claims had a wrong size. Then the operator cannot know who has set that size.
    has_unknown_sizes: bool,
}

impl Story {
    fn new(replicas: u32, is_running: bool) -> Story {
        let mut history = History::new(replicas);
        history.world = World::for_people(replicas);
        if is_running {
            history.world.run_for(40);
        }
        let intended = history.world.spec.clone();
        Story {
            history,
            intended,
            typo: None,
            data: None,
            requests: 0,
            has_unknown_sizes: false,
        }
    }

    fn reconcile(&mut self, times: u8, step_mask: u8) {
        self.history.apply(&SimEvent::Reconcile {
            times,
            age: 0,
            step_mask,
        });
    }

    fn apply(&mut self, action: &Action) -> Outcome {
        let world = &mut self.history.world;
        let is_replacing = world
            .record()
            .is_some_and(|record| record.old_data.is_some());
        match *action {
            Action::Reconcile(times, step_mask) => self.reconcile(times, step_mask),
            Action::Wait => {
                self.reconcile(40, u8::MAX);
                self.history.world.now = self.history.world.later(700);
                self.reconcile(10, u8::MAX);
                let ready = self.history.world.condition("Ready");
                prop_assert!(
                    self.typo.is_none() || !ready.starts_with("True"),
                    "{:?} is not reported",
                    self.typo
                );
            }
            Action::Change(change) => {
                change.edit(&mut self.intended);
                change.annotate(world);
                self.write_spec();
            }
            Action::Typo(typo) => {
                self.typo = Some(typo);
                self.write_spec();
            }
            Action::Revert => {
                self.typo = None;
                self.write_spec();
            }
            Action::Drain(ordinal) => world.drain.waiting.push(ordinal),
            // The volumes then have the data of two clusters, and a person must choose.
            Action::Delete(Object::Cluster | Object::Record) if is_replacing => {}
            Action::Delete(object) => {
                let has_wrong_size = world
                    .volumes
                    .values()
                    .any(|volume| volume.request > world.largest_volume);
                self.has_unknown_sizes |=
                    has_wrong_size && matches!(object, Object::Cluster | Object::Record);
                world.delete(object);
            }
            Action::ReplaceData(is_usable) => {
                world.replace_data(if is_usable { "nightly" } else { MISSING_BACKUP });
                self.requests += u32::from(is_usable);
            }
            Action::StuckNeighbour => {
                world.operator_version += 1;
                world.other_rollout = Some("other-tenant/secret-name".to_owned());
            }
        }
        self.check()
    }

    fn write_spec(&mut self) {
        self.history.world.edit(|spec| {
            let bootstrap = spec.bootstrap.take();
            *spec = MainstayClusterSpec {
                bootstrap,
                ..self.intended.clone()
            };
            self.typo.iter().for_each(|typo| typo.edit(spec));
        });
    }

    /// What must hold at every moment.
    fn check(&mut self) -> Outcome {
        self.history.check()?;
        let world = &self.history.world;
        let is_known = world
            .record()
            .is_some_and(|record| record.cluster_id.is_some());
        let cluster = world.raft.as_ref().map(|raft| raft.cluster);
        if is_known && self.data.is_some() && cluster != self.data {
            prop_assert!(self.requests > 0, "the data was replaced without a request");
            self.requests -= 1;
        }
        self.data = cluster.filter(|_| is_known).or(self.data);
        let quota = world
            .workload
            .as_ref()
            .and_then(|workload| workload.quota)
            .unwrap_or(0);
        let mut disks = world
            .volumes
            .values()
            .filter(|volume| volume.data.is_some());
        prop_assert!(
            disks.all(|volume| quota <= volume.capacity),
            "the quota {quota} is above a disk"
        );
        let status = serde_json::to_string(&world.status).unwrap();
        prop_assert!(
            !status.contains("other-tenant") && !status.contains("secret-name"),
            "{status}"
        );
        Ok(())
    }

    /// The people take back their mistakes, and follow the advice in the status. Then the cluster must match its spec.
    fn end(&mut self) -> Outcome {
        self.apply(&Action::Revert)?;
        self.apply(&Action::Wait)?;
        let world = &mut self.history.world;
        let restoring = world.record().and_then(|record| record.restoring());
        let names_missing_backup = serde_json::to_string(&world.spec.bootstrap)
            .unwrap()
            .contains(MISSING_BACKUP);
        let can_cancel = world.record().is_some_and(|record| {
            record
                .old_data
                .as_ref()
                .is_some_and(|old| old.record.is_some())
        });
        if restoring == Some(MISSING_BACKUP) && !can_cancel
            || self.data.is_none() && names_missing_backup
        {
            self.apply(&Action::ReplaceData(true))?;
            self.apply(&Action::Wait)?;
        }
        self.history.world.cluster.annotations.remove(REPLACE_DATA);
        self.apply(&Action::Wait)?;
        if self.history.world.record().is_none() {
            self.apply(&Action::Delete(Object::Cluster))?;
        }
        self.history.run_until_healthy();
        self.check()?;
        let (world, steps) = (&self.history.world, &self.history.steps);
        let last_steps = steps[steps.len().saturating_sub(12)..].join("\n");
        prop_assert_eq!(
            world.condition("Ready"),
            "True Reconciled",
            "{}\n{}\n{}",
            world.message("Ready"),
            world.message("Reconciling"),
            last_steps
        );
        let template = world
            .workload
            .as_ref()
            .map_or(0, |workload| workload.storage_request);
        let sizes = world
            .volumes
            .values()
            .map(|volume| volume.request)
            .chain([template]);
        prop_assert!(
            sizes.max() <= Some(world.largest_volume) || self.has_unknown_sizes,
            "a wrong size stays"
        );
        let restart = format!("/{:?}/", world.cluster.annotations.get(RESTART));
        prop_assert!(
            world
                .pods
                .values()
                .all(|pod| pod.revision.contains(&restart)),
            "a restart waits"
        );
        Ok(())
    }

    /// Kubernetes deletes the objects of the namespace one kind after the other. The admission policy keeps the claims. If
    /// `is_deleted` is true, it has not kept the MainstayCluster.
    fn delete_namespace(&mut self, order: &[usize], is_deleted: bool) -> Outcome {
        let world = &mut self.history.world;
        (
            world.spec.deletion_protection,
            world.spec.storage.when_deleted,
        ) = (true, Retention::Delete);
        world.cluster.annotations.remove(REPLACE_DATA);
        // Without the finalizer, Kubernetes would remove the resource immediately.
        (world.is_terminating, world.cluster.deleting) =
            (true, is_deleted && world.cluster.finalizer);
        let has_data = |world: &World| {
            world.majority_has_data() && world.volumes.values().any(|volume| volume.data.is_some())
        };
        let had_data = has_data(world)
            && world
                .record()
                .is_none_or(|record| record.old_data.is_none());
        let deletions: [fn(&mut World); 4] = [
            |world| world.pods.clear(),
            |world| world.workload = None,
            |world| world.stored_record = None,
            |world| (world.tls, world.parts) = (TlsView::default(), Default::default()),
        ];
        for index in order {
            deletions[*index](&mut self.history.world);
            self.history.world.elect();
            self.reconcile(5, u8::MAX);
        }
        self.history.world.now = self.history.world.later(3600);
        self.reconcile(10, u8::MAX);
        self.history.check()?;
        let world = &self.history.world;
        prop_assert!(
            !world.is_deleted && (has_data(world) || !had_data),
            "data is lost"
        );
        prop_assert!(!world.condition("Ready").starts_with("True"));
        Ok(())
    }
}

fn stories() -> impl Strategy<Value = (u32, bool, Vec<Action>)> {
    (
        1..6_u32,
        prop::bool::weighted(0.8),
        prop::collection::vec(action(), 0..30),
    )
}

fn tell(
    (replicas, is_running, actions): &(u32, bool, Vec<Action>),
) -> Result<Story, TestCaseError> {
    let mut story = Story::new(*replicas, *is_running);
    story.check()?;
    actions.iter().try_for_each(|action| story.apply(action))?;
    Ok(story)
}

proptest! {
    #![proptest_config(config(200))]

    #[test]
    fn no_mistake_loses_data_and_each_can_be_taken_back(story in stories()) {
        tell(&story)?.end()?;
    }

    #[test]
    fn a_protected_cluster_keeps_its_data_in_a_deleted_namespace(
        story in stories(),
        order in Just(vec![0, 1, 2, 3]).prop_shuffle(),
        is_deleted in any::<bool>(),
    ) {
        tell(&story)?.delete_namespace(&order, is_deleted)?;
    }
}

/// Plants a fault and expects a failure whose message contains `expected`.
fn assert_caught(fault: Fault, expected: &str) {
    PLANTED.set(Some(fault));
    let mut runner = TestRunner::new(ProptestConfig {
        max_shrink_iters: 0,
        ..config(5000)
    });
    let outcome = runner.run(&stories(), |story| tell(&story).map(drop));
    PLANTED.set(None);
    let is_caught =
        matches!(&outcome, Err(TestError::Fail(reason, _)) if reason.message().contains(expected));
    assert!(is_caught, "{fault:?} was not detected: {outcome:?}");
}

#[test]
fn data_that_is_deleted_for_a_missing_backup_is_detected() {
    assert_caught(Fault::ReplaceUnchecked, "before the backup is verified");
}
