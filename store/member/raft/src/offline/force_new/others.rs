//! Asks the other members before a forced start removes them.

use std::cmp::Reverse;
use std::time::Duration;

use futures::future::join_all;
use mainstay_ids::{ClusterId, MemberId};
use mainstay_proto::peer::{LogId, MembersResponse, Membership, Node};
use mainstay_wal::EntryId;
use tokio::time::{Instant, sleep, timeout};

use super::announce::announce;
use super::consent::Start;
use crate::membership::identity::Identity;
use crate::membership::own_urls::{ANSWER_TIMEOUT, DEFAULT_URL};
use crate::membership::same_urls::same_urls;
use crate::peer::handshake::{Dialler, fetch_members_of};
use crate::process::random;
use crate::start::{Parts, Settings};

const ROUND_PAUSE: Duration = Duration::from_millis(200);

/// Whether the other members reach this process at the member's URLs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// It answers there.
    Confirmed,
    /// Nothing says otherwise.
    Assumed,
    /// It removes nobody, because nobody connects to it.
    Copy,
}

pub struct Findings {
    pub place: Place,
    /// The other members have a quorum, or one of them runs and has a later log or is too old to say.
    pub objection: Option<String>,
}

pub async fn ask_all(start: &Start<'_>, settings: &Settings, parts: &Parts) -> Findings {
    let (dialler, process) = (&parts.dialler, random::number());
    let Start { own, last, .. } = *start;
    let check = async {
        let (objection, answers) = tokio::join!(
            find_objection(start, settings.identity, dialler),
            ask(dialler, MemberId(own.id), own)
        );
        let advertised = &settings.advertised_urls;
        let is_advertised = same_urls(
            advertised,
            &own.peer_urls,
            &dialler.resolver,
            Instant::now(),
        )
        .await;
        let has_other_urls = is_advertised == Ok(false) && advertised != &[DEFAULT_URL];
        let place = if answers
            .iter()
            .any(|list| list.forced_process == Some(process))
        {
            Place::Confirmed
        } else if objection.is_none() && is_advertised == Ok(true) {
            Place::Assumed
        } else if has_other_urls || !answers.is_empty() {
            Place::Copy
        } else {
            Place::Assumed
        };
        Findings { place, objection }
    };
    let announcement = MembersResponse {
        cluster: settings.identity.cluster.0,
        last_log: Some(LogId {
            term: last.term,
            index: last.index,
        }),
        forced_process: Some(process),
        ..MembersResponse::default()
    };
    tokio::select! {
        findings = check => findings,
        never = announce(&parts.peer_listeners, &announcement, &dialler.older_members) => match never {},
    }
}

/// Of members that are forced at the same time, the one with the latest log and then the lowest id goes first. It waits until
/// the others have given up or started, because they may have asked before it listened.
async fn find_objection(start: &Start<'_>, own: Identity, dialler: &Dialler) -> Option<String> {
    let Start {
        membership, last, ..
    } = *start;
    loop {
        let others = membership
            .nodes
            .iter()
            .filter(|node| MemberId(node.id) != own.member);
        let answers = join_all(others.map(async |node| {
            let mut lists = ask(dialler, own.member, node).await.into_iter();
            // A member with an empty directory has no list.
            let has_data =
                |list: &MembersResponse| list.forced_process.is_some() || !list.members.is_empty();
            Some((
                node,
                lists.find(|list| ClusterId(list.cluster) == own.cluster && has_data(list))?,
            ))
        }));
        let answers = answers.await.into_iter().flatten();
        let answers = answers.filter(|(_, list)| !start.overrules(list));
        let (forced, running): (Vec<_>, Vec<_>) =
            answers.partition(|(_, list)| list.forced_process.is_some());
        let first = forced.iter().find(|(node, list)| {
            let end = list.last_log.unwrap_or_default();
            (end.term, end.index, Reverse(node.id)) > (last.term, last.index, Reverse(own.member.0))
        });
        let rival = first.map(|(node, _)| {
            format!(
                "the member at {} is being forced too, and its log is at least as new. Force only one member",
                node.peer_urls.join(",")
            )
        });
        let older = dialler
            .older_members
            .running()
            .map(|older| older.to_string());
        let objection = older.or(objection(membership, &running, last)).or(rival);
        if objection.is_some() || forced.is_empty() {
            return objection;
        }
        sleep(ROUND_PAUSE).await;
    }
}

fn objection(
    membership: &Membership,
    running: &[(&Node, MembersResponse)],
    last: EntryId,
) -> Option<String> {
    let is_running = |id: &&u64| running.iter().any(|(node, _)| node.id == **id);
    let mut configs = membership.configs.iter();
    let are_majority =
        configs.any(|voters| voters.ids.iter().filter(is_running).count() > voters.ids.len() / 2);
    if are_majority || running.iter().any(|(_, list)| list.has_quorum) {
        return Some(
            "the other members run and have a quorum, and this member would remove them. If they have the right data, start it \
             without the flag. If only this member has the right data, first stop all other members. To move the voters without loss, use \
             `mainstay replica switch`"
                .to_owned(),
        );
    }
    running.iter().find_map(|(node, list)| {
        let (term, index) = list.last_log.map_or((last.term, list.applied_index), |end| (end.term, end.index));
        ((term, index) > (last.term, last.index)).then(|| {
            format!(
                "the member at {} runs, and has entries that this one lacks: it has log index {index} of term {term}, and this \
                 member has log index {} of term {}. Start this member without the flag. Or stop all members, and force the one with the \
                 highest term, and then the highest index",
                node.peer_urls.join(","),
                last.index,
                last.term
            )
        })
    })
}

/// The answers from the URLs of `node`.
async fn ask(dialler: &Dialler, own_id: MemberId, node: &Node) -> Vec<MembersResponse> {
    let limit = dialler.pace.stretch(ANSWER_TIMEOUT);
    let urls = node.peer_urls.iter();
    let answers = join_all(urls.map(|url| {
        timeout(
            limit,
            fetch_members_of(dialler, url, own_id, MemberId::NONE),
        )
    }))
    .await;
    Vec::from_iter(answers.into_iter().flatten().flatten())
}

#[cfg(test)]
mod tests {
    use mainstay_proto::peer::Voters;

    use super::*;

    #[test]
    fn a_quorum_or_a_later_log_stops_a_forced_start() {
        let node = |id| Node {
            id,
            ..Node::default()
        };
        let membership = Membership {
            configs: vec![Voters { ids: vec![1, 2, 3] }],
            nodes: [1, 2, 3, 4].map(node).to_vec(),
        };
        let objects = |running: &[(usize, u64, u64, bool)]| {
            let answer = |&(id, term, index, has_quorum): &(usize, u64, u64, bool)| {
                let list = MembersResponse {
                    last_log: Some(LogId { term, index }),
                    has_quorum,
                    ..MembersResponse::default()
                };
                (&membership.nodes[id - 1], list)
            };
            let running = Vec::from_iter(running.iter().map(answer));
            objection(&membership, &running, EntryId { term: 5, index: 50 }).is_some()
        };
        assert!(
            objects(&[(2, 5, 50, false), (3, 5, 49, false)]),
            "a majority"
        );
        assert!(objects(&[(2, 5, 50, true)]), "one that reaches its leader");
        assert!(objects(&[(2, 5, 51, false)]), "a higher index");
        assert!(objects(&[(2, 6, 40, false)]), "a higher term");
        assert!(!objects(&[]));
        assert!(
            !objects(&[(2, 4, 99, false)]),
            "a longer log of an older term"
        );
        assert!(
            !objects(&[(2, 5, 50, false), (4, 5, 50, false)]),
            "a voter and a learner"
        );
    }
}
