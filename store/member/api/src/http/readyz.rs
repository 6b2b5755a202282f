//! `/livez` and `/readyz`. Each of their checks also has its own path.

use http::{Method, Response, StatusCode};
use mainstay_intent::reason::Cause;
use mainstay_proto::etcdserverpb::{AlarmType, RangeRequest};
use mainstay_wire::grpc::{Body, text};

use super::{query_values, refuse_unless_get};
use crate::context::Context;
use crate::error::Error;
use crate::metrics::{CHECKS, Check, CheckTest};

/// The checks that a path selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckSelection {
    All(&'static str),
    One(Check),
}

pub fn find(path: &str) -> Option<CheckSelection> {
    match path {
        "/livez" => Some(CheckSelection::All("livez")),
        "/readyz" => Some(CheckSelection::All("readyz")),
        _ => {
            let (kind, name) = path.strip_prefix('/')?.split_once('/')?;
            let found = CHECKS
                .iter()
                .find(|check| check.kind == kind && check.name == name);
            found.copied().map(CheckSelection::One)
        }
    }
}

/// Runs the checks. The query parameter `exclude` names checks to skip. With the query parameter
/// `verbose`, a successful response lists the checks that passed.
pub async fn respond(
    context: &Context,
    method: &Method,
    query: &str,
    selection: CheckSelection,
) -> Response<Body> {
    if let Some(refusal) = refuse_unless_get(method) {
        return refusal;
    }
    let excluded = query_values(query, "exclude");
    let mut lines = String::new();
    let mut failed = false;
    for (at, check) in CHECKS
        .iter()
        .enumerate()
        .filter(|(_, check)| selection.includes(check, &excluded))
    {
        let result = run(context, *check).await;
        context.metrics.checks.count(at, result.is_ok());
        failed |= result.is_err();
        lines.push_str(&line(check.name, &result));
    }
    if failed {
        tracing::warn!(reason = lines, "a health check failed");
        let node = &context.node;
        let end = match node.older_member().filter(|_| node.leader().is_none()) {
            Some(older) => {
                let reason = older.reason();
                membership_failure(&reason.text, reason.cause.map(Cause::name))
            }
            None => "\n".to_owned(),
        };
        return text(StatusCode::SERVICE_UNAVAILABLE, lines + &end);
    }
    let verbose = url::form_urlencoded::parse(query.as_bytes()).any(|(key, _)| key == "verbose");
    let head = if verbose { lines } else { String::new() };
    text(StatusCode::OK, head + "ok\n")
}

/// The end of a response that says why this process takes no part in its cluster. Programs compare the code in the last line.
pub fn membership_failure(reason: &str, code: Option<&str>) -> String {
    let code = code.map(|code| format!("code: {code}\n"));
    format!(
        "[-]membership failed: {reason}\n\n{}",
        code.unwrap_or_default()
    )
}

/// Tests whether a read of the key `\0` succeeds. The key need not exist. The read is linearizable
/// unless `serializable` is true.
pub async fn try_read(context: &Context, serializable: bool) -> Result<(), Error> {
    if !serializable {
        context
            .node
            .read_barrier(context.deadline())
            .await
            .map_err(Error::from)?;
        // With a link that works in one direction, a member can ask the leader but gets no entries.
        // Its reads then succeed only until the next write.
        context.node.leader().ok_or(Error::NoLeader)?;
    }
    let request = RangeRequest {
        keys_only: true,
        limit: 1,
        ..Default::default()
    };
    let read = context.store().range(&RangeRequest {
        key: vec![0].into(),
        ..request
    });
    match read {
        // A probe must not kill a member that loads a snapshot.
        Err(mainstay_mvcc::Error::Replaced) if serializable => Ok(()),
        read => Ok(read.map(drop)?),
    }
}

async fn run(context: &Context, check: Check) -> Result<(), String> {
    match check.test {
        CheckTest::NotCorrupt => {
            let alarms = context.applied_state.alarms();
            if alarms
                .iter()
                .any(|alarm| alarm.alarm == AlarmType::Corrupt as i32)
            {
                return Err("alarm activated: CORRUPT".to_owned());
            }
            Ok(())
        }
        CheckTest::LocalRead => try_read(context, true)
            .await
            .map_err(|error| error.to_string()),
        CheckTest::ClusterRead => try_read(context, false)
            .await
            .map_err(|error| error.to_string()),
        CheckTest::NotLearner if context.node.is_ordinary_learner() => {
            Err("not supported for learner".to_owned())
        }
        CheckTest::NotLearner => Ok(()),
    }
}

fn line(name: &str, result: &Result<(), String>) -> String {
    match result {
        Ok(()) => format!("[+]{name} ok\n"),
        Err(reason) => format!("[-]{name} failed: {reason}\n"),
    }
}

impl CheckSelection {
    fn includes(self, check: &Check, excluded: &[String]) -> bool {
        match self {
            CheckSelection::One(one) => one == *check,
            CheckSelection::All(kind) => {
                check.kind == kind && !excluded.iter().any(|name| name == check.name)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_select_checks() {
        assert_eq!(find("/livez"), Some(CheckSelection::All("livez")));
        let one = find("/readyz/non_learner").unwrap();
        assert!(
            CHECKS
                .iter()
                .filter(|check| one.includes(check, &[]))
                .count()
                == 1
        );
        assert_eq!(find("/livez/non_learner"), None);
        assert_eq!(find("/readyz/other"), None);
        assert_eq!(find("/v3/kv/range"), None);
    }

    #[test]
    fn excluded_checks_are_skipped_unless_requested_by_path() {
        let all = find("/readyz").unwrap();
        let excluded = ["linearizable_read".to_owned(), "unknown".to_owned()];
        let remaining: Vec<_> = CHECKS
            .iter()
            .filter(|check| all.includes(check, &excluded))
            .map(|c| c.name)
            .collect();
        assert_eq!(
            remaining,
            ["data_corruption", "serializable_read", "non_learner"]
        );
        let one = find("/readyz/linearizable_read").unwrap();
        assert!(CHECKS.iter().any(|check| one.includes(check, &excluded)));
    }

    #[test]
    fn lines_are_those_of_etcd() {
        assert_eq!(
            line("serializable_read", &Ok(())),
            "[+]serializable_read ok\n"
        );
        let failure = Err(Error::Timeout.to_string());
        assert_eq!(
            line("linearizable_read", &failure),
            "[-]linearizable_read failed: etcdserver: request timed out\n"
        );
    }
}
