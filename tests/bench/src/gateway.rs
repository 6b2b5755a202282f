//! Calls the JSON gateway of a member without TLS. Each call opens a connection, and blocks its thread.

use std::io::{BufRead, BufReader};

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use mainstay_proto::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest};
use serde_json::{Value, json};

const LIMIT_SECONDS: u64 = 300;
const OK: u16 = 200;

/// Returns the number of keys in the response. Sends only the range, the limit and the revision.
pub fn range(endpoint: &str, request: &RangeRequest) -> Result<usize> {
    let body = json!({
        "key": encode(&request.key),
        "range_end": encode(&request.range_end),
        "limit": request.limit,
        "revision": request.revision,
    });
    Ok(count_keys(&call(endpoint, "kv/range", &body)?))
}

/// Sends only the key and the value.
pub fn put(endpoint: &str, request: &PutRequest) -> Result<()> {
    let body = json!({"key": encode(&request.key), "value": encode(&request.value)});
    call(endpoint, "kv/put", &body).map(drop)
}

/// Watches until at least `wanted` events have arrived, and returns their number. Sends only the range and the revision.
pub fn watch(endpoint: &str, request: &WatchCreateRequest, wanted: usize) -> Result<usize> {
    let body = json!({"create_request": {
        "key": encode(&request.key),
        "range_end": encode(&request.range_end),
        "start_revision": request.start_revision,
    }});
    let mut events = 0;
    for line in BufReader::new(post(endpoint, "watch", &body).send_lazy()?).lines() {
        events += count_keys(&line?);
        if events >= wanted {
            return Ok(events);
        }
    }
    bail!("the watch has ended after {events} of {wanted} events")
}

fn call(endpoint: &str, path: &str, body: &Value) -> Result<String> {
    let response = post(endpoint, path, body).send();
    let response = response.with_context(|| format!("cannot call /v3/{path}"))?;
    let text = response.as_str()?;
    ensure!(response.status_code == OK, "/v3/{path} has failed: {text}");
    Ok(text.to_owned())
}

fn post(endpoint: &str, path: &str, body: &Value) -> minreq::Request {
    minreq::post(format!("http://{endpoint}/v3/{path}"))
        .with_body(body.to_string())
        .with_timeout(LIMIT_SECONDS)
}

fn encode(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

fn count_keys(response: &str) -> usize {
    response.matches(r#""key":"#).count()
}
