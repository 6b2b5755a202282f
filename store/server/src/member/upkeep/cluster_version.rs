//! Sets the replicated cluster version, if this member is the leader.
//!
//! The cluster version is the version of etcd's API that all members know, or one minor version
//! lower while a downgrade is active.

use std::time::Duration;

use mainstay_apply::AppliedState;
use mainstay_proto::entry::{self, command::Body};
use mainstay_raft::{ClusterVersions, Node, Versions};
use mainstay_threads::tick;
use tokio::time::Instant;

/// Time between two checks of the replicated version.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Time between two questions to the members. etcd asks every five seconds too.
const ASK_INTERVAL: Duration = Duration::from_secs(5);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(7);

/// Proposes the right version whenever the replicated one differs. Never returns.
pub async fn run(node: Node, applied_state: AppliedState) {
    let mut members = ClusterVersions::default();
    let mut ask_at = Instant::now();
    loop {
        if node.is_leader() {
            let change = |members: &ClusterVersions| {
                let current = applied_state.cluster_version();
                let target = applied_state.downgrade_target();
                let version = target.unwrap_or_else(|| decide(members, current.as_deref()));
                (Some(&version) != current.as_ref()).then_some(version)
            };
            // Never propose a change because of old responses.
            if Instant::now() >= ask_at || change(&members).is_some() {
                let responses = node.ask_versions().await;
                log_differences(&members, &responses);
                (members, ask_at) = (responses, Instant::now() + ASK_INTERVAL);
            }
            if let Some(version) = change(&members) {
                propose(&node, version).await;
            }
        }
        tick(CHECK_INTERVAL).await;
    }
}

/// The version of the API that every release knows.
const FIRST_API: (u32, u32) = (3, 7);

/// The version that all members know. While a member does not respond, the version stays as it
/// is, but is at least [`FIRST_API`].
fn decide(members: &ClusterVersions, current: Option<&str>) -> String {
    let parse = |text: &str| {
        let mut numbers = text.split('.').map(str::parse);
        Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
    };
    let unchanged = current.and_then(parse).unwrap_or_default();
    let (major, minor) = members.api().unwrap_or(unchanged.max(FIRST_API));
    format!("{major}.{minor}.0")
}

fn log_differences(before: &ClusterVersions, now: &ClusterVersions) {
    for (member, versions) in &now.0 {
        if let Some(theirs) = versions.filter(|theirs| *theirs != Versions::OWN)
            && before.0.get(member) != Some(versions)
        {
            tracing::warn!(
                member = format_args!("{member}"),
                ?theirs,
                ours = ?Versions::OWN,
                "a member knows other versions; the cluster uses only what all members know"
            );
        }
    }
}

async fn propose(node: &Node, version: String) {
    let body = Body::ClusterVersion(entry::ClusterVersion {
        version: version.clone(),
    });
    match node.propose(body, Instant::now() + PROPOSE_TIMEOUT).await {
        Ok(_) => tracing::info!(version, "cluster version set"),
        Err(error) => tracing::warn!(%error, "cluster version not set yet; trying again"),
    }
}

#[cfg(test)]
mod tests {
    use mainstay_ids::MemberId;

    use super::*;

    fn members(minors: &[Option<u32>]) -> ClusterVersions {
        let versions = minors.iter().map(|minor| {
            minor.map(|minor| Versions {
                api: (3, minor),
                ..Versions::OWN
            })
        });
        ClusterVersions((0..).map(MemberId).zip(versions).collect())
    }

    #[test]
    fn the_cluster_version_is_that_of_the_oldest_member() {
        for (minors, current, expected) in [
            ([Some(8), Some(7)], Some("3.7.0"), "3.7.0"),
            ([Some(10), Some(9)], Some("3.7.0"), "3.9.0"),
            ([Some(8), None], Some("3.7.0"), "3.7.0"),
            ([Some(8), None], Some("3.8.0"), "3.8.0"),
            ([Some(8), None], None, "3.7.0"),
            // A downgrade was cancelled.
            ([Some(7), None], Some("3.6.0"), "3.7.0"),
        ] {
            assert_eq!(decide(&members(&minors), current), expected, "{minors:?}");
        }
    }

    #[test]
    fn a_member_tells_other_members_the_version_that_it_tells_clients() {
        let alone = ClusterVersions([(MemberId(1), Some(Versions::OWN))].into());
        assert_eq!(decide(&alone, None), mainstay_api::CLUSTER_VERSION);
    }
}
