//! What an application sees of a call that fails or is abandoned.

mod deadlines;
mod grants;
mod locks;
mod writes;

use anyhow::Result;
use mainstay_proto::etcdserverpb::StatusRequest;

use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Flags;

pub fn cases(_flags: &Flags) -> Vec<Case> {
    vec![
        case(
            "only a write that was not sent is repeated",
            writes::without_quorum,
        ),
        case("a grant without an id is repeated", grants::without_id),
        case(
            "an abandoned call spares the key of its twin",
            locks::abandoned_twin,
        ),
        case(
            "a dropped lock of our client spares the next one",
            locks::dropped_guard,
        ),
        case(
            "many calls with one lease need few entries",
            locks::shared_lease,
        ),
        case("a deadline cuts no message", deadlines::long_list),
    ]
}

/// Starts the members, and makes the leader the first one.
pub async fn start_with_leader_first(plan: &Plan) -> Result<Cluster> {
    let mut cluster = Cluster::start(plan).await?;
    for at in 0..plan.size {
        let mut client = cluster.connect(at).await?.maintenance;
        let status = client.status(StatusRequest {}).await?.into_inner();
        if status
            .header
            .is_some_and(|header| header.member_id == status.leader)
        {
            cluster.members.swap(0, at);
            break;
        }
    }
    Ok(cluster)
}
