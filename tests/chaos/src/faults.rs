//! Injects faults on a random schedule.

use std::time::Duration;

use mainstay_harness::member::Member;
use rand::{
    RngExt,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};
use tokio::time::{Instant, sleep};

use crate::{cluster::Cluster, disk::PowerCutImage, lease_load::MAX_TTL, recorder::Recorder};

/// One kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// SIGKILL to the leader, which is restarted after a while.
    KillLeader,
    KillFollower,
    /// SIGKILL to all members at the same time.
    KillAll,
    /// SIGSTOP to the leader, for longer than an election.
    PauseLeader,
    /// SIGSTOP to the leader until leases have expired.
    PauseLeaderBeyondLeases,
    PauseFollower,
    /// One member loses all data that it has not synced.
    PowerCutOne,
    PowerCutAll,
}

/// All kinds of faults with their relative frequency.
const WEIGHTS: [(Fault, u32); 8] = [
    (Fault::KillLeader, 8),
    (Fault::PauseLeader, 5),
    (Fault::KillAll, 2),
    (Fault::PowerCutAll, 2),
    (Fault::PowerCutOne, 3),
    (Fault::KillFollower, 2),
    (Fault::PauseLeaderBeyondLeases, 1),
    (Fault::PauseFollower, 1),
];

impl Fault {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Fault::KillLeader => "kill -9 of the leader",
            Fault::KillFollower => "kill -9 of a follower",
            Fault::KillAll => "kill -9 of all members",
            Fault::PauseLeader => "pause of the leader",
            Fault::PauseLeaderBeyondLeases => "pause of the leader until leases expire",
            Fault::PauseFollower => "pause of a follower",
            Fault::PowerCutOne => "power cut of one member",
            Fault::PowerCutAll => "power cut of all members",
        }
    }

    fn needs_mounts(self) -> bool {
        matches!(self, Fault::PowerCutOne | Fault::PowerCutAll)
    }
}

/// Chooses the faults of a run: first each kind once in random order, then randomly by weight.
#[derive(Debug)]
pub struct Schedule {
    /// The kinds that have not been chosen yet.
    pending: Vec<Fault>,
    weights: Vec<(Fault, u32)>,
}

impl Schedule {
    #[must_use]
    pub fn new(can_mount: bool, random: &mut StdRng) -> Schedule {
        let mut weights = WEIGHTS.to_vec();
        weights.retain(|(fault, _)| can_mount || !fault.needs_mounts());
        let mut pending: Vec<Fault> = weights.iter().map(|(fault, _)| *fault).collect();
        pending.shuffle(random);
        Schedule { pending, weights }
    }

    pub fn next(&mut self, random: &mut StdRng) -> Fault {
        if let Some(fault) = self.pending.pop() {
            return fault;
        }
        let chosen = self.weights.choose_weighted(random, |(_, weight)| *weight);
        // An error is impossible, because all weights are positive.
        chosen.map_or(Fault::KillLeader, |(fault, _)| *fault)
    }
}

/// Injects faults until `deadline`. After each fault, waits until the cluster is healthy again. If
/// `all_kinds` is true, continues after the deadline until each kind of fault has occurred. A slow
/// machine may need this extra time.
///
/// # Errors
/// If the cluster does not recover, or a fault cannot be injected on this machine.
pub async fn run(
    cluster: &mut Cluster,
    recorder: &Recorder,
    can_mount: bool,
    deadline: Instant,
    all_kinds: bool,
    random: &mut StdRng,
) -> anyhow::Result<Vec<Fault>> {
    let mut schedule = Schedule::new(can_mount, random);
    let mut injected = Vec::new();
    loop {
        let pause = Duration::from_millis(random.random_range(1500..4000));
        let kinds_missing = all_kinds && !schedule.pending.is_empty();
        if !kinds_missing && Instant::now() + pause > deadline {
            tokio::time::sleep_until(deadline).await;
            return Ok(injected);
        }
        sleep(pause).await;
        let fault = schedule.next(random);
        let start = recorder.now();
        println!("{:7.2} s  {}", start as f64 / 1e9, fault.name());
        inject(fault, cluster, random).await?;
        let recovered = cluster.recover().await;
        recorder.add_fault(fault.name(), start);
        recovered?;
        injected.push(fault);
    }
}

/// Injects one fault. The caller must heal the cluster.
///
/// # Errors
/// If the fault cannot be injected on this machine.
pub async fn inject(
    fault: Fault,
    cluster: &mut Cluster,
    random: &mut StdRng,
) -> anyhow::Result<()> {
    let count = cluster.members.len();
    let random_member = random.random_range(0..count);
    let leader = cluster.leader().await.unwrap_or(random_member);
    let follower = (leader + random.random_range(1..count.max(2))) % count;
    let victim = match fault {
        Fault::KillFollower | Fault::PauseFollower => follower,
        Fault::PowerCutOne if random.random_bool(0.4) => follower,
        _ => leader,
    };
    match fault {
        Fault::KillLeader | Fault::KillFollower => {
            cluster.members[victim].kill()?;
            sleep(Duration::from_millis(random.random_range(500..2500))).await;
        }
        Fault::KillAll => cluster.members.iter_mut().try_for_each(Member::kill)?,
        Fault::PauseLeader | Fault::PauseFollower => {
            cluster.members[victim].pause()?;
            sleep(Duration::from_millis(random.random_range(2000..6000))).await;
        }
        Fault::PauseLeaderBeyondLeases => {
            cluster.members[victim].pause()?;
            // After the election the new leader restarts the time to live of every lease.
            let longest_ttl = Duration::from_secs(MAX_TTL.unsigned_abs());
            sleep(longest_ttl + Duration::from_secs(3)).await;
        }
        Fault::PowerCutOne => power_cut(cluster, &[victim])?,
        Fault::PowerCutAll => power_cut(cluster, &Vec::from_iter(0..count))?,
    }
    Ok(())
}

/// Kills the members and reverts their disks to the data that was synced.
///
/// # Errors
/// If a disk cannot be copied or mounted.
pub fn power_cut(cluster: &mut Cluster, victims: &[usize]) -> anyhow::Result<()> {
    for &victim in victims {
        cluster.members[victim].pause()?;
    }
    let copies = victims.iter().map(|&victim| cluster.disks[victim].copy());
    let copies: Vec<PowerCutImage> = copies.collect::<anyhow::Result<_>>()?;
    for (&victim, copy) in victims.iter().zip(copies) {
        cluster.members[victim].kill()?;
        cluster.disks[victim].revert(copy)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::SeedableRng;

    use super::*;

    #[test]
    fn every_possible_fault_occurs_once_before_any_is_repeated() {
        for (can_mount, kinds) in [(true, 8), (false, 6)] {
            let mut random = StdRng::seed_from_u64(7);
            let mut schedule = Schedule::new(can_mount, &mut random);
            let first: BTreeSet<Fault> = (0..kinds).map(|_| schedule.next(&mut random)).collect();
            assert_eq!(first.len(), kinds);
            assert!(can_mount || !first.iter().any(|fault| fault.needs_mounts()));
        }
    }

    #[test]
    fn the_same_seed_gives_the_same_schedule() {
        let draw = || {
            let mut random = StdRng::seed_from_u64(3);
            let mut schedule = Schedule::new(true, &mut random);
            Vec::from_iter((0..50).map(|_| schedule.next(&mut random)))
        };
        assert_eq!(draw(), draw());
    }
}
