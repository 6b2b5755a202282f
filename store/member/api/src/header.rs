//! Builds the header of responses.

use mainstay_proto::etcdserverpb::ResponseHeader;
use mainstay_raft::Node;

/// A header with this revision.
pub fn at(node: &Node, revision: i64) -> ResponseHeader {
    ResponseHeader {
        cluster_id: node.cluster_id().0,
        member_id: node.member_id().0,
        revision,
        raft_term: node.term(),
    }
}

/// The crate `mainstay_apply` sets only the revision in a header. This function adds the ids and the term of
/// this member.
pub fn complete(node: &Node, partial_header: Option<ResponseHeader>) -> Option<ResponseHeader> {
    Some(at(node, partial_header.map_or(0, |header| header.revision)))
}
