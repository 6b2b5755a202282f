//! A seeded search over the table of phases. Commands between two copies overlap, fail and are killed at any call. Each makes
//! its calls in the order of `switch.rs`, `switch/undo.rs` and `cancel.rs`.

use std::collections::HashSet;

use mainstay_proto::admin::{StandbyState, standby_state::Phase};
use mainstay_proto::phases::Step;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use self::Call::*;
use crate::fence::Fence;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Call {
    ReadTarget,
    ReadSource,
    Claim,
    Raise,
    Replay,
    Target(Step),
    Lift,
    Retire,
}

const UNTIL_STOP: [Call; 7] = [
    ReadTarget,
    ReadSource,
    Claim,
    Raise,
    Target(Step::Hold),
    Replay,
    Target(Step::Finish),
];
const CANCEL: [Call; 5] = [
    ReadTarget,
    ReadSource,
    Target(Step::Hold),
    Lift,
    Target(Step::Release),
];

#[derive(Clone, Copy, Default)]
struct Side {
    state: StandbyState,
    revision: u32,
}

#[derive(Default)]
struct Command {
    calls: Vec<Call>,
    is_back: bool,
    /// The states as this command has last seen them.
    source: StandbyState,
    target: StandbyState,
}

impl Side {
    fn step(&mut self, seen: &mut StandbyState, step: Step, version: u64) -> Option<()> {
        let new = seen.after(step, version).filter(|_| self.state == *seen)?;
        assert!(self.state.can_enter(new.phase()));
        self.state = new;
        *seen = new;
        Some(())
    }
}

impl Command {
    /// `None` ends the command.
    fn advance(&mut self, [one, other]: &mut [Side; 2], version: u64) -> Option<()> {
        let (source, target) = if self.is_back {
            (other, one)
        } else {
            (one, other)
        };
        let fence = self.target.fence;
        let is_fenced = Fence::is_of(self.source, fence);
        match self.calls.pop()? {
            ReadTarget => self.target = Some(target.state).filter(StandbyState::follows)?,
            ReadSource => self.source = source.state,
            Claim => {
                let fence = if fence == 0 { version } else { fence };
                target.step(
                    &mut self.target,
                    Step::Claim {
                        fence,
                        endpoints: 0,
                    },
                    version,
                )?;
            }
            Raise | Lift if self.source.is_standby() && !is_fenced => return None,
            Raise => source.step(&mut self.source, Step::Close { fence }, version)?,
            Replay if target.state == self.target => target.revision = source.revision,
            Replay => return None,
            Target(step) => target.step(&mut self.target, step, version)?,
            Lift if is_fenced => source.step(&mut self.source, Step::Reopen, version)?,
            Lift => source.step(&mut self.source, Step::Hold, version)?,
            Retire => source.step(&mut self.source, Step::Follow { source: 1 }, version)?,
        }
        Some(())
    }
}

fn scripts() -> Vec<Vec<Call>> {
    vec![
        [&UNTIL_STOP[..], &[Target(Step::Open), Retire]].concat(),
        [&UNTIL_STOP[..], &[Target(Step::Release), Lift]].concat(),
        [&UNTIL_STOP[..5], &[Lift, Target(Step::Release)]].concat(),
        CANCEL.to_vec(),
    ]
}

/// Returns the pairs of phases that the copies have had.
fn search(scripts: &[Vec<Call>]) -> Result<HashSet<[Phase; 2]>, String> {
    let mut seen = HashSet::new();
    for seed in 0..500 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut copies = [StandbyState::default(), StandbyState::RESTORED]
            .map(|state| Side { state, revision: 0 });
        let mut commands: [Command; 3] = Default::default();
        let mut acknowledged = 0;
        let mut turn = 0;
        for version in 1..400 {
            if random.random_ratio(1, 4) {
                turn = random.random_range(0..commands.len());
            }
            let is_killed = random.random_ratio(1, 40);
            if is_killed || commands[turn].advance(&mut copies, version).is_none() {
                let calls = scripts
                    .choose(&mut random)
                    .unwrap()
                    .iter()
                    .rev()
                    .copied()
                    .collect();
                commands[turn] = Command {
                    calls,
                    is_back: random.random(),
                    ..Command::default()
                };
            }
            let phases = copies.map(|copy| copy.state.phase());
            seen.insert(phases);
            // A complete copy opens with its revision, and one that follows can be deleted.
            let must_be_whole =
                |copy: &&Side| matches!(copy.state.phase(), Phase::Serving | Phase::Complete);
            let is_stale = copies
                .iter()
                .filter(must_be_whole)
                .any(|copy| copy.revision != acknowledged);
            let is_kept = copies
                .iter()
                .any(|copy| copy.revision == acknowledged && !copy.state.follows());
            if is_stale || !is_kept || phases == [Phase::Serving; 2] {
                return Err(format!("seed {seed}, call {version}: {phases:?}"));
            }
            if let Some(serving) = copies.iter_mut().find(|copy| !copy.state.is_standby()) {
                serving.revision += 1;
                acknowledged = serving.revision;
            }
        }
    }
    Ok(seen)
}

#[test]
fn at_most_one_copy_serves_and_it_has_each_acknowledged_write() {
    let seen = search(&scripts()).unwrap();
    assert!(
        seen.contains(&[Phase::Closed, Phase::Complete])
            && seen.contains(&[Phase::Complete, Phase::Closed])
    );
}

#[test]
fn the_search_finds_calls_in_a_wrong_order() {
    for wrong in [
        [&UNTIL_STOP[..], &[Lift, Target(Step::Release)]].concat(),
        [&UNTIL_STOP[..], &[Retire, Target(Step::Open)]].concat(),
        vec![ReadTarget, Target(Step::Hold), ReadSource, Lift],
        vec![
            ReadTarget,
            ReadSource,
            Claim,
            Replay,
            Raise,
            Target(Step::Finish),
        ],
    ] {
        assert!(
            search(&[scripts(), vec![wrong.clone()]].concat()).is_err(),
            "{wrong:?}"
        );
    }
}

#[test]
fn a_store_that_serves_must_close_before_it_follows() {
    for phase in [Phase::Following, Phase::Switching, Phase::Complete] {
        assert!(!StandbyState::default().can_enter(phase));
    }
    assert!(!StandbyState::RESTORED.can_enter(Phase::Complete));
}
