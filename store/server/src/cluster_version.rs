//! Sets the replicated cluster version, if this member is the leader.
//!
//! The cluster version is the version that all members support, or one minor version lower while a
//! downgrade is active. All releases so far support the same version, so this task does not ask the members
//! which version they support.

use std::time::Duration;

use mainstay_apply::AppliedState;
use mainstay_proto::entry::{self, command::Body};
use mainstay_raft::Node;
use tokio::time::{Instant, sleep};

/// Time between two checks of the replicated version. etcd checks every five seconds.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(7);

/// Proposes the right version whenever the replicated one differs. Never returns.
pub async fn run(node: Node, applied_state: AppliedState) {
    loop {
        let target = applied_state.downgrade_target();
        let version = target.unwrap_or_else(|| mainstay_api::CLUSTER_VERSION.to_owned());
        if node.is_leader() && applied_state.cluster_version().as_ref() != Some(&version) {
            propose(&node, version).await;
        }
        sleep(CHECK_INTERVAL).await;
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
