//! `migrate switch`: fences the source, copies the rest, and opens the standby.

mod finish;
mod guard;
mod prepare;
mod stop;

use std::time::Duration;

use anyhow::{Context as _, Error, Result, anyhow, bail, ensure};
use clap::Args;
use futures::future::try_join;
use mainstay_client::migration::Failure;
use mainstay_proto::admin::{StandbyState, standby_state::Phase};
use tokio::time::{Instant, timeout};

pub use self::finish::finish_earlier;
use self::finish::retire;
use self::prepare::{Prepared, prepare};
use crate::check::Accepted;
use crate::etcd::Members;
use crate::fence::Fence;
use crate::follower::Follower;
use crate::leases::Ttls;
use crate::report::{Waiting, failure, retry, say};
use crate::store::{changed, digest};
use crate::{Scratch, SourceFlags, Target};

/// Nobody expects a fence long after the command has begun to wait.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// For a look at a cluster that the outcome does not depend on.
const LOOK_TIMEOUT: Duration = Duration::from_secs(2);
const LIFT_TIMEOUT: Duration = Duration::from_secs(30);
const STILL_FENCED: &str = "the standby is not open, and the source may be fenced; run `migrate switch` again, or `migrate cancel`";
const UNWATCHED: &str = "an earlier switch has copied everything, but has not seen the source stop. Start the source, which stays fenced, and switch again. Or, if nobody has lifted the fence or changed users since, run `migrate open`";

#[derive(Debug, Args)]
pub struct SwitchOptions {
    /// A shell command that runs while the source is fenced. It must stop each member of etcd for good, best with SIGKILL,
    /// and fail unless it has. It gets no input, and can move a load balancer. Without it, you are asked to stop etcd.
    #[arg(long, value_name = "COMMAND")]
    stop_command: Option<String>,
    /// Lifts the fence again if the last changes are not copied after this time.
    #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..))]
    copy_timeout: u32,
    #[command(flatten)]
    accepted: Accepted,
    #[command(flatten)]
    scratch: Scratch,
}

pub async fn switch(from: &SourceFlags, target: &Target, options: &SwitchOptions) -> Result<()> {
    let mut urls = from
        .server()
        .context("name the source with --from-endpoints")?
        .endpoints();
    urls.sort();
    let endpoints = digest(&urls.join(","));
    let standby = target.get().await?;
    if finish_earlier(from, target, &standby, Some(endpoints)).await? {
        return Ok(());
    }
    let view = standby.view().await?;
    say("step 1 of 5: comparing the standby with the source");
    let prepared = prepare(from, target, standby, &view, options).await;
    let Prepared {
        follower,
        members,
        before,
    } = prepared.map_err(|error| match (view.state.phase(), failure(&error)) {
        (Phase::Complete, Failure::Unavailable) => error.context(UNWATCHED),
        (Phase::Switching | Phase::Complete, _) => error.context(STILL_FENCED),
        _ => error,
    })?;

    let number = Some(before.fence)
        .filter(|number| *number != 0)
        .unwrap_or_else(|| rand::random_range(1..u64::MAX));
    let fence = Fence::read(&follower.source, number).await?;
    let is_etcd = members.is_some();
    let mut switch = Switch {
        is_whole: from.from_store.is_none() && target.store.is_none(),
        follower: &follower,
        fence,
        members,
        options,
        states: vec![before],
        claim: StandbyState {
            fence: number,
            endpoints: if is_etcd { endpoints } else { 0 },
            ..before
        },
    };
    let claimed = timeout(CATCH_UP_TIMEOUT, switch.enter(Phase::Switching, 0)).await;
    claimed.context("the target has no quorum")??;
    switch.run().await
}

struct Switch<'a> {
    follower: &'a Follower,
    fence: Fence<'a>,
    /// What all states of this switch have in common.
    claim: StandbyState,
    /// `None` if the source is Mainstay.
    members: Option<Members>,
    options: &'a SwitchOptions,
    /// No store was named.
    is_whole: bool,
    /// The states that this command has given to the standby. The last one may not have arrived.
    states: Vec<StandbyState>,
}

impl Switch<'_> {
    fn state(&self) -> StandbyState {
        self.states.last().copied().unwrap_or_default()
    }

    async fn enter(&mut self, phase: Phase, revision: i64) -> Result<()> {
        let (old, new) = (self.state(), changed(self.claim, phase));
        self.states.push(new);
        retry(|| self.follower.standby.set_at(old, new, revision))
            .await
            .map_err(explain_change)?;
        self.follower.note_state(new);
        Ok(())
    }

    /// Steps 2 to 5.
    async fn run(&mut self) -> Result<()> {
        let follower = self.follower;
        let began = Instant::now();
        let copied = timeout(
            Duration::from_secs(self.options.copy_timeout.into()),
            follower.beside(self.fence_and_copy()),
        )
        .await;
        let revision = match copied.unwrap_or_else(|_| {
            Err(anyhow!(
                "the last changes were not copied within --copy-timeout"
            ))
        }) {
            Ok(revision) => revision,
            Err(error) => bail!("{error:#}. {}", self.undo().await),
        };
        self.stop_and_open(revision).await?;
        say(format_args!(
            "the standby has opened at revision {revision}; writes paused for {:.2} s",
            began.elapsed().as_secs_f64()
        ));
        if let Fence::Closed { store, closed, .. } = self.fence
            && let Err(error) = retire(store, closed, &follower.standby).await
        {
            say(format_args!(
                "note: run this command again with the members of the source, to tell the old copy that it has a successor: {error:#}"
            ));
        }
        Ok(())
    }

    /// Returns the last revision.
    async fn fence_and_copy(&mut self) -> Result<i64> {
        let follower = self.follower;
        say(
            "step 2 of 5: fencing the source. If this command ends early, run it again, or run `migrate cancel`",
        );
        let may_have_3_5 = self
            .members
            .as_ref()
            .is_some_and(|members| members.may_have_3_5);
        retry(|| self.fence.raise(may_have_3_5))
            .await
            .map_err(explain_change)?;
        // The new version keeps out the leases that any command has read before the fence.
        self.enter(Phase::Switching, 0).await?;

        say("step 3 of 5: copying the last changes");
        let revision = follower.catch_up().await?;
        tokio::try_join!(
            follower.copy_leases(Ttls::OfNewLeases),
            follower.copy_compaction(),
            retry(|| follower.compare_users())
        )?;
        if let (Fence::Alarm { etcd, .. }, Some(members)) = (&self.fence, &self.members) {
            members
                .roster
                .ensure_has(&etcd.client.cluster().members().await?)?;
        }
        if let Fence::Closed { store, .. } = self.fence {
            if self.is_whole {
                retry(|| store.ensure_is_only_store("--from-store")).await?;
            }
            let (source, standby) =
                tokio::try_join!(retry(|| store.view()), retry(|| follower.standby.view()))?;
            if let Some(reason) = self.options.accepted.of_clients(&source, &standby) {
                bail!(reason);
            }
        }
        self.enter(Phase::Complete, guard::expected(revision))
            .await?;
        Ok(revision)
    }

    /// This command has not opened the standby, so it can lift its fence even if the target is down. Returns what happened.
    async fn undo(&self) -> String {
        if let Ok(Ok(view)) = timeout(LOOK_TIMEOUT, self.follower.standby.view()).await
            && view.state.phase() != Phase::Following
            && !self.states.contains(&view.state)
        {
            return "Another command has taken over; see `migrate status`".to_owned();
        }
        let (lifted, ()) = tokio::join!(
            timeout(LIFT_TIMEOUT, retry(|| self.fence.lift())),
            self.step_back(Phase::Following)
        );
        match lifted {
            Ok(Ok(())) => "The switch is cancelled, and the fence is lifted".to_owned(),
            Ok(Err(error)) => {
                format!("The source may still be fenced; run `migrate cancel`: {error:#}")
            }
            Err(_) => "The source does not answer, and may still be fenced; run `migrate cancel`"
                .to_owned(),
        }
    }

    /// Takes back the claim that the standby is complete, unless another command has changed it.
    async fn step_back(&self, phase: Phase) {
        let standby = &self.follower.standby;
        let change = async {
            let state = standby.view().await?.state;
            if self.states.contains(&state) {
                standby.set(state, changed(self.claim, phase)).await?;
            }
            anyhow::Ok(())
        };
        if let Err(error) = change.await {
            say(format_args!(
                "note: the standby may lack changes, whatever `migrate status` says: {error:#}"
            ));
        }
    }

    async fn stop_and_open(&mut self, revision: i64) -> Result<()> {
        say("step 4 of 5: stopping the source");
        let (complete, serving) = (self.state(), changed(self.claim, Phase::Serving));
        let clients = self
            .members
            .as_ref()
            .map(|members| (members.clients.clone(), members.roster.clone()));
        let stopped = stop::stop(self.options.stop_command.as_deref(), self.members.as_mut());
        match guard::beside(self.follower, &self.fence, clients, revision, stopped).await {
            Ok(stopped) => stopped.context(STILL_FENCED)?,
            Err(breach) => {
                self.step_back(Phase::Switching).await;
                bail!(
                    "the standby stays closed: {breach:#}. First start what was stopped of the source, and run `migrate cancel`"
                );
            }
        }

        if let Fence::Closed { store, .. } = self.fence
            && let Ok(Ok((source, standby))) = timeout(
                LOOK_TIMEOUT,
                try_join(store.view(), self.follower.standby.view()),
            )
            .await
            && let Some(reason) = self.options.accepted.of_clients(&source, &standby)
        {
            bail!("{STILL_FENCED}: {reason}");
        }

        say("step 5 of 5: opening the standby");
        let mut waiting = Waiting::default();
        while let Err(error) = self
            .follower
            .standby
            .set_at(complete, serving, guard::expected(revision))
            .await
        {
            waiting.after(error).await.map_err(explain_change)?;
            if let Some(members) = &mut self.members {
                ensure!(
                    members.running().await.is_empty(),
                    "etcd runs again, and the standby may have opened; keep etcd fenced until `migrate status` tells"
                );
            }
        }
        Ok(())
    }
}

fn explain_change(error: Error) -> Error {
    match failure(&error) {
        Failure::Changed => anyhow!(
            "another command has cancelled this switch or taken it over, or the fence was lifted; see `migrate status`"
        ),
        _ => error,
    }
}
