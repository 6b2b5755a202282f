//! Each kind of call at a former follower and a former leader, whose two peers are dead.

use anyhow::Result;
use futures::future::try_join_all;
use serde_json::{Value, json};

use crate::api::failed_calls::start_with_leader_first;
use crate::clients::mainstay_client::poll;
use crate::compare::results::compare_servers;
use crate::support::cluster::Plan;
use crate::support::options::Options;
use crate::support::plain_http::send;

/// The calls that etcd answers without a time limit, or with a false success, are in the table of differences instead.
const CALLS: &str = r#"kv/range {"key":"aw=="}
kv/range {"key":"aw==","serializable":true}
kv/put {"key":"aw=="}
kv/deleterange {"key":"aw=="}
kv/txn {}
kv/txn {"success":[{"request_range":{"key":"aw==","serializable":true}}]}
kv/txn {"success":[{"request_put":{"key":"aw=="}}]}
kv/compaction {"revision":1}
lease/grant {"TTL":9}
lease/revoke {"ID":7}
lease/keepalive {"ID":7}
lease/timetolive {"ID":7}
lease/leases {}
cluster/member/list {}
cluster/member/add {"peerURLs":["http://127.0.0.1:1"]}
cluster/member/promote {"ID":5}
maintenance/alarm {}
maintenance/status {}
maintenance/defragment {}
maintenance/hash {}
maintenance/hashkv {}
maintenance/transfer-leadership {"targetID":5}
auth/enable {}
auth/status {}
auth/user/add {"name":"a"}
auth/user/get {"name":"a"}
auth/user/list {}
auth/role/get {"role":"a"}
auth/role/list {}
lock/lock {"name":"aw==","lease":7}
lock/unlock {"key":"aw=="}
election/campaign {"name":"aw==","lease":7}"#;

pub async fn run(options: &Options) -> Result<()> {
    tokio::try_join!(compare(options, true), compare(options, false)).map(drop)
}

/// etcd has other errors for a write that was never proposed.
fn in_words_of_etcd(path: &str, (status, json): (u16, Value)) -> (u16, Value) {
    match (status, json["message"] == "there is no address available") {
        (503, true) if path == "cluster/member/promote" => {
            (503, json!({"message": "etcdserver: no leader"}))
        }
        (503, true) => (504, json!({"message": "context deadline exceeded"})),
        _ => (status, json),
    }
}

async fn compare(options: &Options, at_leader: bool) -> Result<()> {
    compare_servers(options, async |program, label| {
        let mut cluster = start_with_leader_first(&Plan::new(program, label, 3)).await?;
        cluster.members.swap(0, usize::from(!at_leader));
        let port = cluster.members[0].client_port;
        let call = async |path: &str, body: &str| {
            let response = send(port, "POST", &format!("/v3/{path}"), body).await?;
            anyhow::Ok((
                response.status,
                serde_json::from_str::<Value>(&response.body)?,
            ))
        };
        call("lease/grant", r#"{"ID":7,"TTL":600}"#).await?;
        cluster.members[1..]
            .iter_mut()
            .try_for_each(|member| member.kill())?;
        poll("the loss of the leader", async || {
            let (_, status) = call("maintenance/status", "{}").await?;
            Ok(status["leader"].is_null().then_some(()))
        })
        .await?;
        try_join_all(CALLS.lines().filter_map(|line| line.split_once(' ')).map(
            async |(path, body)| {
                let (status, json) = in_words_of_etcd(path, call(path, body).await?);
                let facts =
                    ["message", "error", "errors", "leases"].map(|field| json[field].to_string());
                Ok(format!("{path} {body}: {status} {facts:?}"))
            },
        ))
        .await
    })
    .await
    .map(drop)
}
