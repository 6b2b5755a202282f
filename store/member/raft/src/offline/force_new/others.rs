//! Asks the other members before a forced start removes them.

use std::collections::BTreeSet;
use std::io;

use futures::future::join_all;
use mainstay_proto::peer::{MembersResponse, Membership, Node};
use mainstay_wal::EntryId;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout};

use crate::membership::identity::Identity;
use crate::membership::own_urls::{ANSWER_TIMEOUT, DEFAULT_URL};
use crate::membership::same_urls::same_urls;
use crate::peer::handshake::{Dialler, fetch_members};
use crate::start::Settings;

/// Whether the other members reach this process at the member's URLs.
#[derive(PartialEq)]
pub enum Place {
    Listed,
    Copy,
}

/// Fails if the other members have a quorum, or if one of them runs and has a later log than `last`. A copy at another
/// URL may always continue: it removes nobody, because nobody connects to it.
pub async fn ensure_lost(
    membership: &Membership,
    own: &Node,
    last: EntryId,
    settings: &Settings,
    dialler: &Dialler,
) -> io::Result<Place> {
    let running = running_members(membership, settings.identity, dialler).await;
    let objection = objection(membership, &running, last);
    let advertised = &settings.advertised_urls;
    let is_advertised = same_urls(
        advertised,
        &own.peer_urls,
        &dialler.resolver,
        Instant::now(),
    )
    .await;
    if objection.is_none() && is_advertised == Ok(true) {
        return Ok(Place::Listed);
    }
    let has_other_urls = is_advertised == Ok(false) && advertised != &[DEFAULT_URL];
    match (place(own, has_other_urls, dialler).await, objection) {
        (Place::Listed, Some(objection)) => Err(io::Error::other(objection)),
        (place, _) => Ok(place),
    }
}

/// A silent member may hang, or may be forced at this moment too. So this member asks twice more for each silent one with a
/// lower id. Of several forced members, the one with the lowest id then starts first, and the others see its quorum.
async fn running_members<'a>(
    membership: &'a Membership,
    own: Identity,
    dialler: &Dialler,
) -> Vec<(&'a Node, MembersResponse)> {
    let mut repeats = 0;
    loop {
        let others = membership.nodes.iter().filter(|node| node.id != own.member);
        let urls = others.flat_map(|node| node.peer_urls.iter().map(move |url| (node, url)));
        let asked = Vec::from_iter(urls).into_iter();
        let answers =
            join_all(asked.map(async |(node, url)| (node, ask(dialler, url).await))).await;
        let silent = answers
            .iter()
            .filter(|(node, answer)| answer.is_err() && node.id < own.member);
        if repeats >= 2 * BTreeSet::from_iter(silent.map(|(node, _)| node.id)).len() {
            let lists = answers
                .into_iter()
                .filter_map(|(node, answer)| Some((node, answer.ok()??)));
            // A member with an empty directory has no list.
            return Vec::from_iter(
                lists.filter(|(_, list)| list.cluster == own.cluster && !list.members.is_empty()),
            );
        }
        tracing::info!("some members do not answer; asking them again before the forced start");
        repeats += 1;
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
             without the flag. If only this member has the right data, first stop all other members"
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

async fn place(own: &Node, has_other_urls: bool, dialler: &Dialler) -> Place {
    let answers = join_all(own.peer_urls.iter().map(|url| ask(dialler, url))).await;
    // This process has opened its port, but does not answer yet.
    let is_here = answers.iter().any(Result::is_err);
    let is_elsewhere = has_other_urls || answers.iter().flatten().any(Option::is_some);
    match is_elsewhere && !is_here {
        true => Place::Copy,
        false => Place::Listed,
    }
}

/// `None` if the connection fails.
async fn ask(dialler: &Dialler, url: &str) -> Result<Option<MembersResponse>, Elapsed> {
    let limit = dialler.pace.stretch(ANSWER_TIMEOUT);
    timeout(limit, fetch_members(dialler, url))
        .await
        .map(Result::ok)
}

#[cfg(test)]
mod tests {
    use mainstay_proto::peer::{LogId, Voters};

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
