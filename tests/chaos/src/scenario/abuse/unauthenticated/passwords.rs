//! Logins with wrong passwords. A member needs about 100 ms of CPU time to verify one password.

use mainstay_proto::etcdserverpb as pb;
use prost::Message;

use super::{grpc, repeat};
use crate::scenario::abuse::{
    test_cluster::{Target, USER},
    wire::grpc_message,
};

/// Half of the logins use an existing user, half use unknown names.
pub async fn run(target: Target) -> anyhow::Result<usize> {
    let guess = |number: usize| {
        let name = match number.is_multiple_of(2) {
            true => USER.to_owned(),
            false => format!("user-{number}"),
        };
        let password = format!("guess {number}");
        let request = pb::AuthenticateRequest { name, password };
        grpc_message(false, &request.encode_to_vec())
    };
    Ok(repeat(&target, 16, 5000, grpc("Auth/Authenticate"), guess).await)
}
