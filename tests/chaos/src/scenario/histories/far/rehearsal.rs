//! A rehearsal on the standby. Production must go on, and must get none of its writes.

use anyhow::{Result, ensure};
use mainstay_harness::member::Member;
use rand::RngExt;
use rand::rngs::StdRng;

use super::super::judge::{self, REHEARSAL_KEY, eventually};
use super::super::membership::{self, Role};
use super::super::world::{ALL, World};
use super::{STANDBY, check_forced, draw_cut, one_of, replicate, separate};
use crate::links::Break;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Place {
    /// The standby itself is forced. Afterwards it joins again without its data.
    Original,
    /// A copy of its data runs at its peer URL. Afterwards the standby starts again.
    CopyAtItsUrl,
    /// A copy runs at other URLs, beside the standby.
    CopyBeside,
}

#[derive(Clone, Debug)]
pub struct Rehearsal {
    pub place: Place,
    /// It is repaired while the rehearsal runs.
    pub cut: Option<Break>,
    /// The rehearsal gets a second member.
    pub grows: bool,
}

impl Rehearsal {
    pub fn draw(random: &mut StdRng) -> Rehearsal {
        let places = [Place::Original, Place::CopyAtItsUrl, Place::CopyBeside];
        Rehearsal {
            place: one_of(random, &places),
            cut: draw_cut(random),
            grows: random.random(),
        }
    }

    pub async fn perform(&self, world: &mut World<'_>, role: Role) -> Result<()> {
        let last_key = replicate(world).await?;
        let production = judge::header(&world.members[0]).await?.cluster_id;
        separate(world, self.cut);
        let mut forced = self.prepare(world)?;
        forced.set_flags(["--force-as=rehearsal".to_owned()]);
        forced.start()?;
        check_forced(&forced, &last_key).await?;
        judge::put(&forced, REHEARSAL_KEY).await?;
        world.network.links.repair();

        let mut rehearsal = vec![forced];
        if self.grows {
            let mut joiner = world.outsider()?;
            membership::grow(&rehearsal[0], &mut joiner).await?;
            rehearsal.push(joiner);
        }
        world.judge(false).await?;
        let (production_key, _) = world.write(0).await?;
        for member in &rehearsal {
            check_apart(member, production, &production_key).await?;
        }
        for machine in ALL {
            world.write(machine).await?;
        }
        drop(rehearsal);
        match self.place {
            Place::Original => world.join(STANDBY, 0, role).await,
            _ => world.start(&[STANDBY]),
        }
    }

    /// The member to force. It has a client port of its own, so that the judge does not take it for production.
    fn prepare(&self, world: &mut World<'_>) -> Result<Member> {
        world.kill(&[STANDBY])?;
        let mut forced = world.copy(STANDBY)?;
        if self.place == Place::CopyBeside {
            world.start(&[STANDBY])?;
            return Ok(forced);
        }
        let (standby, copy) = (&world.members[STANDBY], forced.data());
        forced.flags.clone_from(&standby.flags);
        forced.name.clone_from(&standby.name);
        forced.peer_port = standby.peer_port;
        forced.set_client_urls(false);
        if self.place == Place::CopyAtItsUrl {
            forced.set_data(&copy);
        }
        Ok(forced)
    }
}

/// The member of a rehearsal must serve another cluster, which gets no writes from production.
async fn check_apart(member: &Member, production: u64, production_key: &str) -> Result<()> {
    judge::put(member, REHEARSAL_KEY).await?;
    let name = &member.name;
    ensure!(
        judge::header(member).await?.cluster_id != production,
        "{name} rehearses with the cluster id of production"
    );
    let keys = eventually(async || judge::list(member, 0).await).await?;
    ensure!(
        !keys.contains_key(production_key),
        "production has written to the rehearsal {name}"
    );
    Ok(())
}
