//! A seeded search: nodes and zones fail during rollouts, backups and restores, and the operator crashes between steps.
//!
//! `safety_checks.rs` checks each step. Some faults are never repaired. Then the cluster must become ready by itself if it can,
//! and otherwise its status must say what a person has to do. After the person has done that, the cluster must be ready.
//!
//! `NODE_SEEDS=0..1000` chooses the seeds.

use std::ops::Range;

use mainstay_operator_api::annotation::{self, replace_data_of};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{RngSeed, TestRunner};

use crate::fault::{Fault, PLANTED};
use crate::simulated::driver::cluster_on;
use crate::simulated::nodes::{NodeName, zone_of};
use crate::simulated::placement::Storage;
use crate::simulated::world::World;

const DEFAULT_SEEDS: Range<u64> = 0..40;
/// A history begins with the first three to six nodes. The others can join.
const NODES: [NodeName; 9] = ["a1", "b1", "c1", "a2", "b2", "c2", "a3", "b3", "c3"];
/// Enough for several replacements that wait for each other and for their limit.
const REPAIR_SECONDS: i64 = 3 * 3600;
/// A message with one of these names a step for a person.
const ADVICE: [&str; 7] = [
    "bring the node back",
    "restore a backup",
    "kubectl ",
    "add a node",
    "Add a node",
    "Start the kubelet",
    "recover-quorum",
];

#[derive(Clone, Copy, Debug)]
enum Work {
    Rollout,
    /// A Job mounts the volume with the backups.
    Backup,
    Restore,
    Scale(u32),
}

#[derive(Clone, Copy, Debug)]
enum NodeEvent {
    Off,
    On,
    /// The node comes back at once, with an empty disk.
    Wipe,
    /// The node is switched off, and its Node object is deleted.
    Delete,
    StopKubelet,
    Drain,
    Uncordon,
    CutZone,
    HealZone,
}

/// Work may begin. Some ticks later something happens to a node, and then more seconds pass.
#[derive(Clone, Debug)]
struct Round {
    work: Option<Work>,
    ticks: i64,
    event: NodeEvent,
    node: NodeName,
    seconds: i64,
    /// If bit n is 0, the operator crashes before the step of each reconcile with the number n, modulo 8.
    step_mask: u8,
}

#[derive(Clone, Debug)]
struct Case {
    replicas: u32,
    storage: Storage,
    nodes: usize,
    /// The storage of the backups, and whether an archiver mounts it. `None` is a bucket.
    backups: Option<(Storage, bool)>,
    rounds: Vec<Round>,
}

fn case() -> impl Strategy<Value = Case> {
    use NodeEvent::*;
    use Work::*;
    use prop::sample::select;
    let storage = || select(&[Storage::Local, Storage::Zonal]);
    let work = select(&[Rollout, Rollout, Backup, Restore, Scale(3), Scale(5)]);
    let event = select(&[
        Off,
        Off,
        On,
        On,
        Wipe,
        Delete,
        StopKubelet,
        Drain,
        Uncordon,
        CutZone,
        HealZone,
    ]);
    let node = prop_oneof![3 => select(&NODES[..3]), 1 => select(&NODES)];
    let seconds = select(&[0, 20, 100, 400, 700, 1500]);
    let round = (
        prop::option::weighted(0.7, work),
        0..30_i64,
        event,
        node,
        seconds,
        1..=u8::MAX,
    );
    let round = round.prop_map(|(work, ticks, event, node, seconds, step_mask)| Round {
        work,
        ticks,
        event,
        node,
        seconds,
        step_mask,
    });
    let backups = prop::option::of((storage(), any::<bool>()));
    let rounds = prop::collection::vec(round, 1..6);
    (select(&[3, 5]), storage(), 3..7_usize, backups, rounds).prop_map(
        |(replicas, storage, nodes, backups, rounds)| Case {
            replicas,
            storage,
            nodes,
            backups,
            rounds,
        },
    )
}

impl World {
    fn begin_work(&mut self, work: Work) {
        match work {
            Work::Rollout => {
                let text = self.next_number().to_string();
                self.annotate(annotation::RESTART, &text);
            }
            Work::Backup => {
                if let Some(mut claim) = self.site.backups.clone() {
                    claim.used_on = claim.used_on.or(self.site.reader_of(&claim.disk));
                    self.site.backups = Some(claim);
                }
            }
            Work::Restore => {
                self.restore_from("nightly");
                self.may_replace_data = true;
                let id = self.status.as_ref().and_then(|it| it.cluster_id.as_deref());
                let request = replace_data_of(&self.cluster.uid, self.cluster.generation, id);
                self.annotate(annotation::REPLACE_DATA, &request);
            }
            Work::Scale(replicas) => {
                self.spec.replicas = replicas;
                self.cluster.generation += 1;
            }
        }
    }

    fn apply_node_event(&mut self, event: NodeEvent, node: NodeName) {
        match event {
            _ if !self.site.nodes.contains_key(node) => self.switch_on(node),
            NodeEvent::Off => self.switch_off(node),
            NodeEvent::On => self.switch_on(node),
            NodeEvent::Wipe => {
                self.wipe(node);
                self.switch_on(node);
            }
            NodeEvent::Delete => {
                self.switch_off(node);
                self.delete_node(node);
            }
            NodeEvent::StopKubelet => self.stop_kubelet(node),
            NodeEvent::Drain => self.drain_node(node),
            NodeEvent::Uncordon => self.uncordon(node),
            NodeEvent::CutZone => self.cut_zone(zone_of(node)),
            NodeEvent::HealZone => self.heal_zone(zone_of(node)),
        }
    }

    /// Time passes faster while the operator takes no step.
    fn operate(&mut self, seconds: i64, step_mask: u8) {
        let (end, mut idle) = (self.later(seconds), 0);
        for index in (0..8).cycle() {
            if self.now >= end || !self.violations.is_empty() {
                return;
            }
            let seen = self.clone();
            let plan = self.reconcile_with_cache(&seen, step_mask >> index & 1 == 1);
            self.check_ready(&seen);
            idle = if plan.step.is_some() { 0 } else { idle + 1 };
            self.now = self.later(if idle > 10 { (idle - 10).min(100) } else { 0 });
            self.tick();
            self.end_lost_user_of_backups();
        }
    }

    /// A drain evicts the archiver or the Job of a backup, and the operator ends them on a lost node.
    fn end_lost_user_of_backups(&mut self) {
        if let Some(claim) = &mut self.site.backups {
            claim
                .used_on
                .take_if(|node| !self.site.nodes[*node].is_open());
        }
    }

    fn is_ready(&self) -> bool {
        self.condition("Ready") == "True Reconciled"
    }

    /// Whether only a person can go on: the quorum is lost, a member runs without its kubelet, or nodes or backups are missing.
    fn may_need_person(&self) -> bool {
        let open = self
            .site
            .nodes
            .values()
            .filter(|node| node.is_open())
            .count();
        let members = self.record().map_or(0, |record| record.members.len());
        let mut pods = self.pods.values();
        !self.has_quorum()
            || pods.any(|pod| pod.running && pod.silent)
            || open < members.max(self.spec.replicas as usize)
            || self.message("Degraded").contains("the backup cannot be verified")
            // A request for a restore is void if the spec changes before the restore begins.
            || self.condition("Degraded") == "True RestoreRefused"
    }

    fn check_outcome(&self, is_right: bool, what: &str) -> Result<(), String> {
        if let Some(violation) = self.violations.first() {
            return Err(violation.clone());
        }
        let conditions = ["Ready", "Reconciling", "Degraded"];
        let status =
            conditions.map(|it| format!("\n  {it} {}: {}", self.condition(it), self.message(it)));
        is_right
            .then_some(())
            .ok_or_else(|| format!("{what}{}", status.concat()))
    }
}

/// Returns whether the cluster has become ready without a person.
fn run(case: &Case) -> Result<bool, String> {
    let mut world = cluster_on(case.replicas, case.storage, &NODES[..case.nodes]);
    if let Some((storage, has_archiver)) = case.backups {
        world.keep_backups_on(storage, NODES[case.nodes - 1], has_archiver);
    }
    for round in &case.rounds {
        round.work.inspect(|work| world.begin_work(*work));
        world.operate(round.ticks * 2, round.step_mask);
        world.apply_node_event(round.event, round.node);
        world.operate(round.seconds, round.step_mask);
    }
    world.operate(REPAIR_SECONDS, u8::MAX);
    let message = world.message("Degraded");
    let is_advised = ADVICE.iter().any(|advice| message.contains(advice))
        || world.condition("Degraded") == "True RestoreRefused";
    world.check_outcome(
        world.is_ready() || world.may_need_person(),
        "the operator has given up",
    )?;
    world.check_outcome(world.is_ready() || is_advised, "the status names no step")?;

    let is_ready_alone = world.is_ready();
    for node in NODES {
        world.switch_on(node);
        world.uncordon(node);
        world.heal_zone(zone_of(node));
    }
    if world
        .message("Degraded")
        .contains("the data is not replaced")
    {
        world.cluster.annotations.remove(annotation::REPLACE_DATA);
    }
    // The backups may have been on a wiped disk.
    world.site.backups = None;
    world.operate(REPAIR_SECONDS, u8::MAX);
    let message = world.message("Degraded");
    let has_survivor = world.pods.values().any(|pod| pod.running);
    let advises = |text: &str| !world.is_ready() && message.contains(text);
    if has_survivor && (advises("mainstay -n default recover") || advises("recover-quorum")) {
        let number = world.record().map_or(0, |record| record.recoveries);
        world.annotate(annotation::RECOVER_QUORUM, &number.to_string());
    } else if advises("restore a backup") || advises("Restore a backup") {
        world.begin_work(Work::Restore);
    }
    world.operate(REPAIR_SECONDS, u8::MAX);
    world.check_outcome(world.is_ready(), "the advice has not helped")?;
    world.check_outcome(world.retained_volumes().is_empty(), "a volume has leaked")?;
    Ok(is_ready_alone)
}

fn run_seed(seed: u64) -> Result<bool, String> {
    let mut runner = TestRunner::new(ProptestConfig {
        rng_seed: RngSeed::Fixed(seed),
        ..ProptestConfig::default()
    });
    let case = case().new_tree(&mut runner).unwrap().current();
    run(&case).map_err(|why| format!("seed {seed}: {why}\n  {case:?}"))
}

#[test]
fn each_history_ends_ready_or_names_a_step_for_a_person() {
    let seeds = std::env::var("NODE_SEEDS").map_or(DEFAULT_SEEDS, |text| {
        let (first, end) = text
            .split_once("..")
            .expect("NODE_SEEDS is a range such as 0..1000");
        first.parse().unwrap()..end.parse().unwrap()
    });
    let outcomes = Vec::from_iter(seeds.map(run_seed));
    let count = |is_ready| outcomes.iter().filter(|it| **it == Ok(is_ready)).count();
    println!(
        "{} seeds end Ready, {} name a step for a person",
        count(true),
        count(false)
    );
    let failures = Vec::from_iter(outcomes.into_iter().filter_map(Result::err));
    assert!(
        failures.is_empty(),
        "{} seeds fail:\n{}",
        failures.len(),
        failures.join("\n")
    );
}

#[test]
fn an_old_volume_that_is_not_kept_is_detected() {
    PLANTED.set(Some(Fault::DropOldVolume));
    let mut failures = DEFAULT_SEEDS.filter_map(|seed| run_seed(seed).err());
    let is_detected = failures.any(|why| why.contains("its old volume is not kept"));
    PLANTED.set(None);
    assert!(is_detected);
}
