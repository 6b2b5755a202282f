//! What happens beside a recovery must neither stop it nor reach production.

use std::fs;

use anyhow::{Result, ensure};
use futures::future::join_all;
use mainstay_harness::command;
use mainstay_harness::member::Member;
use tokio::time::sleep;

use super::judge::{self, FIRST_KEY, REHEARSAL_KEY, call, eventually, wait_for_line};
use super::world::{ALL, Beginning, FORCE, WAIT, World};
use super::{Case, case, membership};
use crate::connection::Connection;
use crate::convert;
use crate::options::Options;

pub fn cases() -> Vec<Case> {
    vec![
        case(
            "a member that was restored alone yields only to a leader",
            old_members_return,
        ),
        case(
            "members that are forced at once form one cluster",
            forced_at_once,
        ),
        case(
            "a rehearsal that adds a member leaves production alone",
            growing_rehearsal,
        ),
        case("a store that was moved into a founder is kept", moved_store),
    ]
}

async fn old_members_return(options: &Options) -> Result<()> {
    let mut world = World::begin(options, Beginning::Grown).await?;
    world.kill(&ALL)?;
    world.empty(0)?;
    let first = &world.members[0];
    let mut restore = world.restore_command();
    restore
        .arg("--data-dir")
        .arg(first.data())
        .args(["--name", &first.name]);
    restore.arg(format!(
        "--initial-cluster={}={}",
        first.name,
        first.peer_url()
    ));
    command::output(restore.args(["--initial-advertise-peer-urls", &first.peer_url()]))?;
    world.start(&[0])?;
    world.write(0).await?;

    world.start(&[1])?;
    wait_for_line(&world.members[0], "is meant for another cluster or member").await?;
    world.write(0).await?;

    world.start(&[2])?;
    let status = world.members[0].wait_exit(WAIT, sleep).await?;
    ensure!(!status.success(), "{status}");
    wait_for_line(&world.members[0], "this member is alone in its cluster").await
}

/// The third member hangs, so both ask for long enough to overlap. It must not prevent the recovery.
async fn forced_at_once(options: &Options) -> Result<()> {
    let mut world = World::begin(options, Beginning::Listed).await?;
    world.kill(&[0])?;
    world.write(1).await?;
    world.members[2].pause()?;
    world.kill(&[1])?;
    world.start_forced(0)?;
    world.start_forced(1)?;
    let serves = async |member: &Member| {
        eventually(
            async || match member.log_since_start()?.contains("--force-new-cluster: ") {
                true => Ok(false),
                false => judge::try_put(member, "key").await.map(|_| true),
            },
        )
        .await
    };
    let outcomes = join_all(world.members[..2].iter().map(serves)).await;
    let outcomes: Vec<bool> = outcomes.into_iter().collect::<Result<_>>()?;
    // The one that lags wins if it has asked before the other has listened.
    ensure!(outcomes[0] != outcomes[1], "the two serve: {outcomes:?}");
    Ok(())
}

/// The joiner applies the old memberships again, which have the URLs of production. A long log gives it the time to connect.
async fn growing_rehearsal(options: &Options) -> Result<()> {
    let mut world = World::begin(options, Beginning::Listed).await?;
    for _ in 0..400 {
        let put = async |to: Connection| {
            to.kv()
                .put(convert::put_bytes("large", vec![b'v'; 8000]))
                .await
        };
        eventually(async || call(&world.members[0], &put).await).await?;
    }
    world.kill(&[0])?;
    let mut copy = world.copy(0)?;
    world.start(&[0])?;
    world.write(0).await?;
    copy.set_flags([FORCE.to_owned()]);
    copy.start()?;
    judge::put(&copy, REHEARSAL_KEY).await?;

    let mut joiner = world.outsider()?;
    let id = membership::grow(&copy, &mut joiner).await?;
    let as_leader = format!("\"leader\":\"{id:x}\"");
    judge::put(&joiner, REHEARSAL_KEY).await?;

    world.judge(false).await?;
    for machine in ALL {
        world.write(machine).await?;
        let followed = world.members[machine].log_lines(|line| line.contains(&as_leader));
        ensure!(
            followed.is_empty(),
            "production follows the rehearsal: {followed:?}"
        );
    }
    Ok(())
}

async fn moved_store(options: &Options) -> Result<()> {
    let mut world = World::begin(options, Beginning::Listed).await?;
    world.kill(&ALL)?;
    for machine in ALL {
        world.empty(machine)?;
        world.start(&[machine])?;
        wait_for_line(&world.members[machine], "waits for all members").await?;
        world.kill(&[machine])?;
        let data = world.members[machine].data();
        let waiting = data.with_extension("waiting");
        fs::rename(&data, &waiting)?;
        let mut restore = world.restore_command();
        world.fill(machine, &mut restore)?;
        fs::rename(
            waiting.join("member/first-start"),
            data.join("member/first-start"),
        )?;
    }
    world.start(&ALL)?;
    let keys = eventually(async || judge::list(&world.members[0], 0).await).await?;
    ensure!(keys.contains_key(FIRST_KEY), "{keys:?}");
    Ok(())
}
