//! The events of random histories: changes by users, faults, and reconciles.

use mainstay_operator_api::tls::TlsSource;
use proptest::prelude::*;

use crate::simulated::disturbances::{Disturbance, disturbance};

/// Something that happens in a random history. A `u32` is the ordinal of a member, except in `Replicas`.
#[derive(Clone, Debug)]
pub enum SimEvent {
    /// The operator reconciles once or several times.
    Reconcile {
        times: u8,
        /// The age of the operator's caches, in ticks.
        age: u8,
        /// If bit n is 1, reconcile n carries out its step. If the bit is 0, the operator crashes before the step.
        step_mask: u8,
    },
    Replicas(u32),
    KillPod(u32),
    LoseVolume(u32),
    EmptyVolume(u32),
    /// Somebody deletes a claim while its pod runs.
    DeleteClaim(u32),
    /// No node has the resources for the pod of a member.
    MakeUnschedulable(u32),
    MakeSchedulable,
    Crash(u32),
    LoseNode(u32),
    /// A node is lost, together with the disk that has the volume.
    LoseDisk(u32),
    /// If true, the operator can reach no member. If false, it can reach the members again.
    Blind(bool),
    /// A member does not answer the operator in time.
    Silence(u32),
    Version(u8),
    /// Breaks a version: its pods crash if the flag is true, otherwise its image cannot be pulled.
    BreakVersion(u8, bool),
    /// The spec requests volumes of this size, in GiB.
    Size(u8),
    Hibernated(bool),
    Paused(bool),
    RotateCa(u8),
    /// A CA expires soon: the CA for the connections between members if the flag is true, otherwise the CA for clients.
    ExpireCa(bool),
    /// `tls.source` changes. The second value selects the CA for the sources `CertManager` and `Secrets`.
    ChangeTlsSource(TlsSource, u8),
    Corrupt(u32),
    /// The store reaches its quota.
    ReachQuota,
    /// If true, learners cannot catch up with the leader. If false, they can again.
    Slow(bool),
    /// An annotation requests the replacement of a member.
    Replace(u32),
    MoveLeader(u32),
    /// An annotation requests a recovery.
    Recover,
    /// A disk is full. The flag says whether volumes may be enlarged automatically.
    FillDisk(u32, bool),
    /// The ConfigMap of the record is deleted.
    LoseRecord,
    /// The cluster is deleted and created again with its old volumes.
    CreateAgain,
    Disturb(Disturbance),
    /// Time passes without a reconcile. The number of ticks is a quarter of the value.
    Wait(u16),
}

const SOURCES: [TlsSource; 3] = [
    TlsSource::Operator,
    TlsSource::CertManager,
    TlsSource::Secrets,
];

pub fn event() -> impl Strategy<Value = SimEvent> {
    use SimEvent::*;
    let ordinal = 0..6_u32;
    prop_oneof![
        20 => (1..8_u8, 0..4_u8, any::<u8>()).prop_map(|(times, age, step_mask)| Reconcile { times, age, step_mask }),
        3 => (1..6_u32).prop_map(Replicas),
        3 => ordinal.clone().prop_map(KillPod),
        2 => ordinal.clone().prop_map(LoseVolume),
        1 => ordinal.clone().prop_map(EmptyVolume),
        1 => ordinal.clone().prop_map(DeleteClaim),
        1 => ordinal.clone().prop_map(MakeUnschedulable),
        1 => Just(MakeSchedulable),
        1 => ordinal.clone().prop_map(Crash),
        1 => ordinal.clone().prop_map(LoseNode),
        1 => ordinal.clone().prop_map(LoseDisk),
        1 => any::<bool>().prop_map(Blind),
        1 => ordinal.clone().prop_map(Silence),
        2 => (0..3_u8).prop_map(Version),
        1 => (0..3_u8, any::<bool>()).prop_map(|(patch, crashes)| BreakVersion(patch, crashes)),
        1 => (8..12_u8).prop_map(Size),
        1 => any::<bool>().prop_map(Hibernated),
        1 => any::<bool>().prop_map(Paused),
        1 => any::<u8>().prop_map(RotateCa),
        1 => any::<bool>().prop_map(ExpireCa),
        1 => (0..3_usize, 0..2_u8).prop_map(|(source, ca)| ChangeTlsSource(SOURCES[source], ca)),
        1 => ordinal.clone().prop_map(Corrupt),
        1 => Just(ReachQuota),
        1 => any::<bool>().prop_map(Slow),
        1 => ordinal.clone().prop_map(Replace),
        1 => ordinal.clone().prop_map(MoveLeader),
        1 => Just(Recover),
        1 => (ordinal.clone(), any::<bool>()).prop_map(|(ordinal, grows)| FillDisk(ordinal, grows)),
        1 => Just(LoseRecord),
        1 => Just(CreateAgain),
        5 => disturbance().prop_map(Disturb),
        2 => (1..900_u16).prop_map(Wait),
    ]
}
