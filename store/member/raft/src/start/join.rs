//! Joins a running cluster: a member without data asks another member for the member list. The joining
//! member finds itself in the list by its peer URLs, and so learns its id.
//!
//! The rules are etcd's: the members of the cluster must match those of `--initial-cluster`, either
//! by the text of their URLs or by the addresses that the URLs resolve to. There is one more rule: if a member has
//! run before and has lost its data, it cannot join. It may have forgotten votes and entries that a quorum relied on.

use std::time::Duration;

use mainstay_ids::{ClusterId, MemberId};
use mainstay_proto::peer;
use mainstay_transport::Resolver;
use tokio::time::{Instant, timeout};

use crate::membership::identity::{Identity, InitialCluster};
use crate::membership::same_urls::{RESOLVE_TIMEOUT, UrlComparison, compare_text, same_urls};
use crate::peer::handshake::{Dialler, fetch_members};
use crate::peer::protocol::OlderMember;
use crate::peer::rehearsal::is_rehearsal;
use crate::types::Peer;

/// Timeout of one request to one member.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    #[error(
        "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs ({0})"
    )]
    Unreachable(String),
    #[error("error validating peerURLs {members}: {reason}")]
    Mismatch { members: String, reason: String },
    #[error(
        "member {member} has already been bootstrapped, but its data directory is empty; \
         remove it from the cluster and add it again"
    )]
    AlreadyBootstrapped { member: MemberId },
    #[error("member {0} is not in the initial cluster")]
    NotListed(String),
    #[error(transparent)]
    OlderMember(OlderMember),
}

/// Asks the other members of `initial` one after the other, and returns the identity of member
/// `name` in their cluster.
pub async fn join(
    initial: &InitialCluster,
    name: &str,
    dialler: &Dialler,
) -> Result<Identity, JoinError> {
    let own_peer = initial.members.iter().find(|peer| peer.name == name);
    let own_peer = own_peer.ok_or_else(|| JoinError::NotListed(name.to_owned()))?;
    let mut urls: Vec<&String> = initial
        .members
        .iter()
        .filter(|peer| peer.name != name)
        .flat_map(|peer| &peer.peer_urls)
        .collect();
    urls.sort();
    let mut last_error = "the initial cluster has no other member".to_owned();
    for url in urls {
        match timeout(
            dialler.pace.stretch(REQUEST_TIMEOUT),
            fetch_members(dialler, url),
        )
        .await
        {
            Ok(Ok(list)) => match identify(initial, own_peer, &list, &dialler.resolver).await {
                // A rehearsal may run at the URL of a replica.
                Err(error) if is_rehearsal(ClusterId(list.cluster)) => {
                    last_error = error.to_string()
                }
                identity => return identity,
            },
            Ok(Err(error)) => last_error = error.to_string(),
            Err(_) => last_error = format!("{url} did not respond in time"),
        }
    }
    let older = dialler.older_members.running();
    Err(older.map_or(JoinError::Unreachable(last_error), JoinError::OlderMember))
}

async fn identify(
    initial: &InitialCluster,
    own_peer: &Peer,
    list: &peer::MembersResponse,
    resolver: &Resolver,
) -> Result<Identity, JoinError> {
    let mismatch = |reason: String| JoinError::Mismatch {
        members: describe(list),
        reason,
    };
    if list.members.len() != initial.members.len() {
        return Err(mismatch("member count is unequal".to_owned()));
    }
    let deadline = Instant::now() + RESOLVE_TIMEOUT;
    let mut own_row = None;
    for member in &list.members {
        let peer = find_peer(initial, member, resolver, deadline).await;
        let peer = peer.map_err(|reason| {
            let urls = member.peer_urls.join(" ");
            mismatch(format!(
                "PeerURLs: no match found for existing member ({:x}, [{urls}]){reason}",
                member.id
            ))
        })?;
        if peer.name == own_peer.name {
            own_row = Some(member);
        }
    }
    let row = own_row.ok_or_else(|| mismatch("this member is not in the cluster".to_owned()))?;
    if row.is_voter || !row.name.is_empty() {
        return Err(JoinError::AlreadyBootstrapped {
            member: MemberId(row.id),
        });
    }
    Ok(Identity {
        member: MemberId(row.id),
        cluster: ClusterId(list.cluster),
    })
}

/// Finds the entry of `initial` that matches a member of the cluster. Compares the text of the URLs first, and resolves host
/// names only if that finds no entry: the name of a stopped member might not resolve. The error contains the last resolver
/// error, if any.
async fn find_peer<'a>(
    initial: &'a InitialCluster,
    member: &peer::MemberRow,
    resolver: &Resolver,
    deadline: Instant,
) -> Result<&'a Peer, String> {
    let compare = |peer: &&Peer| compare_text(&peer.peer_urls, &member.peer_urls);
    let mut peers = initial.members.iter();
    if let Some(peer) = peers.find(|peer| compare(peer) == UrlComparison::Same) {
        return Ok(peer);
    }
    let mut reason = String::new();
    for peer in initial.members.iter() {
        match same_urls(&peer.peer_urls, &member.peer_urls, resolver, deadline).await {
            Ok(true) => return Ok(peer),
            Ok(false) => {}
            Err(error) => reason = format!(", last resolver error ({error})"),
        }
    }
    Err(reason)
}

fn describe(list: &peer::MembersResponse) -> String {
    let members = list.members.iter().map(|row| {
        let urls = row.peer_urls.join(" ");
        format!("&{{{:x} [{urls}]}}", row.id)
    });
    let members: Vec<String> = members.collect();
    format!(
        "{{ClusterID:{:x} Members:[{}]}}",
        list.cluster,
        members.join(" ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses IP addresses, so that no name server is needed.
    fn url(name: &str) -> String {
        format!("http://10.0.0.{}:2380", name.as_bytes()[0])
    }

    fn peer_of(name: &str) -> Peer {
        Peer {
            name: name.into(),
            peer_urls: vec![url(name)],
            joining: false,
            lasting: false,
        }
    }

    fn row(name: &str, id: u64, started: bool) -> peer::MemberRow {
        peer::MemberRow {
            id,
            name: if started { name.into() } else { String::new() },
            peer_urls: vec![url(name)],
            learner: false,
            is_voter: started,
        }
    }

    fn members_response(members: Vec<peer::MemberRow>) -> peer::MembersResponse {
        peer::MembersResponse {
            cluster: 77,
            members,
            ..peer::MembersResponse::default()
        }
    }

    async fn identify_b(members: Vec<peer::MemberRow>) -> Result<Identity, String> {
        let resolver = Resolver::system().unwrap();
        let initial = InitialCluster {
            members: vec![peer_of("a"), peer_of("b")],
            token: String::new(),
        };
        let own_peer = peer_of("b");
        let found = identify(&initial, &own_peer, &members_response(members), &resolver).await;
        found.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_member_finds_itself_by_its_urls() {
        let identity = identify_b(vec![row("a", 1, true), row("b", 2, false)]).await;
        let identity = identity.unwrap();
        assert_eq!(
            (identity.member, identity.cluster),
            (MemberId(2), ClusterId(77))
        );
    }

    #[tokio::test]
    async fn a_different_member_list_or_lost_data_is_refused() {
        let unequal = identify_b(vec![row("a", 1, true)]).await.unwrap_err();
        assert!(unequal.ends_with("member count is unequal"), "{unequal}");
        let other = identify_b(vec![row("a", 1, true), row("c", 3, false)])
            .await
            .unwrap_err();
        let expected = "no match found for existing member (3, [http://10.0.0.99:2380])";
        assert!(other.ends_with(expected), "{other}");
        let wiped = identify_b(vec![row("a", 1, true), row("b", 2, true)])
            .await
            .unwrap_err();
        assert!(wiped.contains("has already been bootstrapped"), "{wiped}");
    }
}
