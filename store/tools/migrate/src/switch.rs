//! `migrate switch`: fences the source, copies the rest, and opens the standby.

mod command;
mod finish;
mod guard;
mod prepare;
mod stop;
mod undo;

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, Error, Result, anyhow, bail, ensure};
use clap::Args;
use futures::future::try_join;
use mainstay_proto::admin::{StandbyState, standby_state::Phase};
use mainstay_proto::phases::Step;
use tokio::time::{Instant, sleep, timeout};

use self::command::Processes;
pub use self::finish::finish_earlier;
use self::finish::retire;
use self::guard::{Expected, Watched};
use self::prepare::{Prepared, prepare};
use self::stop::Stop;
use crate::calls::Failure;
use crate::check::Accepted;
use crate::etcd::Members;
use crate::fence::Fence;
use crate::follower::Follower;
use crate::leases::Ttls;
use crate::planted::Fault;
use crate::report::{failure, retry, say};
use crate::signals::Signals;
use crate::store::{digest, next};
use crate::{Scratch, SourceFlags, Target};

/// Nobody expects a fence long after the command has begun to wait.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// For a look at a cluster that the outcome does not depend on.
const LOOK_TIMEOUT: Duration = Duration::from_secs(2);
const OPEN_TIMEOUT: Duration = Duration::from_secs(60);
const MAY_BE_OPEN: &str =
    "the standby may have opened; keep the source fenced until `migrate status` tells";
const STILL_FENCED: &str = "the standby is not open, and the source may be fenced; run `migrate switch` again, or `migrate cancel`";
const UNWATCHED: &str = "an earlier switch has copied everything, but has not seen the source stop. Start the source, which stays fenced, and switch again. Or, if nobody has lifted the fence or changed users since, run `migrate open --force --keep-revision`";

#[derive(Debug, Args)]
pub struct SwitchOptions {
    #[command(flatten)]
    stop: Stop,
    /// Lifts the fence again if the last changes are not copied after this time.
    #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..))]
    copy_timeout: u32,
    #[command(flatten)]
    accepted: Accepted,
    #[command(flatten)]
    scratch: Scratch,
}

/// What the state of a standby keeps of --from-endpoints.
pub fn digest_of_endpoints(from: &SourceFlags) -> Result<u64> {
    let mut urls = from
        .server()
        .context("name the source with --from-endpoints")?
        .endpoints();
    urls.sort();
    Ok(digest(&urls.join(",")))
}

pub async fn switch(from: &SourceFlags, target: &Target, options: &SwitchOptions) -> Result<()> {
    let endpoints = digest_of_endpoints(from)?;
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
    };
    let claim = Step::Claim {
        fence: number,
        endpoints: if is_etcd { endpoints } else { 0 },
    };
    let claimed = timeout(CATCH_UP_TIMEOUT, switch.enter(claim, 0)).await;
    claimed.context("the target has no quorum")??;
    switch.run().await
}

struct Switch<'a> {
    follower: &'a Follower,
    fence: Fence<'a>,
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

    async fn enter(&mut self, step: Step, revision: i64) -> Result<()> {
        let old = self.state();
        let new = next(old, step)?;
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
        let mut signals = Signals::catch()?;
        let began = Instant::now();
        let copied = timeout(
            Duration::from_secs(self.options.copy_timeout.into()),
            signals.beside(follower.beside(self.fence_and_copy())),
        )
        .await;
        let (revision, watched) = match copied.unwrap_or_else(|_| {
            Err(anyhow!(
                "the last changes were not copied within --copy-timeout. A stalled request could still fence the source, so look at `migrate status` later"
            ))
        }) {
            Ok(copied) => copied,
            Err(error) => bail!("{error:#}. {}", self.undo_copy().await),
        };
        self.stop(revision, watched, &mut signals).await?;
        self.open(revision, &mut signals).await?;
        say(format_args!(
            "the standby has opened at revision {revision}; writes paused for {:.2} s",
            began.elapsed().as_secs_f64()
        ));
        if let Fence::Closed { store, closed, .. } = self.fence
            && let Err(error) = retire(store, closed, &follower.standby).await
        {
            ensure!(
                !self.source_serves().await,
                "the source and the target both serve; keep clients away from one of them"
            );
            say(format_args!(
                "note: run this command again with the members of the source, to tell the old copy that it has a successor: {error:#}"
            ));
        }
        Ok(())
    }

    /// Returns the last revision.
    async fn fence_and_copy(&mut self) -> Result<(i64, Vec<Watched>)> {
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
        self.enter(Step::Hold, 0).await?;

        say("step 3 of 5: copying the last changes");
        let revision = follower.catch_up().await?;
        let clients = self
            .members
            .as_ref()
            .map_or(&[][..], |members| &members.clients);
        let ((), _, watched) = tokio::try_join!(
            follower.copy_leases(Ttls::OfNewLeases),
            follower.copy_compaction(),
            guard::baseline(follower, clients)
        )?;
        if let (Fence::Alarm { etcd, .. }, Some(members)) = (&self.fence, &self.members) {
            members
                .roster
                .ensure_has(&etcd.client.cluster().members().await?)?;
            guard::ensure_fenced(etcd).await?;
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
        follower.copy_users_version().await?;
        self.enter(Step::Finish, guard::expected(revision)).await?;
        Ok((revision, watched))
    }

    async fn stop(
        &mut self,
        revision: i64,
        watched: Vec<Watched>,
        signals: &mut Signals,
    ) -> Result<()> {
        say("step 4 of 5: stopping the source");
        let clients = self.members.as_ref().map(|members| Expected {
            watched,
            roster: members.roster.clone(),
            may_have_3_5: members.may_have_3_5,
        });
        let mut processes = Processes::default();
        let stopped = signals.beside(self.options.stop.run(
            &mut processes,
            &self.options.scratch,
            self.members.as_mut(),
        ));
        let guarded = guard::beside(self.follower, &self.fence, clients, revision, stopped).await;
        let is_breach = guarded.is_err();
        let finish = async {
            guarded??;
            self.compare_clients().await?;
            processes.release().await
        };
        let Err(error) = finish.await else {
            return Ok(());
        };
        say("step 4 has failed; looking whether the fence can be lifted");
        processes.kill().await.context(STILL_FENCED)?;
        bail!("{error:#}. {}", self.undo_stop(is_breach).await?)
    }

    async fn compare_clients(&self) -> Result<()> {
        if let Fence::Closed { store, .. } = self.fence
            && let Ok(Ok((source, standby))) = timeout(
                LOOK_TIMEOUT,
                try_join(store.view(), self.follower.standby.view()),
            )
            .await
            && let Some(reason) = self.options.accepted.of_clients(&source, &standby)
        {
            bail!(reason);
        }
        Ok(())
    }

    async fn open(&mut self, revision: i64, signals: &mut Signals) -> Result<()> {
        say("step 5 of 5: opening the standby");
        let complete = self.state();
        let serving = next(complete, Step::Open)?;
        let standby = &self.follower.standby;
        let open = retry(|| standby.set_at(complete, serving, guard::expected(revision)));
        // The user may give the target up for lost, and let the source serve again.
        let guarded = async {
            tokio::select! {
                opened = timeout(OPEN_TIMEOUT, open) => opened.context("the target does not answer"),
                Err(error) = self.until_source_returns() => Err(error),
            }
        };
        signals
            .beside(guarded)
            .await
            .context(MAY_BE_OPEN)?
            .map(drop)
            .map_err(explain_change)
    }

    async fn until_source_returns(&mut self) -> Result<Infallible> {
        loop {
            sleep(guard::FENCE_INTERVAL).await;
            match &mut self.members {
                _ if Fault::OpenWhileEtcdRuns.is_planted() => {}
                Some(members) => self.options.stop.ensure_stopped(members).await?,
                None => ensure!(!self.source_serves().await, "the source serves again"),
            }
        }
    }

    async fn source_serves(&self) -> bool {
        let Fence::Closed { store, .. } = self.fence else {
            return false;
        };
        !Fault::NoFence.is_planted()
            && matches!(timeout(LOOK_TIMEOUT, store.view()).await, Ok(Ok(view)) if !view.state.is_standby())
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
