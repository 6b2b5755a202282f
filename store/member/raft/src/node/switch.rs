//! Runs a planned switch (`membership/switch.rs`) on the member that an administrator has asked.

use std::time::Duration;

use mainstay_ids::MemberId;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::Node;
use crate::membership::rules::MembershipChange;
use crate::membership::switch::{self, Voters};
use crate::requests::write_error::WriteError;

/// A target whose data is older would hold up the writes once it votes.
const LAG_MAX: Duration = Duration::from_secs(5);
/// A target may have started a moment ago, or its link may have just come back.
const TARGET_TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for an election, and for several attempts.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);
/// Another switch has ended if the voters stay the same for this long.
const QUIET_TIME: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SwitchError {
    #[error("a switch needs at least one new voter")]
    NoTarget,
    #[error("the cluster has no member {0}")]
    NotFound(MemberId),
    #[error("no quorum answers; after the loss of the voters, fail over instead")]
    NoQuorum,
    #[error("{targets} voters would replace {voters}")]
    NeedsConsent { voters: usize, targets: usize },
    #[error("member {0} does not answer, or has not caught up")]
    NotReady(String),
    #[error("member {0} does not reach member {1}")]
    NoLink(String, String),
    #[error("member {0} is still joining; wait for it, or remove it")]
    Joining(String),
    /// Unlike after the other errors, the voters may have changed.
    #[error("{0}")]
    Interrupted(String),
}

impl Node {
    /// Makes `targets` the only voters, and the other voters replicas. The switch goes on if the future is dropped, because in
    /// its middle a quorum needs members of both sides.
    pub async fn switch_voters(
        &self,
        targets: Voters,
        accepts_fewer: bool,
    ) -> Result<(), SwitchError> {
        self.check_switch(&targets, accepts_fewer).await?;
        let (node, (sender, result)) = (self.clone(), oneshot::channel());
        self.0
            .tasks
            .spawn_until_done("switch the voters", async move {
                let switched = node.take_steps(&targets, || !sender.is_closed()).await;
                match &switched {
                    Ok(()) => tracing::info!(?targets, "switched the voters"),
                    Err(reason) => {
                        tracing::warn!(?targets, reason, "a switch of the voters has stopped")
                    }
                }
                let _caller_has_left = sender.send(switched);
            });
        let stopped = |_| Err("this member stops".to_owned());
        let switched = result.await.unwrap_or_else(stopped);
        switched.map_err(SwitchError::Interrupted)
    }

    async fn check_switch(&self, targets: &Voters, accepts_fewer: bool) -> Result<(), SwitchError> {
        if targets.is_empty() {
            return Err(SwitchError::NoTarget);
        }
        let deadline = Instant::now() + self.0.peers.pace().stretch(TARGET_TIMEOUT);
        let confirmed = self.read_barrier(deadline).await;
        confirmed.map_err(|_| SwitchError::NoQuorum)?;
        let (members, voters) = (self.members(), self.voters());
        let label = |member: &crate::Member| format!("{} {:?}", member.id, member.name);
        if let Some(joining) = members.iter().find(|it| !it.is_voter && !it.learner) {
            return Err(SwitchError::Joining(label(joining)));
        }
        let find = |id: &MemberId| {
            let found = members.iter().find(|member| member.id == *id);
            found.ok_or(SwitchError::NotFound(*id))
        };
        let future_voters: Vec<_> = targets.iter().map(find).collect::<Result<_, _>>()?;
        if !accepts_fewer && switch::needs_consent(&voters, targets) {
            let (voters, targets) = (voters.len(), targets.len());
            return Err(SwitchError::NeedsConsent { voters, targets });
        }
        let obstacle = |target: &&crate::Member| {
            let report = self.report_of(target.id);
            if !report.is_some_and(|it| target.is_voter || it.lag.is_some_and(|lag| lag <= LAG_MAX))
            {
                return Some(SwitchError::NotReady(label(target)));
            }
            let unreached = self.0.peers.unreached_by(target.id);
            let other = future_voters.iter().find(|it| unreached.contains(&it.id))?;
            Some(SwitchError::NoLink(label(target), label(other)))
        };
        while let Some(error) = future_voters.iter().find_map(obstacle) {
            if Instant::now() >= deadline {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// A switch that meets another one lets that one finish. It then goes on only if its caller still waits, so an undo wins over
    /// a switch that was abandoned. The error says why the switch has stopped.
    async fn take_steps(
        &self,
        targets: &Voters,
        is_awaited: impl Fn() -> bool,
    ) -> Result<(), String> {
        let mut voters = self.voters();
        // A voter that is down goes first. The leader goes last, so that it hands over once, and to a target.
        let keep_rank = |id| (self.leader() == Some(id), self.report_of(id).is_some());
        while let Some(step) = switch::next_step(&voters, targets, keep_rank) {
            let planned = switch::after(&voters, &step);
            voters = self
                .take_step(step, &voters)
                .await
                .map_err(|error| error.to_string())?;
            if voters != planned {
                voters = self.wait_for_quiet(voters).await;
                if !is_awaited() && voters != *targets {
                    return Err("somebody else has changed the voters".to_owned());
                }
            }
        }
        Ok(())
    }

    /// Returns the voters once they have changed, by this step or by another one.
    async fn take_step(
        &self,
        step: MembershipChange,
        voters: &Voters,
    ) -> Result<Voters, WriteError> {
        let deadline = Instant::now() + self.0.peers.pace().stretch(STEP_TIMEOUT);
        loop {
            let changed = self
                .0
                .changer
                .change(step.clone(), Some(voters), deadline)
                .await;
            match (self.voters(), changed) {
                (now, _) if now != *voters => return Ok(now),
                (_, Err(error)) if Instant::now() >= deadline => return Err(error),
                _ => sleep(RETRY_PAUSE).await,
            }
        }
    }

    async fn wait_for_quiet(&self, mut voters: Voters) -> Voters {
        loop {
            sleep(self.0.peers.pace().stretch(QUIET_TIME)).await;
            if std::mem::replace(&mut voters, self.voters()) == voters {
                return voters;
            }
        }
    }

    fn voters(&self) -> Voters {
        let members = self.members().into_iter();
        members.filter(|it| it.is_voter).map(|it| it.id).collect()
    }
}
