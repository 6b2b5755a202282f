//! `mainstay pod shrink`: before an upgrade, a rollback or a sync deletes pods, removes their members. If it fails, the tool
//! changes nothing.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use mainstay_client::cluster;
use mainstay_proto::peer::MembersResponse;
use mainstay_raft::Dialler;
use tokio::time::timeout;

use super::config::{CALL_TIMEOUT, Config, Member};
use super::setup_port::is_empty;
use super::{Waiting, join_pause};

/// Shorter than the deadline of the Job, at which Kubernetes deletes the pod with its log. Longer than a name server's cache.
const WAIT_MAX: Duration = Duration::from_secs(40);

/// A member of the cluster, and what will become of its pod.
#[derive(Clone, Copy, Debug)]
struct Seat {
    id: u64,
    is_voter: bool,
    is_running: bool,
    is_leaving: bool,
}

/// `may_have_data` is false if it is known that no cluster has been started yet.
pub async fn run(config: &Config, count: usize, may_have_data: bool) -> Result<()> {
    if config.members.len() <= count {
        return Ok(());
    }
    let dialler = config.dialler()?;
    let mut waiting = Waiting::default();
    let attempts = async {
        while let Err(error) = remove(config, &dialler, count, may_have_data).await {
            waiting.because(format!("{error:#}")).await;
        }
    };
    let ended = timeout(WAIT_MAX, attempts).await;
    ended.with_context(|| format!("cannot lower replicaCount to {count}: {}", waiting.reason))
}

async fn remove(
    config: &Config,
    dialler: &Dialler,
    count: usize,
    may_have_data: bool,
) -> Result<()> {
    let answers = join_all(config.members.iter().map(|member| member.cluster(dialler))).await;
    let answers = Vec::from_iter(answers.into_iter().map(Result::ok));
    if answers.iter().all(Option::is_none) {
        return match may_have_data {
            true => check_all_empty(&config.members, dialler).await,
            false => Ok(()),
        };
    }
    let client = config.connect(CALL_TIMEOUT).await;
    let client = client.context("the cluster does not serve, so no member can be removed")?;
    let plan = async || {
        let list = client.cluster().members().await?;
        let seat = |row| seat(row, list.cluster_id, &config.members, &answers, count);
        removals(Vec::from_iter(list.members.iter().map(seat)), count)
    };
    // The quorum may need a member that is about to join, so the pause begins only when the removal is possible.
    plan().await?;
    let _pause = join_pause::begin(&client).await?;
    for id in plan().await? {
        client.cluster().remove(id).await?;
        println!("removed member {id:x}; if its pod stays, delete the pod so that it joins again");
    }
    Ok(())
}

/// A member that does not answer may have the only copy of the data.
async fn check_all_empty(members: &[Member], dialler: &Dialler) -> Result<()> {
    for member in members {
        ensure!(
            is_empty(member, dialler).await,
            "no member runs, and {} may have data",
            member.name
        );
    }
    Ok(())
}

fn seat(
    row: &cluster::Member,
    cluster: u64,
    members: &[Member],
    answers: &[Option<MembersResponse>],
    count: usize,
) -> Seat {
    let is_at = |member: &Member| row.peer_urls.contains(&member.peer_url);
    let ordinal = members.iter().position(is_at);
    let answer = ordinal.and_then(|ordinal| answers.get(ordinal)?.as_ref());
    let answer = answer.filter(|answer| answer.cluster == cluster);
    // The API lists a member as a voter while it still waits for the log. The member itself knows better.
    let own_row = answer.and_then(|answer| answer.members.iter().find(|it| it.id == row.id));
    Seat {
        id: row.id,
        is_voter: !row.is_learner,
        is_running: own_row.is_some_and(|own| own.is_voter),
        is_leaving: ordinal.is_some_and(|ordinal| ordinal >= count),
    }
}

/// The members to remove, in order. Those that are down go first, because the quorum may need the others until then.
fn removals(seats: Vec<Seat>, count: usize) -> Result<Vec<u64>> {
    let (mut leaving, staying): (Vec<Seat>, Vec<Seat>) =
        seats.into_iter().partition(|seat| seat.is_leaving);
    let voters = staying.iter().filter(|seat| seat.is_voter);
    let size = voters.clone().count().max(count);
    let running = voters.filter(|seat| seat.is_running).count();
    ensure!(
        leaving.is_empty() || running > size / 2,
        "only {running} of the {size} members that stay are running with their data, which is no quorum"
    );
    leaving.sort_by_key(|seat| seat.is_running);
    Ok(Vec::from_iter(leaving.iter().map(|seat| seat.id)))
}

#[test]
fn members_are_removed_only_if_a_quorum_with_data_stays() {
    // Each letter is the pod with that ordinal: its member Runs, is Down, or is Not in the cluster.
    let plan = |pods: &str, count: usize| {
        let listed = (0_u64..).zip(pods.chars().enumerate());
        let seats = listed.filter(|(_, (_, pod))| *pod != 'N');
        let seats = seats.map(|(id, (ordinal, pod))| Seat {
            id,
            is_voter: true,
            is_running: pod == 'R',
            is_leaving: ordinal >= count,
        });
        removals(Vec::from_iter(seats), count).ok()
    };
    assert_eq!(plan("RRR", 1), Some(vec![1, 2]));
    assert_eq!(plan("RRD", 1), Some(vec![2, 1]));
    assert_eq!(plan("RDRRD", 3), Some(vec![4, 3]));
    assert_eq!(plan("RNNNN", 3), Some(vec![]));
    for (pods, count) in [("DRR", 1), ("NRR", 1), ("RDDRR", 3), ("RNNRR", 3)] {
        assert_eq!(plan(pods, count), None, "{pods}");
    }
}
