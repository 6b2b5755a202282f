//! `/member`: the identity and role of this member, as one line of JSON. With `?watch=true` the response
//! is a stream that gets a new line after each change.
//!
//! etcd has no such page. The operator uses it to label pods when the leader changes, without
//! polling each member. The page shows no keys or values and changes nothing, so it is available at
//! the metrics URLs too.

mod stream;

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Method, Response, header};
use mainstay_ids::{ClusterId, MemberId};
use mainstay_logins::credentials::ClientAddress;
use mainstay_wire::grpc::Body;
use serde_json::{Value, json};

use super::{query_values, refuse_unless_get};
use crate::context::Context;

/// A member that has data in the data directory but is not running.
#[derive(Clone, Debug)]
pub struct InactiveMember {
    pub name: String,
    pub member: MemberId,
    pub cluster: ClusterId,
    /// Term and index of the last log entry. They show how recent the log is. `None` if the log is
    /// empty or cannot be read.
    pub log_end: Option<(u64, u64)>,
    /// The incarnation that the data belongs to, as numbered by the intent file. 0 without an intent file.
    pub incarnation: u64,
}

pub fn respond(
    context: &Arc<Context>,
    method: &Method,
    query: &str,
    client: Option<&ClientAddress>,
) -> Response<Body> {
    if let Some(refusal) = refuse_unless_get(method) {
        return refusal;
    }
    let watch = query_values(query, "watch")
        .iter()
        .any(|value| value == "true");
    json_response(match watch {
        true => Body::chunks(stream::lines(context, client)),
        false => Body::full(line(&describe(context))),
    })
}

/// The response of a member that is not running: the reason, and the end of its log.
pub fn respond_inactive(member: &InactiveMember, reason: &str) -> Response<Body> {
    let log = member.log_end;
    json_response(Body::full(line(&json!({
        "id": member.member.to_string(),
        "name": member.name,
        "clusterID": member.cluster.to_string(),
        "role": "none",
        "term": log.map_or(0, |(term, _)| term),
        "leader": null,
        "reason": reason,
        "log": log.map(|(term, index)| json!({"term": term, "index": index})),
        "incarnation": member.incarnation,
    }))))
}

fn json_response(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    response
}

/// Ids are hexadecimal, as in `etcdctl`. `leader` is null without a leader.
fn describe(context: &Context) -> Value {
    let (own_id, status) = (context.node.member_id(), context.node.status());
    let attributes = context.applied_state.attributes(own_id);
    json!({
        "id": own_id.to_string(),
        "name": attributes.map(|known| known.name).unwrap_or_default(),
        "clusterID": context.node.cluster_id().to_string(),
        "role": role(own_id, status.leader, status.learner),
        "term": status.term,
        "leader": status.leader.map(|leader| leader.to_string()),
        "incarnation": context.incarnation,
    })
}

fn role(own_id: MemberId, leader: Option<MemberId>, learner: bool) -> &'static str {
    match leader {
        Some(leader) if leader == own_id => "leader",
        _ if learner => "learner",
        Some(_) => "follower",
        None => "none",
    }
}

fn line(value: &Value) -> Bytes {
    Bytes::from(format!("{value}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_role_depends_on_the_leader_and_on_the_membership() {
        assert_eq!(role(MemberId(1), Some(MemberId(1)), false), "leader");
        assert_eq!(role(MemberId(1), Some(MemberId(2)), false), "follower");
        assert_eq!(role(MemberId(1), None, false), "none");
        // A learner is a learner with or without a leader.
        assert_eq!(role(MemberId(1), Some(MemberId(2)), true), "learner");
        assert_eq!(role(MemberId(1), None, true), "learner");
    }
}
