use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::{Gateway, Gateways};
use crate::support::options::Options;
use crate::support::plain_http::call;

/// Requests for every unary path, with successes and errors. Each request builds on the earlier
/// ones. A row has the path and the body. Indented lines continue the body.
const CALLS: &str = r#"
kv/put {"key": "YQ==", "value": "b25l"}
kv/put {"key": "YQ==", "value": "dHdv", "prev_kv": true}
kv/put {"key": "Yg==", "value": "", "prevKv": true}
kv/put {}
kv/put {"key": "YQ==", "lease": "4711"}
kv/put {"key": "YQ==", "value": "eA==", "ignore_value": true}
kv/range {"key": "YQ=="}
kv/range {"key": "YQ==", "range_end": "eg==", "limit": "1"}
kv/range {"key": "AA==", "rangeEnd": "AA==", "sort_order": "DESCEND"}
kv/range {"key": "AA==", "rangeEnd": "AA", "sortOrder": 1, "sortTarget": "MOD"}
kv/range {"key": "YQ==", "sort_order": 7}
kv/range {"key": "AA==", "range_end": "AA==", "count_only": true}
kv/range {"key": "AA==", "range_end": "AA==", "keys_only": true}
kv/range {"key": "YQ==", "revision": 99}
kv/range {"key": "YQ==", "revision": "2"}
kv/range {"key": "bm9uZQ=="}
kv/range {"key": "YQ==", "serializable": true, "unknown": {"field": [1]}}
kv/txn {"compare": [{"key": "YQ==", "target": "VERSION", "result": "GREATER", "version": "1"}],
    "success": [{"request_put": {"key": "Yw==", "value": "/+8="}}, {"requestRange": {"key": "YQ=="}}],
    "failure": [{"request_delete_range": {"key": "YQ=="}}]}
kv/txn {"compare": [{"key": "YQ==", "target": 3, "result": 0, "value": "bm8="},
    {"key": "YQ==", "target": "CREATE", "create_revision": 0},
    {"key": "YQ==", "target": "LEASE", "lease": "0"},
    {"key": "YQ==", "target": "MOD", "result": "LESS", "modRevision": "1"}],
    "success": [],
    "failure": [{"requestTxn": {"success": [{"requestDeleteRange": {"key": "Yw==", "prev_kv": true}}]}}]}
kv/txn {"success": [{}]}
kv/txn {}
kv/deleterange {"key": "Yg==", "prev_kv": true}
kv/deleterange {"key": "bm9uZQ=="}
kv/deleterange {}
lease/grant {"TTL": "600", "ID": "77"}
lease/grant {"TTL": 600, "ID": 77}
lease/grant {"TTL": "9223372036854775807", "ID": 5}
kv/put {"key": "bGVhc2Vk", "lease": 77}
kv/range {"key": "bGVhc2Vk"}
lease/timetolive {"ID": "77", "keys": true}
kv/lease/timetolive {"ID": 78}
lease/leases {}
kv/lease/leases {}
kv/lease/revoke {"ID": 78}
lease/revoke {"ID": "77"}
kv/range {"key": "bGVhc2Vk"}
cluster/member/list {}
cluster/member/list {"linearizable": true}
cluster/member/remove {"ID": "12345"}
cluster/member/update {"ID": "12345", "peerURLs": ["http://127.0.0.1:1"]}
cluster/member/promote {"ID": 12345}
cluster/member/add {"peerURLs": ["no url"]}
maintenance/status {}
maintenance/defragment {}
maintenance/hash {}
maintenance/hashkv {}
maintenance/hashkv {"revision": "3"}
maintenance/hashkv {"revision": "1000"}
maintenance/transfer-leadership {"targetID": "12345"}
maintenance/downgrade {"action": "CANCEL"}
maintenance/downgrade {"action": 0, "version": "nonsense"}
maintenance/alarm {"action": "GET"}
maintenance/alarm {"action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE"}
maintenance/alarm {"action": 0, "alarm": "NEWER"}
kv/put {"key": "YQ=="}
maintenance/alarm {"action": "DEACTIVATE", "memberID": "1", "alarm": 1}
kv/compaction {"revision": "3", "physical": true}
kv/compaction {"revision": "3"}
kv/compaction {"revision": 1000}
kv/range {"key": "YQ==", "revision": "2"}
auth/status {}
auth/enable {}
auth/disable {}
auth/authenticate {"name": "root", "password": "x"}
auth/user/add {"name": "ann", "password": "x"}
auth/user/add {"name": "ann", "password": "x"}
auth/user/get {"name": "nobody"}
auth/user/list {}
auth/user/changepw {"name": "ann", "password": "y"}
auth/role/add {"name": "reader"}
auth/role/grant {"name": "reader",
    "perm": {"permType": "READWRITE", "key": "YQ==", "range_end": "Yg=="}}
auth/role/get {"role": "reader"}
auth/role/list {}
auth/user/grant {"user": "ann", "role": "reader"}
auth/user/get {"name": "ann"}
auth/user/revoke {"name": "ann", "role": "reader"}
auth/role/revoke {"role": "reader", "key": "YQ==", "range_end": "Yg=="}
auth/role/delete {"role": "reader"}
auth/user/delete {"name": "ann"}
lease/grant {"TTL": 600, "ID": 9}
lock/lock {"name": "bG9jaw==", "lease": 9}
lock/lock {"name": "bG9jaw==", "lease": 10}
lock/lock {"lease": 9}
lock/unlock {"key": "bG9jay85"}
lock/unlock {"key": "bG9jay85"}
lock/unlock {}
election/leader {"name": "ZWxlY3Q="}
election/campaign {"name": "ZWxlY3Q=", "lease": "9", "value": "b25l"}
election/leader {"name": "ZWxlY3Q="}
election/campaign {"name": "ZWxlY3Q=", "lease": "9", "value": "dHdv"}
election/proclaim {"value": "YQ=="}
election/proclaim {"leader": {"key": "eA==", "rev": 2, "lease": 9}}
election/proclaim {"leader": {}}
election/resign {}
election/resign {"leader": {"key": "ZWxlY3QvOQ==", "rev": "1"}}
election/leader {"name": "ZWxlY3Q="}
"#;

/// The paths of streaming calls. Other tests compare these calls.
const STREAMS: &[&str] = &[
    "watch",
    "lease/keepalive",
    "maintenance/snapshot",
    "election/observe",
];
/// Number of paths of etcd's gateway. The test uses it to check that [`CALLS`] and [`STREAMS`] contain all paths.
const PATH_COUNT: usize = 51;

pub async fn every_path(options: &Options) -> Result<()> {
    let mut gateways = Gateways::start(options, &[]).await?;
    let calls = CALLS.trim().replace("\n    ", " ");
    let mut paths: BTreeSet<&str> = STREAMS.iter().copied().collect();
    for row in calls.lines() {
        let (path, body) = row.split_once(' ').context("a row without a body")?;
        paths.insert(path);
        gateways.post_text(&format!("/v3/{path}"), body).await?;
        if path == "election/campaign" {
            check_leader(&mut gateways).await?;
        }
    }
    let count = paths.len();
    ensure!(
        count == PATH_COUNT,
        "compared {count} paths, expected {PATH_COUNT}"
    );
    Ok(())
}

/// Asks for the leader of the election, then proclaims and resigns with the key of that leader.
async fn check_leader(gateways: &mut Gateways) -> Result<()> {
    let response = gateways
        .post("/v3/election/leader", &json!({"name": "ZWxlY3Q="}))
        .await?;
    let leader = json!({
        "name": "ZWxlY3Q=",
        "key": response["kv"]["key"],
        "rev": response["kv"]["create_revision"],
        "lease": response["kv"]["lease"],
    });
    let proclaim = json!({"leader": leader, "value": "bmV3"});
    gateways.post("/v3/election/proclaim", &proclaim).await?;
    let resign = json!({"leader": leader});
    gateways.post("/v3/election/resign", &resign).await?;
    gateways.post("/v3/election/proclaim", &proclaim).await?;
    Ok(())
}

/// Invalid bodies, and unusual valid ones.
const BODIES: &[&str] = &[
    "",
    "   ",
    "{}",
    "null",
    "[]",
    "7",
    r#""x""#,
    "{",
    "}",
    r#"{"key":"YQ==""#,
    r#"{"key":"YQ==",}"#,
    r#"{"key":"YQ=="}trailing"#,
    r#"{"key":"YQ=="}{"key":"#,
    r#"{"key":5}"#,
    r#"{"key":null}"#,
    r#"{"key":"Y"}"#,
    r#"{"key":"Y Q="}"#,
    r#"{"key":"-_8"}"#,
    r#"{"key":"+/8="}"#,
    r#"{"key":"YQ"}"#,
    r#"{"key":{}}"#,
    r#"{"key":"YQ==","limit":"x"}"#,
    r#"{"key":"YQ==","limit":1.5}"#,
    r#"{"key":"YQ==","limit":1.0}"#,
    r#"{"key":"YQ==","limit":1e2}"#,
    r#"{"key":"YQ==","limit":""}"#,
    r#"{"key":"YQ==","limit":true}"#,
    r#"{"key":"YQ==","limit":9223372036854775808}"#,
    r#"{"key":"YQ==","limit":"9223372036854775807"}"#,
    r#"{"key":"YQ==","keys_only":1}"#,
    r#"{"key":"YQ==","keys_only":"true"}"#,
    r#"{"key":"YQ==","keysOnly":true}"#,
    r#"{"key":"YQ==","sort_order":"SIDEWAYS"}"#,
    r#"{"key":"YQ==","sort_order":"ascend"}"#,
    r#"{"key":"YQ==","sort_order":true}"#,
    r#"{"key":"YQ==","sort_order":99}"#,
    r#"{"key":"YQ==","new":{"a":[1,{"b":null}]}}"#,
    r#"{"key":"\u0059Q=="}"#,
    "\u{feff}{}",
];

pub async fn malformed(options: &Options) -> Result<()> {
    let mut gateways = Gateways::start(options, &[]).await?;
    for body in BODIES {
        gateways.post_text("/v3/kv/range", body).await?;
    }
    for body in [
        r#"{"success":[{"request_put":{"key":"YQ=="},"request_range":{"key":"YQ=="}}]}"#,
        r#"{"success":{"request_put":{"key":"YQ=="}}}"#,
        r#"{"success":[null]}"#,
        r#"{"success":null,"compare":[]}"#,
    ] {
        gateways.post_text("/v3/kv/txn", body).await?;
    }
    put_too_large_values(&gateways).await
}

/// Puts two values: one exceeds the size limit of a Raft proposal, the other exceeds the size limit of a gRPC message.
async fn put_too_large_values(gateways: &Gateways) -> Result<()> {
    for (bytes, status) in [(1_572_900, 400), (2_097_153, 429)] {
        // Four characters of base64 are three bytes of the value.
        let value = "AAAA".repeat(bytes / 3 + 1);
        let body = json!({"key": "YQ==", "value": value}).to_string();
        let context = format!("a value of {bytes} bytes");
        let post = async |side: &Gateway| side.post("/v3/kv/put", &body).await;
        let response = gateways.compare(&context, post).await?;
        if response.status != status {
            bail!("etcd must refuse {context} with {status}");
        }
    }
    Ok(())
}

/// Requests that test the routing: methods other than POST, unknown paths, and paths outside `/v3/`.
const ROUTES: &[(&str, &str)] = &[
    ("GET", "/v3/kv/range"),
    ("PUT", "/v3/kv/range"),
    ("DELETE", "/v3/watch"),
    ("HEAD", "/v3/kv/range"),
    ("GET", "/v3/"),
    ("POST", "/v3/"),
    ("GET", "/v3/nothing"),
    ("POST", "/v3/kv/nothing"),
    ("POST", "/v3/kv/range/"),
    ("POST", "/v3/kv/rangestream"),
    ("POST", "/v3/KV/range"),
    ("POST", "/v3beta/kv/range"),
    ("POST", "/v3beta/nothing"),
    ("POST", "/v3alpha/kv/range"),
    ("POST", "/v3"),
    ("POST", "/v2/keys"),
    ("GET", "/nothing"),
    ("OPTIONS", "/v3/kv/range"),
    ("OPTIONS", "/nothing"),
    ("OPTIONS", "/health"),
    ("POST", "/debug/vars"),
];

pub async fn routing(options: &Options) -> Result<()> {
    let gateways = Gateways::start(options, &[]).await?;
    for (method, path) in ROUTES {
        let send = async |side: &Gateway| -> Result<_> {
            let response = call(&side.endpoint, method, path).await?;
            Ok(side.comparable(path, &response))
        };
        gateways.compare(&format!("{method} {path}"), send).await?;
    }
    for side in &gateways.sides {
        check_debug_vars(side).await?;
    }
    Ok(())
}

/// Checks the variables that both servers publish.
async fn check_debug_vars(side: &Gateway) -> Result<()> {
    let response = call(&side.endpoint, "GET", "/debug/vars").await?;
    let value: Value = serde_json::from_str(&response.body).context("/debug/vars")?;
    let raft = &value["raft.status"];
    let valid = value["cmdline"]
        .as_array()
        .is_some_and(|words| words.len() > 5)
        && value["file_descriptor_limit"].as_u64() > Some(0)
        && value["memstats"]["Alloc"].as_u64() > Some(0)
        && raft["raftState"] == "StateLeader"
        && raft["id"] == raft["lead"]
        && raft["applied"].as_u64() > Some(0);
    if !valid {
        bail!("/debug/vars of {}: {value}", side.cluster.label);
    }
    Ok(())
}
