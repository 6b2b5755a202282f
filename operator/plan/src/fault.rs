//! Planted faults: each one breaks a rule of the planner. Tests plant a fault and expect the simulation to detect it. The
//! faults exist in test builds only.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(test), allow(dead_code))]
pub(crate) enum Fault {
    /// Voters are removed without checking whether the others are a quorum.
    RemoveUnguarded,
    /// A membership change does not wait for the previous one.
    ChangeTwice,
    /// Pods are replaced without checking whether the other members are healthy.
    StopUnguarded,
    /// Voters keep the intent `bootstrap`, so a voter that loses its data forms a second cluster.
    FormAgain,
    /// The volume of a failed member is deleted before the member is removed.
    DeleteEarly,
    /// A learner is never promoted.
    NeverPromote,
    /// The planner continues although it cannot confirm that the cluster has a quorum.
    ActBlindly,
    /// The intent of a running member gets a cluster id, which makes the member restart.
    SetClusterIdWhileRunning,
    /// A certificate is used before all members trust its CA.
    CopyUntrusted,
    /// A rollout deletes pods, so the PodDisruptionBudget does not count them.
    IgnoreBudget,
    /// Old data is deleted before the backup that replaces it is verified.
    ReplaceUnchecked,
    /// The volume of a stranded member is deleted with its claim.
    DropOldVolume,
}

#[cfg(not(test))]
pub(crate) const fn planted(_: Fault) -> bool {
    false
}

#[cfg(test)]
thread_local! {
    pub(crate) static PLANTED: std::cell::Cell<Option<Fault>> = const { std::cell::Cell::new(None) };
}

#[cfg(test)]
pub(crate) fn planted(fault: Fault) -> bool {
    PLANTED.get() == Some(fault)
}
