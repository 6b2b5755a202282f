//! Acts with a learner or a replica in the far region, which is called the standby here.
//!
//! Each act adds the standby first. At its end, only machines at home are members.

mod failover;
mod rehearsal;
mod stories;

use anyhow::{Result, ensure};
use mainstay_harness::member::Member;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use tokio::time::sleep;

use self::failover::Failover;
use self::rehearsal::Rehearsal;
pub use self::stories::stories;
use super::acts::Left;
use super::judge;
use super::membership::Role;
use super::world::{ALL, FAR, FORCE, WAIT, World};
use crate::links::Break;

const STANDBY: usize = FAR[0];
const AS_FAILOVER: &str = "--force-as=failover";

#[derive(Clone, Debug)]
pub struct Act {
    role: Role,
    start: ForcedStart,
}

/// In each, a `cut` is the break between the regions during the forced start.
#[derive(Clone, Debug)]
enum ForcedStart {
    /// With `--force-new-cluster` alone. It must be refused.
    Plain {
        cut: Option<Break>,
    },
    /// A failover while the voters can be reached. It must be refused.
    BesideQuorum,
    Rehearsal(Rehearsal),
    Failover(Failover),
}

fn draw_break(random: &mut StdRng) -> Break {
    one_of(random, &[Break::Cut, Break::BlackHole])
}

fn draw_cut(random: &mut StdRng) -> Option<Break> {
    random.random::<bool>().then(|| draw_break(random))
}

fn one_of<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(random).expect("there are choices")
}

impl Act {
    pub fn draw(random: &mut StdRng) -> Act {
        let role = one_of(random, &[Role::Learner, Role::Replica]);
        let start = match random.random_range(0..10) {
            0 => ForcedStart::Plain {
                cut: draw_cut(random),
            },
            1 => ForcedStart::BesideQuorum,
            2..5 => ForcedStart::Rehearsal(Rehearsal::draw(random)),
            _ => ForcedStart::Failover(Failover::draw(random)),
        };
        Act { role, start }
    }

    pub async fn perform(&self, world: &mut World<'_>) -> Result<Left> {
        world.join(STANDBY, 0, self.role).await?;
        match &self.start {
            ForcedStart::Plain { cut } => refuse(world, FORCE, *cut).await?,
            ForcedStart::BesideQuorum => refuse(world, AS_FAILOVER, None).await?,
            ForcedStart::Rehearsal(rehearsal) => rehearsal.perform(world, self.role).await?,
            ForcedStart::Failover(failover) => return failover.perform(world).await,
        }
        replicate(world).await?;
        world.dismiss(STANDBY, 0).await?;
        Ok(Left::of(ALL.to_vec()))
    }
}

/// Writes at home, and waits until the standby has the write. Returns its key.
async fn replicate(world: &mut World<'_>) -> Result<String> {
    let (key, revision) = world.write(0).await?;
    judge::wait_for_revision(&world.members[STANDBY], revision).await?;
    Ok(key)
}

fn separate(world: &World<'_>, cut: Option<Break>) {
    if let Some(kind) = cut {
        world.network.links.separate_regions(kind);
    }
}

/// After the refusal, the standby starts without the flag.
async fn refuse(world: &mut World<'_>, flag: &str, cut: Option<Break>) -> Result<()> {
    replicate(world).await?;
    separate(world, cut);
    world.kill(&[STANDBY])?;
    world.start_forced_with(STANDBY, flag)?;
    let status = world.members[STANDBY].wait_exit(WAIT, sleep).await?;
    ensure!(!status.success(), "{flag} has ended with {status}");
    world.network.links.repair();
    world.drop_force_flags(STANDBY);
    world.start(&[STANDBY])
}

/// Checks a standby that serves after its forced start: it has warned, and it has the last key that it had received.
async fn check_forced(member: &Member, last_key: &str) -> Result<()> {
    let keys = judge::eventually(async || judge::list(member, 0).await).await?;
    ensure!(
        keys.contains_key(last_key),
        "{} lacks {last_key}: {keys:?}",
        member.name
    );
    judge::wait_for_line(member, "the data of this member is ").await
}
