//! A failover to the standby, and the return of the old majority. Only the side with the later forced start may serve.

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use mainstay_harness::member::Member;
use mainstay_harness::process::wait_async;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::super::acts::Left;
use super::super::judge::{self, eventually};
use super::super::membership::{self, Role};
use super::super::world::{ALL, FAR, WAIT, World};
use super::{
    AS_FAILOVER, STANDBY, check_forced, draw_break, draw_cut, one_of, replicate, separate,
};
use crate::links::Break;

/// The machine that replaces the forced standby.
const SUCCESSOR: usize = FAR[1];
/// The machine of another replica of the old cluster.
const OLD_REPLICA: usize = FAR[2];

/// What has happened to the machines at home.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Loss {
    /// They are off. They start again with a working link.
    Off,
    /// They serve behind a broken link, until it is repaired.
    Separated(Break),
}

#[derive(Clone, Copy, Debug)]
pub struct Revival {
    pub machine: usize,
    /// It is repaired when the revived member serves.
    pub cut: Option<Break>,
}

#[derive(Clone, Debug)]
pub struct Failover {
    pub loss: Loss,
    /// The old cluster has a second far member, which must stop too.
    pub has_old_replica: bool,
    /// The forced member is replaced before the old majority returns.
    pub is_replaced: bool,
    /// Without a revival, the new cluster moves home.
    pub revival: Option<Revival>,
}

impl Failover {
    pub fn draw(random: &mut StdRng) -> Failover {
        let separated = Loss::Separated(draw_break(random));
        Failover {
            loss: one_of(random, &[Loss::Off, separated]),
            has_old_replica: random.random_bool(0.25),
            is_replaced: random.random(),
            revival: random.random::<bool>().then(|| Revival {
                machine: one_of(random, &ALL),
                cut: draw_cut(random),
            }),
        }
    }

    pub async fn perform(&self, world: &mut World<'_>) -> Result<Left> {
        if self.has_old_replica {
            world.join(OLD_REPLICA, 0, Role::Replica).await?;
            // It must miss the next writes, because a failover is refused beside a member with more entries.
            world.kill(&[OLD_REPLICA])?;
        }
        let lost_key = self.fail_over(world).await?;
        if self.has_old_replica {
            wait_until_stopped(&mut world.members[OLD_REPLICA]).await?;
        }
        let survivor = if self.is_replaced {
            hand_over(world, STANDBY, SUCCESSOR).await?;
            SUCCESSOR
        } else {
            STANDBY
        };
        self.return_old_majority(world).await?;
        world.write(survivor).await?;
        let home = match self.revival {
            Some(revival) => revival.perform(world, survivor, &lost_key).await?,
            None => hand_over(world, survivor, 0).await.map(|()| 0)?,
        };
        FAR.into_iter().try_for_each(|far| world.empty(far))?;
        Ok(Left::alone(home))
    }

    /// Returns a key that only the old majority has. The watcher has seen it, so the revision must rise.
    async fn fail_over(&self, world: &mut World<'_>) -> Result<String> {
        let last_key = replicate(world).await?;
        let cluster_id = judge::header(&world.members[0]).await?.cluster_id;
        world.kill(&[STANDBY])?;
        if let Loss::Separated(kind) = self.loss {
            separate(world, Some(kind));
        }
        let (lost_key, revision) = world.write(0).await?;
        for machine in ALL {
            judge::wait_for_revision(&world.members[machine], revision).await?;
        }
        if self.loss == Loss::Off {
            world.kill(&ALL)?;
        }
        if self.has_old_replica {
            world.start(&[OLD_REPLICA])?;
        }
        world.start_forced_with(STANDBY, AS_FAILOVER)?;
        world.drop_force_flags(STANDBY);
        check_forced(&world.members[STANDBY], &last_key).await?;
        world.write(STANDBY).await?;
        ensure!(
            judge::header(&world.members[STANDBY]).await?.cluster_id == cluster_id,
            "the failover has changed the cluster id"
        );
        Ok(lost_key)
    }

    async fn return_old_majority(&self, world: &mut World<'_>) -> Result<()> {
        world.network.links.repair();
        if self.loss != Loss::Off {
            // Until they are reached, these members cannot know that they must not acknowledge writes.
            for machine in ALL {
                wait_until_stopped(&mut world.members[machine]).await?;
            }
        }
        start_in_vain(world).await?;
        // Now they must remember it without a link.
        separate(world, Some(Break::Cut));
        start_in_vain(world).await?;
        world.network.links.repair();
        Ok(())
    }
}

impl Revival {
    /// Returns the revived machine.
    async fn perform(
        self,
        world: &mut World<'_>,
        survivor: usize,
        lost_key: &str,
    ) -> Result<usize> {
        let machine = self.machine;
        separate(world, self.cut);
        world.start_forced_with(machine, AS_FAILOVER)?;
        world.drop_force_flags(machine);
        // The watcher comes from the other side, and demands a higher revision.
        world.write(machine).await?;
        let keys = eventually(async || judge::list(&world.members[machine], 0).await).await?;
        ensure!(
            keys.contains_key(lost_key),
            "the revived member lacks {lost_key}: {keys:?}"
        );
        world.network.links.repair();
        wait_until_stopped(&mut world.members[survivor]).await?;
        Ok(machine)
    }
}

/// Moves a cluster of one member to another machine.
async fn hand_over(world: &mut World<'_>, from: usize, to: usize) -> Result<()> {
    world.join(to, from, Role::Voter).await?;
    membership::remove(&world.members[to], &world.members[from]).await?;
    world.members[from].wait_exit(WAIT, sleep).await?;
    world.write(to).await.map(drop)
}

/// Starts the machines at home, and sends them writes until they have stopped. None may be acknowledged.
async fn start_in_vain(world: &mut World<'_>) -> Result<()> {
    world.start(&ALL)?;
    let old_members = world.members[..ALL.len()].iter_mut();
    try_join_all(old_members.map(async |member| {
        let what = format!("the old member {} stops", member.name);
        wait_async(&what, WAIT, sleep, async || {
            let is_acknowledged = judge::try_put(member, "into the old cluster").await.is_ok();
            ensure!(
                !is_acknowledged,
                "the old member {} has acknowledged a write",
                member.name
            );
            Ok(member.exit_status().is_some())
        })
        .await?;
        wait_until_stopped(member).await
    }))
    .await
    .map(drop)
}

async fn wait_until_stopped(member: &mut Member) -> Result<()> {
    let status = member.wait_exit(WAIT, sleep).await?;
    let (name, log) = (&member.name, member.log_since_start()?);
    ensure!(
        status.success() && log.contains("another member was forced to continue alone"),
        "{name} must stop because of the forced start, but has ended with {status}: {}",
        member.log_tail(3)
    );
    Ok(())
}
