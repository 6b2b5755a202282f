//! No member silently starts, joins or rewinds a history.
//!
//! A seeded search does what administrators do after a disaster (`acts`). After each act, the members that serve must have one
//! history, and a watcher must have missed nothing without an error (`judge`). Then the manual's way out must work (`world`).
//! Some acts use a learner or a replica in another region (`far`).

mod acts;
mod far;
mod judge;
mod membership;
mod network;
mod recoveries;
mod world;

use std::fs;
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result};
use rand::SeedableRng;
use rand::rngs::StdRng;

use self::acts::{Act, Others};
use self::network::Network;
use self::world::{Beginning, World};
use super::{Case, scenario, side_by_side};
use crate::options::{Flags, Options};
use crate::tally::Tally;

const ACTS_PER_SEED: usize = 3;
/// With more, members wait for the CPU for longer than their election timeout.
const SEEDS_PER_CORE: u32 = 2;

pub fn cases(_: &Flags) -> Vec<Case> {
    let wipe = |machines: &[usize], others| Act::Wipe {
        machines: machines.to_vec(),
        others,
    };
    let force = |others, keeps_flag| Act::Force {
        machine: 0,
        others,
        lags: others == Others::Off,
        keeps_flag,
    };
    let rehearse = |is_forced| Act::Rehearse {
        machines: vec![0, 1],
        is_forced,
    };
    let restore = |machines: &[usize], has_flags| Act::Restore {
        machines: machines.to_vec(),
        has_flags,
        others: Others::Running,
    };
    let stories = [
        (
            "the first member is wiped",
            Beginning::Grown,
            vec![wipe(&[0], Others::Off), wipe(&[0], Others::Running)],
        ),
        (
            "the first member is restored without flags",
            Beginning::Grown,
            vec![restore(&[0], false)],
        ),
        (
            "a member of the old cluster has removed a restored id",
            Beginning::Listed,
            vec![wipe(&[1], Others::Running), restore(&[0, 1], true)],
        ),
        (
            "an old copy of the first member returns",
            Beginning::Grown,
            vec![Act::Copy { from: 0, to: 0 }, Act::Copy { from: 0, to: 1 }],
        ),
        (
            "a majority is wiped while the third member is off",
            Beginning::Listed,
            vec![wipe(&[0, 1], Others::Off)],
        ),
        (
            "a forced start beside a quorum",
            Beginning::Listed,
            vec![force(Others::Running, false)],
        ),
        (
            "a forced survivor lags, and keeps the flag",
            Beginning::Listed,
            vec![force(Others::Off, true), Act::Restart],
        ),
        (
            "rehearsals run beside production",
            Beginning::Listed,
            vec![rehearse(false), rehearse(true)],
        ),
    ];
    let story = |(name, beginning, acts): (&'static str, Beginning, Vec<Act>)| {
        case(name, async move |options: &Options| {
            play(options, beginning, acts).await
        })
    };
    let mut cases = Vec::from(stories.map(story));
    let far_story = |(name, acts)| story((name, Beginning::Listed, acts));
    cases.extend(far::stories().into_iter().map(far_story));
    cases.extend(recoveries::cases());
    cases.push(scenario("search", search));
    cases
}

/// A test with one check.
fn case(
    name: &'static str,
    steps: impl AsyncFnOnce(&Options) -> Result<()> + Send + 'static,
) -> Case {
    scenario(name, async move |options: &Options, tally: &mut Tally| {
        tally.outcome(
            name,
            steps(options).await.map_err(|error| format!("{error:#}")),
        );
        Ok(())
    })
}

async fn search(options: &Options, tally: &mut Tally) -> Result<()> {
    let cores = u32::try_from(thread::available_parallelism()?.get())?;
    let mut options = options.clone();
    options.flags.jobs = options.flags.jobs.min(SEEDS_PER_CORE * cores);
    side_by_side::run_seeds(&options, tally, async |options, tally| {
        let mut random = StdRng::seed_from_u64(options.seed);
        let beginning = Beginning::draw(&mut random);
        let acts = Vec::from_iter((0..ACTS_PER_SEED).map(|_| Act::draw(&mut random)));
        fs::create_dir(&options.directory)?;
        let begin = Instant::now();
        tally.outcome("one history", play(options, beginning, acts).await);
        Ok(format!("{:.0?}", begin.elapsed()))
    });
    Ok(())
}

async fn play(options: &Options, beginning: Beginning, acts: Vec<Act>) -> Result<()> {
    let network = match acts.iter().any(Act::is_far) {
        true => Network::in_regions(options)?,
        false => Network::direct()?,
    };
    let mut world = World::begin_in(options, beginning, network).await?;
    for (done, act) in acts.iter().enumerate() {
        let outcome = async {
            let left = act.perform(&mut world).await?;
            world.judge(left.may_found).await?;
            world.take_way_out(&left).await.context("the way out")
        };
        let outcome = outcome.await;
        outcome.with_context(|| format!("after {beginning:?} and {:?}", &acts[..=done]))?;
    }
    Ok(())
}
