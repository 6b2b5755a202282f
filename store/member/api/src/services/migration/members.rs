//! Asks all members about a standby. The command itself may reach only one of them.

use mainstay_apply::Tenant;
use mainstay_ids::MemberId;
use mainstay_proto::admin::{DescribeRequest, MemberState};

use crate::context::Context;

pub async fn describe(
    context: &Context,
    tenant: &Tenant,
    request: &DescribeRequest,
) -> Vec<MemberState> {
    if request.with_hashes {
        let hashes = context
            .node
            .corruption()
            .compare_latest(tenant)
            .await
            .hashes;
        return Vec::from_iter(
            hashes
                .into_iter()
                .map(|found| state(context, found.member, found.hash)),
        );
    }
    if !request.with_members {
        return Vec::new();
    }
    let answers = context.node.ask_versions().await.0.into_iter();
    Vec::from_iter(
        answers
            .map(|(id, answer)| state(context, id, answer.map(|_| 0).ok_or("it does not answer"))),
    )
}

fn state(context: &Context, id: MemberId, hash: Result<u32, impl ToString>) -> MemberState {
    let published = context.applied_state.attributes(id);
    MemberState {
        name: published.map_or_else(|| id.to_string(), |member| member.name),
        failure: hash
            .as_ref()
            .err()
            .map(ToString::to_string)
            .unwrap_or_default(),
        hash: hash.unwrap_or_default(),
    }
}
