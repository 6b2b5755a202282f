//! `/debug/vars`: the variables that Go's expvar shows for etcd, for tools that read them.

use http::{HeaderValue, Method, Response, header};
use mainstay_ids::MemberId;
use mainstay_wire::grpc::Body;
use serde_json::{Value, json};

use super::{metrics::process, refuse_unless_get};
use crate::context::Context;

/// Flags with secret values. `--discovery-user` can contain a password after a colon.
const SECRET_FLAGS: [&str; 2] = ["discovery-password", "discovery-user"];

/// The text that is shown in place of a secret.
const HIDDEN: &str = "***";

pub fn respond(context: &Context, method: &Method) -> Response<Body> {
    if let Some(refusal) = refuse_unless_get(method) {
        return refusal;
    }
    let page = context
        .variables_page
        .get(|| variables(context).to_string().into())
        .uncompressed;
    let mut response = Response::new(Body::full(page));
    let json = HeaderValue::from_static("application/json; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    response
}

fn variables(context: &Context) -> Value {
    json!({
        "cmdline": without_secrets(std::env::args_os().map(|argument| argument.to_string_lossy().into_owned())),
        "file_descriptor_limit": process::fd_limit_of_process(),
        // Go has different numbers for the heap and for memory from the system. This server
        // reports its resident memory for both.
        "memstats": {
            "Alloc": process::resident_bytes_of_process(),
            "Sys": process::resident_bytes_of_process(),
        },
        "raft.status": raft(context),
    })
}

/// The command line without secrets: the values of some flags, and passwords in URLs.
fn without_secrets(arguments: impl Iterator<Item = String>) -> Vec<String> {
    let mut next_is_secret = false;
    let hide = |argument: String| {
        if std::mem::take(&mut next_is_secret) {
            return HIDDEN.to_owned();
        }
        let (flag, value) = match argument.split_once('=') {
            Some((flag, value)) => (flag, Some(value)),
            None => (argument.as_str(), None),
        };
        let name = flag.trim_start_matches('-');
        if name.len() == flag.len() || !SECRET_FLAGS.contains(&name) {
            return without_passwords(&argument);
        }
        next_is_secret = value.is_none();
        match value {
            Some(_) => format!("{flag}={HIDDEN}"),
            None => argument,
        }
    };
    arguments.map(hide).collect()
}

/// Removes user and password from `scheme://user:password@host`.
fn without_passwords(text: &str) -> String {
    let mut parts = text.split("://");
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let authority_end = part.find([',', '/', '?']).unwrap_or(part.len());
        out.push_str("://");
        match part
            .get(..authority_end)
            .and_then(|authority| authority.rfind('@'))
        {
            Some(at) => {
                out.push_str(HIDDEN);
                out.push_str(part.get(at..).unwrap_or_default());
            }
            None => out.push_str(part),
        }
    }
    out
}

/// The fields of etcd's raft status that also exist in this server.
fn raft(context: &Context) -> Value {
    let (own_id, status) = (context.node.member_id(), context.node.status());
    let role = match status.leader {
        Some(leader) if leader == own_id => "StateLeader",
        _ if status.learner => "StateLearner",
        _ => "StateFollower",
    };
    json!({
        "id": own_id.to_string(),
        "term": status.term,
        "commit": context.node.metrics().committed_index,
        "applied": status.applied_index,
        "lead": status.leader.unwrap_or(MemberId::NONE).to_string(),
        "raftState": role,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_shown() {
        let line = [
            "mainstay",
            "--name=a",
            "--discovery-password=p1",
            "-discovery-password",
            "p2",
            "--discovery-user=u:p3",
            "--discovery-endpoints=http://u:p4@h:1,https://i:2",
        ];
        let expected = [
            "mainstay",
            "--name=a",
            "--discovery-password=***",
            "-discovery-password",
            "***",
            "--discovery-user=***",
            "--discovery-endpoints=http://***@h:1,https://i:2",
        ];
        assert_eq!(
            without_secrets(line.map(str::to_owned).into_iter()),
            expected
        );
    }
}
