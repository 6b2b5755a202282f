use serde_json::{Value, json};

use crate::compare::normalise::Ids;

/// Prefixes of the errors for invalid JSON. The texts come from the JSON parsers, so they differ
/// between the servers.
const PARSER_ERRORS: &[&str] = &[
    "proto:",
    "json:",
    "invalid character",
    "unexpected EOF",
    "illegal base64",
];
/// etcd's gateway sends this text instead of [`DEADLINE_EXCEEDED`] if its gRPC client notices the
/// reset of the stream before the client's own timeout expires.
const STREAM_RESET: &str = "stream terminated by RST_STREAM with error code: CANCEL";
const DEADLINE_EXCEEDED: &str = "context deadline exceeded";
/// Fields that depend on time, on sizes or on the number of elections.
const MASKED: &[&str] = &[
    "raft_term",
    "raftTerm",
    "raftIndex",
    "raftAppliedIndex",
    "dbSize",
    "dbSizeInUse",
    "storageVersion",
];
/// Lists whose order is not defined.
const UNORDERED: &[&str] = &["leases", "alarms", "keys", "members"];

/// Replaces ids with canonical ones and masks values that may differ.
pub fn normalise(path: &str, value: &mut Value, ids: &Ids) {
    let Value::Object(fields) = value else {
        if let Value::Array(items) = value {
            items.iter_mut().for_each(|item| normalise(path, item, ids));
        }
        return;
    };
    for (name, field) in fields.iter_mut() {
        normalise(path, field, ids);
        match name.as_str() {
            // Only the presence of these values is compared.
            name if MASKED.contains(&name) => *field = json!("*"),
            "cluster_id" if number(field) == Some(i128::from(ids.cluster)) => {
                *field = json!("cluster");
            }
            "member_id" | "memberID" | "leader" | "ID" | "lease" => normalise_id(field, ids),
            // The remaining time of a lease, and the hash of the whole database file.
            "TTL" if path.ends_with("timetolive") && number(field) > Some(0) => *field = json!("*"),
            "hash" if path.ends_with("/hash") => *field = json!("*"),
            "message" => normalise_error(field, ids),
            "name" => {
                if let Some(name) = field.as_str().and_then(|name| ids.member_name(name)) {
                    *field = json!(name);
                }
            }
            "peerURLs" | "clientURLs" | "errors" => normalise_texts(field, ids),
            _ => {}
        }
        if let (true, Value::Array(items)) = (UNORDERED.contains(&name.as_str()), field) {
            items.sort_by_key(Value::to_string);
        }
    }
}

fn number(value: &Value) -> Option<i128> {
    value.as_str()?.parse().ok()
}

/// Normalises an id of a member or a lease. A member and a lease never have the same id.
fn normalise_id(field: &mut Value, ids: &Ids) {
    let Some(real) = number(field) else {
        return;
    };
    if let Ok(real) = u64::try_from(real) {
        let canonical = ids.canonical_member(real);
        if canonical != real {
            *field = json!(canonical.to_string());
            return;
        }
    }
    if let Ok(real) = i64::try_from(real) {
        *field = json!(ids.canonical_lease(real).to_string());
    }
}

fn normalise_error(field: &mut Value, ids: &Ids) {
    let text = field.as_str().unwrap_or_default();
    let is_parser_error = PARSER_ERRORS.iter().any(|prefix| text.starts_with(prefix));
    *field = if is_parser_error {
        json!("invalid JSON")
    } else if text == STREAM_RESET {
        json!(DEADLINE_EXCEEDED)
    } else {
        json!(ids.canonical_text(text))
    };
}

fn normalise_texts(field: &mut Value, ids: &Ids) {
    for item in field.as_array_mut().into_iter().flatten() {
        let text = ids.canonical_text(item.as_str().unwrap_or_default());
        *item = json!(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_are_kept_and_missing_fields_are_not_added() {
        let ids = Ids {
            cluster: 9,
            members: vec![(4, "m0".into())],
            ..Ids::default()
        };
        let mut value = json!({
            "header": {"cluster_id": "9", "member_id": "4", "revision": "7", "raft_term": "3"},
            "kvs": [{"version": "2", "lease": "77"}],
        });
        normalise("/v3/kv/range", &mut value, &ids);
        let header = json!({
            "cluster_id": "cluster", "member_id": "40960", "revision": "7", "raft_term": "*",
        });
        assert_eq!(
            value,
            json!({"header": header, "kvs": [{"version": "2", "lease": "77"}]})
        );
    }

    #[test]
    fn only_parser_errors_are_replaced() {
        let ids = Ids::default();
        for (text, is_replaced) in [("proto: (line 1:2): x", true), ("etcdserver: x", false)] {
            let mut value = json!({"code": 3, "message": text});
            normalise("/", &mut value, &ids);
            assert_eq!(value["message"] != text, is_replaced, "{text}");
        }
    }

    #[test]
    fn a_reset_stream_equals_an_exceeded_deadline() {
        let normalised = |text: &str| {
            let mut value = json!({"code": 4, "message": text});
            normalise("/v3/watch", &mut value, &Ids::default());
            value
        };
        assert_eq!(normalised(STREAM_RESET), normalised(DEADLINE_EXCEEDED));
        assert_ne!(
            normalised(STREAM_RESET),
            normalised("etcdserver: request timed out")
        );
    }
}
