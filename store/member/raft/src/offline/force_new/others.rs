//! Asks the other members before a forced start removes them.

use std::io;

use futures::future::join_all;
use mainstay_proto::peer::{MembersResponse, Membership, Node};
use mainstay_wal::EntryId;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout};

use crate::membership::own_urls::{ANSWER_TIMEOUT, DEFAULT_URL};
use crate::membership::same_urls::same_urls;
use crate::peer::handshake::{Dialler, fetch_members};
use crate::start::Settings;

/// Fails if the other members have a quorum, or if one of them runs and has a later log than `last`. A copy at another
/// URL may always continue: it removes nobody, because nobody connects to it.
pub async fn ensure_lost(
    membership: &Membership,
    own: &Node,
    last: EntryId,
    settings: &Settings,
    dialler: &Dialler,
) -> io::Result<()> {
    let others = membership.nodes.iter().filter(|node| node.id != own.id);
    let answers = join_all(others.map(async |node| {
        let answers = join_all(node.peer_urls.iter().map(|url| ask(dialler, url))).await;
        let mut lists = answers.into_iter().flatten().flatten();
        // A member with an empty directory has no list.
        let list = lists
            .find(|list| list.cluster == settings.identity.cluster && !list.members.is_empty())?;
        Some((node, list))
    }));
    let running = Vec::from_iter(answers.await.into_iter().flatten());
    match objection(membership, &running, last) {
        Some(objection) if !is_copy(own, settings, dialler).await => {
            Err(io::Error::other(objection))
        }
        _ => Ok(()),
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
            "the other members run and have a quorum, and this member would remove them. Start it without the flag, or replace it. \
             To give up the cluster, first stop all members"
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

/// Whether the other members do not reach this process at the member's URLs.
async fn is_copy(own: &Node, settings: &Settings, dialler: &Dialler) -> bool {
    let answers = join_all(own.peer_urls.iter().map(|url| ask(dialler, url))).await;
    // This process has opened its port, but does not answer yet.
    if answers.iter().any(Result::is_err) {
        return false;
    }
    let advertised = &settings.advertised_urls;
    let has_other_urls = advertised != &[DEFAULT_URL]
        && same_urls(
            advertised,
            &own.peer_urls,
            &dialler.resolver,
            Instant::now(),
        )
        .await
            == Ok(false);
    has_other_urls || answers.iter().flatten().any(Option::is_some)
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
