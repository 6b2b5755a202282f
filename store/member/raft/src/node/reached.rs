//! Waits until the other voters reach a member that has started.
//!
//! A rollout stops the next pod as soon as the last one is ready. A name server can still give two new pods each other's old
//! address. Both then reach the third member, but have no quorum when it stops.

use std::time::Duration;

use mainstay_ids::MemberId;
use tokio::time::{sleep, timeout};

use super::Node;
use crate::member_lists::list_members;

/// Longer than the 30 s for which the name servers of Kubernetes keep an answer.
const WAIT_MAX: Duration = Duration::from_secs(45);
const PAUSE: Duration = Duration::from_millis(50);

/// A voter, and whom it does not reach. `None` if it does not answer this member.
type Report = (MemberId, Option<Vec<MemberId>>);

impl Node {
    /// Does not wait for a voter that nobody reaches.
    pub async fn wait_until_reached(&self) {
        let reached = async {
            while !is_reached(self.0.own_id, &self.reports()) {
                sleep(PAUSE).await;
            }
        };
        if timeout(WAIT_MAX, reached).await.is_err() {
            tracing::warn!(
                "a running member has no connection with this one; do not stop another member"
            );
        }
    }

    fn reports(&self) -> Vec<Report> {
        let members = list_members(&self.0.applied_state).into_iter();
        let others = members.filter(|member| member.is_voter && member.id != self.0.own_id);
        others
            .map(|member| (member.id, self.0.peers.link(member.id).unreached()))
            .collect()
    }
}

fn is_reached(own_id: MemberId, reports: &[Report]) -> bool {
    let answers = Vec::from_iter(reports.iter().flat_map(|(_, unreached)| unreached));
    reports.iter().all(|(id, unreached)| match unreached {
        Some(unreached) => !unreached.contains(&own_id),
        None => !answers.is_empty() && answers.iter().all(|unreached| unreached.contains(id)),
    })
}

#[test]
fn a_member_waits_for_each_voter_that_runs() {
    assert!(is_reached(MemberId(1), &[]));
    for (second, third, expected) in [
        (Some(vec![]), Some(vec![]), true),
        (Some(vec![3]), None, true),
        (Some(vec![3]), Some(vec![2]), true),
        (Some(vec![]), None, false),
        (Some(vec![]), Some(vec![1]), false),
        (None, None, false),
    ] {
        let ids = |ids: Vec<u64>| ids.into_iter().map(MemberId).collect();
        let reports = [(2, second), (3, third)].map(|(id, it)| (MemberId(id), it.map(ids)));
        assert_eq!(is_reached(MemberId(1), &reports), expected, "{reports:?}");
    }
}
