//! Watches a fenced source until it has stopped. Anybody with root can lift the fence, and etcd's users can change behind it.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use mainstay_client::{Client, Error};
use mainstay_proto::admin::StandbyState;
use mainstay_proto::etcdserverpb::{AlarmResponse, ResponseHeader};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::LOOK_TIMEOUT;
use crate::calls::etcd as calls;
use crate::etcd::{Etcd, Roster};
use crate::fence::Fence;
use crate::follower::Follower;
use crate::planted::Fault;
use crate::report::retry;
use crate::store::Store;

const RETRY_PAUSE: Duration = Duration::from_millis(10);
/// Each member tests the effect of the fence. etcd logs a warning for each test.
pub const FENCE_INTERVAL: Duration = Duration::from_millis(100);
const USERS_WRITTEN: &str =
    "somebody has written to the users or roles of etcd, so they may have changed";
const LIFTED: &str = "somebody has lifted the fence";

type State = Result<Option<(ResponseHeader, u64)>, Error>;

/// A member of etcd. After old bugs, members can have the same users at different versions.
pub struct Watched {
    client: Client,
    users_version: u64,
}

/// What must not change in etcd until it has stopped.
pub struct Expected {
    pub watched: Vec<Watched>,
    pub roster: Roster,
    pub may_have_3_5: bool,
}

/// Reads the version at which each member has the users of the standby.
pub async fn baseline(follower: &Follower, members: &[Client]) -> Result<Vec<Watched>> {
    loop {
        let compared = follower.users.version();
        let states = join_all(members.iter().map(calls::users_version)).await;
        retry(|| follower.users.compare_if_written()).await?;
        if follower.users.version() == compared {
            let watched = members.iter().zip(states).map(|(client, state)| Watched {
                client: client.clone(),
                users_version: state
                    .ok()
                    .flatten()
                    .map_or(compared, |(_, version)| version),
            });
            return Ok(watched.collect());
        }
    }
}

/// The revision that the standby must have.
pub fn expected(revision: i64) -> i64 {
    if Fault::NoFence.is_planted() {
        0
    } else {
        revision
    }
}

/// Call this after the last copy. A quick stop command could end etcd before [`beside`] gets its first answer.
pub async fn ensure_fenced(etcd: &Etcd) -> Result<()> {
    ensure!(
        Fault::NoFence.is_planted() || retry(|| etcd.is_fenced()).await?,
        LIFTED
    );
    Ok(())
}

/// Runs `work`. Fails if the source has changed after `revision`, or could have.
pub async fn beside<T>(
    follower: &Follower,
    fence: &Fence<'_>,
    members: Option<Expected>,
    revision: i64,
    work: impl Future<Output = T>,
) -> Result<T> {
    let outcome = match *fence {
        _ if Fault::NoFence.is_planted() => return Ok(work.await),
        Fence::Alarm { etcd, number, .. } => tokio::select! {
            biased;
            Err(breach) = watch_etcd(etcd, number, members, revision) => return Err(breach),
            outcome = work => outcome,
        },
        Fence::Closed { store, closed, .. } => {
            let outcome = tokio::select! {
                outcome = work => outcome,
                () = until_reopened(store, closed) => bail!(LIFTED),
            };
            ensure!(!is_reopened(store, closed).await, LIFTED);
            outcome
        }
    };
    ensure_final(follower.feed.newest(), revision)?;
    Ok(outcome)
}

/// A source that does not answer is no breach: only `migrate open` opens it without a change of the standby.
async fn is_reopened(store: &Store, closed: StandbyState) -> bool {
    matches!(timeout(LOOK_TIMEOUT, store.view()).await, Ok(Ok(view)) if view.state != closed)
}

async fn until_reopened(store: &Store, closed: StandbyState) {
    while !is_reopened(store, closed).await {
        sleep(FENCE_INTERVAL).await;
    }
}

fn ensure_final(seen: i64, revision: i64) -> Result<()> {
    ensure!(
        seen <= revision,
        "{LIFTED}, and the source has written revision {seen}"
    );
    Ok(())
}

/// No test waits for an earlier one, because a member that is being stopped may never answer. That is no breach.
async fn watch_etcd(
    etcd: &Etcd,
    fence: u64,
    members: Option<Expected>,
    revision: i64,
) -> Result<Infallible> {
    let Expected {
        watched,
        roster,
        may_have_3_5,
    } = members.context("the members of etcd are unknown")?;
    let members = Vec::from_iter(watched.iter().map(|member| member.client.clone()));
    let mut fence_ticks = interval(FENCE_INTERVAL);
    fence_ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let check = |state: State, expected: u64| match state {
        Ok(Some((header, users))) if header.cluster_id == etcd.status.cluster_id => {
            ensure_final(header.revision, revision)?;
            ensure!(users == expected, USERS_WRITTEN);
            Ok(())
        }
        Ok(None) => bail!(USERS_WRITTEN),
        Err(error) if error.is_denied() => bail!("the users of the source have changed: {error}"),
        Ok(Some(_)) | Err(_) => Ok(()),
    };
    let mut users = FuturesUnordered::from_iter(watched.iter().map(|member| {
        ask_without_pause(
            || calls::users_version(&member.client),
            |state| check(state, member.users_version),
        )
    }));
    // Every other change, such as a new lease, needs an earlier one of the alarms.
    let check_alarms = |listed: Result<AlarmResponse, Error>| {
        let is_lifted =
            listed.is_ok_and(|listed| etcd.has_lost_fence(&listed, fence, may_have_3_5));
        ensure!(!is_lifted, LIFTED);
        Ok(())
    };
    let mut alarms = FuturesUnordered::from_iter(
        members
            .iter()
            .map(|member| ask_without_pause(|| calls::alarms(member), check_alarms)),
    );
    let mut denials = FuturesUnordered::from_iter(members.iter().map(until_denied));
    let mut lists = FuturesUnordered::new();
    let mut fences = FuturesUnordered::new();
    loop {
        tokio::select! {
            _ = fence_ticks.tick() => {
                fences.extend(members.iter().map(calls::is_fenced));
                lists.extend(members.iter().map(async |member| member.cluster().members_serializable().await));
            }
            Some(list) = lists.next() => list.map_or(Ok(()), |list| roster.ensure_has(&list))?,
            Some(is_fenced) = fences.next() => ensure!(!matches!(is_fenced, Ok(false)), LIFTED),
            Some(()) = denials.next() => bail!(USERS_WRITTEN),
            Some(Err(breach)) = users.next() => return Err(breach),
            Some(Err(breach)) = alarms.next() => return Err(breach),
        }
    }
}

/// A change is lost if etcd stops before a later call is answered, so one call is always on its way.
async fn ask_without_pause<T, F: Future<Output = Result<T, Error>>>(
    ask: impl Fn() -> F,
    check: impl Fn(Result<T, Error>) -> Result<()>,
) -> Result<Infallible> {
    loop {
        let answer = ask().await;
        let has_failed = answer.is_err();
        check(answer)?;
        if has_failed {
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Sees `auth enable` sooner, unless the command has a certificate of root.
async fn until_denied(member: &Client) {
    loop {
        match calls::is_denied(member).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}
