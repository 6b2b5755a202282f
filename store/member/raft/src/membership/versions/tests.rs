use std::time::{Duration, Instant};

use bytes::BytesMut;
use mainstay_ids::MemberId;
use mainstay_proto::entry::Command;
use mainstay_transport::Resolver;
use prost::Message;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::*;
use crate::member_lists::Members;
use crate::members::cluster;
use crate::node::Node;
use crate::peer::frame::{self, MessageKind, Preamble};
use crate::types::{LogId, Vote};
use crate::{Dialler, MembershipChange, Removal, codec};

const LIMIT: Duration = Duration::from_secs(60);
const LEARNER: MemberId = MemberId(77);

/// A member of another release. It answers probes with these versions, and nothing else.
async fn other_release(listener: TcpListener, versions: peer::Versions) {
    let mut connections = Vec::new();
    while let Ok((mut socket, _)) = listener.accept().await {
        connections.push(AbortOnDropHandle::new(tokio::spawn(async move {
            let offer = frame::read_preamble(&mut socket).await?;
            let (from, to) = (offer.to, offer.from);
            frame::write_preamble(&mut socket, &Preamble { from, to, ..offer }).await?;
            let mut first_data = BytesMut::new();
            let introduction = peer::FirstData::default();
            frame::put_frame(&mut first_data, MessageKind::Probe, 0, &introduction);
            frame::read_frame(&mut socket).await?;
            frame::send(&mut socket, &first_data).await?;
            while let Some(request) = frame::read_frame(&mut socket).await? {
                if request.kind == MessageKind::Probe {
                    let response = peer::ProbeResponse {
                        versions: Some(versions),
                        ..Default::default()
                    };
                    let mut out = BytesMut::new();
                    frame::put_frame(&mut out, request.kind, request.id, &response);
                    frame::send(&mut socket, &out).await?;
                }
            }
            std::io::Result::Ok(())
        })));
    }
}

/// Asks until the learner's versions are the expected ones: on a busy machine a probe can time out.
async fn versions_with(node: &Node, expected: Option<Versions>) -> ClusterVersions {
    let begun = Instant::now();
    loop {
        let versions = node.ask_versions().await;
        if versions.0.get(&LEARNER) == Some(&expected) {
            return versions;
        }
        assert!(begun.elapsed() < LIMIT, "{versions:?}");
        sleep(Duration::from_millis(20)).await;
    }
}

#[test]
fn a_format_is_used_only_if_every_voter_and_learner_knows_it() {
    let member = cluster(1).remove(0);
    member.put("key", LIMIT).unwrap();
    let node = &member.node;
    let newer = Versions {
        protocol: 6,
        format: 5,
        api: (3, 8),
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        socket.set_nonblocking(true).unwrap();
        let add = MembershipChange::Add {
            id: LEARNER,
            peer_urls: vec![format!("http://{}", socket.local_addr().unwrap())],
            role: crate::Role::Learner,
        };
        node.change(add, tokio::time::Instant::now() + LIMIT)
            .await
            .unwrap();
        let run_learner = |versions| {
            let listener = TcpListener::from_std(socket.try_clone().unwrap()).unwrap();
            AbortOnDropHandle::new(tokio::spawn(other_release(listener, versions)))
        };
        let too_old = |member, known| FormatError::TooOld {
            member,
            known,
            needed: 5,
        };
        let after_own_upgrade = |mut versions: ClusterVersions| {
            versions.0.insert(node.member_id(), Some(newer));
            (versions.require_format(5), versions.api())
        };

        let learner = run_learner(newer.encode());
        let versions = versions_with(node, Some(newer)).await;
        assert_eq!(
            versions.require_format(5),
            Err(too_old(node.member_id(), 4))
        );
        assert_eq!(versions.api(), Some((3, 7)));
        assert_eq!(after_own_upgrade(versions), (Ok(()), Some((3, 8))));

        drop(learner);
        let versions = versions_with(node, None).await;
        let unknown = FormatError::Unknown {
            member: LEARNER,
            needed: 5,
        };
        assert_eq!(after_own_upgrade(versions), (Err(unknown), None));

        // The learner goes back to this release.
        let _learner = run_learner(Versions::OWN.encode());
        let versions = versions_with(node, Some(Versions::OWN)).await;
        assert_eq!(
            after_own_upgrade(versions),
            (Err(too_old(LEARNER, 4)), Some((3, 7)))
        );
    });
}

#[test]
fn a_member_tells_its_versions_and_does_not_store_a_newer_command() {
    let member = cluster(1).remove(0);
    member.put("key", LIMIT).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let add = MembershipChange::Add {
        id: LEARNER,
        peer_urls: vec!["http://127.0.0.1:1".to_owned()],
        role: crate::Role::Learner,
    };
    let deadline = tokio::time::Instant::now() + LIMIT;
    runtime.block_on(member.node.change(add, deadline)).unwrap();
    let (node, before) = (&member.node, member.node.status());
    let command = Command {
        format: Versions::OWN.format + 1,
        ..Command::default()
    };
    let id = LogId::new_term_index(before.term + 1, before.last_index + 1);
    let entry = codec::decode_entry(id, KIND_COMMAND.into(), command.encode_to_vec().into());
    let append = AppendRequest {
        vote: Vote::new_committed(before.term + 1, LEARNER),
        prev_log_id: Some(LogId::new_term_index(before.term, before.last_index)),
        leader_commit: None,
        entries: vec![entry.unwrap()],
    };
    runtime.block_on(async {
        let dialler = Dialler::new(
            Resolver::system().unwrap(),
            None,
            std::time::Duration::from_secs(1),
        );
        dialler.own_place.confirm();
        let peers =
            crate::peer::peers::Peers::new(dialler, node.cluster_id(), LEARNER, Removal::default());
        let own = Members::new(LEARNER, &node.0.raft).peer(node.member_id());
        let client = peers.client(node.member_id(), &own.unwrap());
        let probe = peer::ProbeRequest {
            member: LEARNER.0,
            ..Default::default()
        };
        let response: peer::ProbeResponse = client
            .call(MessageKind::Probe, &probe, LIMIT)
            .await
            .unwrap();
        assert_eq!(response.versions, Some(Versions::OWN.encode()));

        let append = codec::encode_append(&append);
        let response: peer::AppendResponse = client
            .call(MessageKind::Append, &append, LIMIT)
            .await
            .unwrap();
        assert!(
            response
                .reason
                .contains("has format 5, this program reads format 4"),
            "{response:?}"
        );
        let failure = timeout(LIMIT, node.wait_for_failure()).await.unwrap();
        assert!(failure.contains("a newer release"), "{failure}");
    });
    assert_eq!(node.status().last_index, before.last_index);
}
