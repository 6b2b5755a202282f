//! Requests as real clients and gateways send them: unusual hosts, gRPC headers, HTTP/1.1.

pub mod authority;
pub mod busy_clients;
pub mod headers;
pub mod http1;
pub mod unread;

const RANGE: &str = "/etcdserverpb.KV/Range";

/// An encoded request for one key.
fn range() -> Vec<u8> {
    let range = mainstay_proto::etcdserverpb::RangeRequest {
        key: "k".into(),
        ..Default::default()
    };
    prost::Message::encode_to_vec(&range)
}
