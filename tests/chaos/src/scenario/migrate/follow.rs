//! Kills during `migrate run`. The command must survive the death of each leader.

use anyhow::Result;
use mainstay_model::Request;

use super::{
    command::Command,
    gate::{Direction, Hold},
    pair::Pair,
    plan::Victim,
};

const KEEPING: &str = "keeping the revisions of the source";
const SAVING: &str = "saving a backup of the source";
const RESTORING: &str = "restoring the backup as a standby";
const WAITING: &str = "waiting for the target";
const READY: &str = "ready for `migrate switch`";
const FIRST_COPY: &str = "first copy";

/// Makes the standby. Returns the command that follows the source.
pub async fn copy(pair: &mut Pair, victims: &[Victim]) -> Result<Command> {
    pair.wait_for_writes().await?;
    let is_store = pair.target.is_host();
    let (early, late) = if is_store {
        (SAVING, RESTORING)
    } else {
        (KEEPING, KEEPING)
    };
    if victims.contains(&Victim::Command) {
        let mut run = start_held(pair, late).await?;
        pair.kill(Victim::Command, &mut run, FIRST_COPY).await?;
    }
    if is_store && victims.contains(&Victim::TargetLeader) {
        // The target refuses the upload of its first standby while a member is silent.
        let mut run = start_held(pair, late).await?;
        pair.kill(Victim::TargetLeader, &mut run, FIRST_COPY)
            .await?;
        pair.target.leader().await?;
        run.gate.release();
        run.wait_for(WAITING).await?;
        pair.kill(Victim::Command, &mut run, FIRST_COPY).await?;
        pair.target.recover().await?;
    }
    let mut run = start_held(pair, early).await?;
    let backup = pair.session.directory.join("backup.db");
    if !is_store {
        pair.source.save(&backup).await?;
    }
    if victims.contains(&Victim::SourceLeader) {
        pair.kill(Victim::SourceLeader, &mut run, FIRST_COPY)
            .await?;
    }
    if is_store {
        run.gate.hold(Hold::new(late, Direction::Responses));
        run.wait_for(late).await?;
    } else {
        pair.target.restore_as_standby(&backup)?;
        pair.target.recover().await?;
    }
    if victims.contains(&Victim::TargetLeader) {
        pair.kill(Victim::TargetLeader, &mut run, FIRST_COPY)
            .await?;
    }
    if is_store {
        // The first standby of a cluster needs the formats of all members.
        pair.target.recover().await?;
    }
    run.gate.release();
    run.wait_for(READY).await?;
    // After this, each member knows the store.
    pair.recover().await?;
    if let Some(identity) = &pair.target.route.identity {
        identity.set_withheld(false);
    }
    Ok(run)
}

async fn start_held(pair: &mut Pair, text: &str) -> Result<Command> {
    let mut run = pair
        .command("run", Some(Hold::new(text, Direction::Requests)))
        .await?;
    run.wait_for(text).await?;
    Ok(run)
}

/// Kills each victim while the standby follows, and compacts the source.
pub async fn follow(pair: &mut Pair, mut run: Command, victims: &[Victim]) -> Result<Command> {
    run.wait_for(READY).await?;
    // The standby and the collectors need no older revision.
    let revision = run
        .number_after("the hashes are equal at revision ")?
        .min(pair.session.collected_revision())
        - 1;
    pair.client(&pair.source)?
        .call(Request::Compact { revision })
        .await;
    for &victim in victims {
        pair.kill(victim, &mut run, "following").await?;
        pair.wait_for_writes().await?;
        if victim == Victim::Command {
            run = pair.command("run", None).await?;
            run.wait_for(READY).await?;
        }
        pair.recover().await?;
    }
    pair.ensure_only_source_writes().await?;
    Ok(run)
}
