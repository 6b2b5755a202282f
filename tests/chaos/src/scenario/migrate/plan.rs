//! Which kills and races each pair of clusters gets.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    EtcdToCluster,
    EtcdToStore,
    StoreToStore,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victim {
    Command,
    SourceLeader,
    TargetLeader,
}

const VICTIMS: [Victim; 3] = [Victim::Command, Victim::SourceLeader, Victim::TargetLeader];

/// The two ways that `switch` names when it has not seen etcd stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// The standby stays closed, and the next switch resumes.
    StartEtcd,
    ForceOpen,
}

/// A step of `migrate switch`, from 1 to 5.
pub type Step = u8;

#[derive(Clone, Copy, Debug)]
pub enum Act {
    /// The stop command fails after the kill, and `migrate cancel` follows.
    KillAndCancel(Step, Victim),
    /// Kills the command, and leaves the fence to the next act.
    KillAndResume(Step),
    /// The switch goes on after the kill, or a second one does. The standby opens.
    KillAndOpen(Step, Victim),
    /// Kills the command and etcd before the standby opens.
    StopUnseen(Step, Way),
    /// `migrate cancel` runs beside the switch.
    Cancel(Step),
    /// Two switches are in this step at once. The standby opens.
    TwoSwitches(Step),
}

pub struct Plan {
    pub kind: Move,
    /// Each is killed in the first copy, and again while `migrate run` follows.
    pub victims_of_run: Vec<Victim>,
    /// The last act of each list opens the standby. The next list moves the store back.
    pub switches: Vec<Vec<Act>>,
}

/// The three moves share the kills before step 5, and the seed decides which move gets which.
pub fn short(seed: u64) -> Vec<Plan> {
    let plan = |kind: Move, mut switches: Vec<Vec<Act>>| {
        let turn = (seed % 3) as usize + kind as usize;
        let victim = |step: Step| VICTIMS[(turn + usize::from(step)) % 3];
        let kills = (1..=4).map(|step| Act::KillAndCancel(step, victim(step)));
        switches[0].splice(..0, kills);
        Plan {
            kind,
            victims_of_run: vec![victim(0)],
            switches,
        }
    };
    vec![
        plan(
            Move::EtcdToCluster,
            vec![vec![
                Act::StopUnseen(4, Way::StartEtcd),
                Act::KillAndOpen(5, Victim::TargetLeader),
            ]],
        ),
        plan(
            Move::EtcdToStore,
            vec![vec![
                Act::Cancel(2),
                Act::Cancel(4),
                Act::KillAndResume(3),
                Act::StopUnseen(5, Way::ForceOpen),
            ]],
        ),
        plan(
            Move::StoreToStore,
            vec![
                vec![
                    Act::Cancel(2),
                    Act::Cancel(5),
                    Act::KillAndOpen(5, Victim::Command),
                ],
                vec![
                    Act::KillAndResume(3),
                    Act::KillAndOpen(5, Victim::SourceLeader),
                ],
                vec![Act::TwoSwitches(2)],
            ],
        ),
    ]
}

/// Each victim in each step of each move. An etcd moves only once, so each way to open needs a new pair.
pub fn long() -> Vec<Plan> {
    let kills = |last: Step| (1..=last).flat_map(|step| VICTIMS.map(|victim| (step, victim)));
    let cancelled = Vec::from_iter(kills(4).map(|(step, victim)| Act::KillAndCancel(step, victim)));
    let raced = Vec::from_iter(
        (1..=5)
            .map(Act::Cancel)
            .chain((1..=4).map(Act::KillAndResume)),
    );

    let openings = kills(5).map(|(step, victim)| Act::KillAndOpen(step, victim));
    let mut switches = Vec::from_iter(
        openings
            .chain((1..=4).map(Act::TwoSwitches))
            .map(|act| vec![act]),
    );
    switches[0].splice(..0, cancelled.clone());
    switches[1].splice(..0, raced.iter().copied().chain([Act::KillAndResume(5)]));
    let mut plans = vec![Plan {
        kind: Move::StoreToStore,
        victims_of_run: VICTIMS.into(),
        switches,
    }];

    // In step 5 all of etcd is dead, so it has no leader to kill.
    let of_etcd = [
        (
            VICTIMS.into(),
            cancelled,
            Act::KillAndOpen(5, Victim::Command),
        ),
        (vec![], raced, Act::StopUnseen(5, Way::ForceOpen)),
        (
            vec![],
            vec![Act::StopUnseen(4, Way::StartEtcd)],
            Act::KillAndOpen(5, Victim::TargetLeader),
        ),
        (vec![], vec![], Act::KillAndOpen(3, Victim::SourceLeader)),
        (vec![], vec![], Act::TwoSwitches(2)),
    ];
    for (victims, mut acts, last) in of_etcd {
        acts.push(last);
        plans.extend([Move::EtcdToCluster, Move::EtcdToStore].map(|kind| Plan {
            kind,
            victims_of_run: victims.clone(),
            switches: vec![acts.clone()],
        }));
    }
    plans
}

impl fmt::Display for Plan {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self.kind {
            Move::EtcdToCluster => "etcd into a cluster",
            Move::EtcdToStore => "etcd into a store",
            Move::StoreToStore => "a store to another cluster and back",
        })
    }
}

impl fmt::Display for Victim {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Victim::Command => "the command",
            Victim::SourceLeader => "the source's leader",
            Victim::TargetLeader => "the target's leader",
        })
    }
}
