//! `/health`: true or false with a reason, for load balancers and for probes that do not use `/livez` or `/readyz`.

use http::{Method, Response, StatusCode};
use mainstay_proto::etcdserverpb::{AlarmMember, AlarmType};
use mainstay_wire::grpc::{Body, text};

use super::{query_values, readyz, refuse_unless_get};
use crate::context::Context;

/// Fails if any member has an alarm, if there is no leader, or if a read fails. Alarms that are named
/// in the query parameter `exclude` are ignored. With `serializable=true`, no leader is needed, and the
/// read uses only the local store.
pub async fn respond(context: &Context, method: &Method, query: &str) -> Response<Body> {
    if let Some(refusal) = refuse_unless_get(method) {
        return refusal;
    }
    let serializable = is_serializable(query);
    let excluded = query_values(query, "exclude");
    let reason = match alarm_reason(&context.applied_state.alarms(), &excluded) {
        Some(reason) => Some(reason),
        None if !serializable && context.node.leader().is_none() => {
            Some("RAFT NO LEADER".to_owned())
        }
        None => {
            let read = readyz::try_read(context, serializable).await;
            read.err().map(|error| format!("RANGE ERROR:{error}"))
        }
    };
    let counter = match reason {
        None => &context.metrics.health_success,
        Some(_) => &context.metrics.health_failures,
    };
    counter.inc();
    match reason {
        None => healthy(),
        Some(reason) => {
            tracing::warn!(reason, "serving /health false");
            text(StatusCode::SERVICE_UNAVAILABLE, body(false, &reason) + "\n")
        }
    }
}

pub fn is_serializable(query: &str) -> bool {
    query_values(query, "serializable")
        .first()
        .is_some_and(|value| value == "true")
}

pub fn healthy() -> Response<Body> {
    text(StatusCode::OK, body(true, ""))
}

fn alarm_reason(alarms: &[AlarmMember], excluded: &[String]) -> Option<String> {
    let name_of = |alarm: &AlarmMember| {
        AlarmType::try_from(alarm.alarm).map_or("UNKNOWN", |known| known.as_str_name())
    };
    let names = alarms.iter().map(name_of);
    let mut relevant_names = names.filter(|name| !excluded.iter().any(|other| other == name));
    relevant_names.next().map(|name| format!("ALARM {name}"))
}

fn body(health: bool, reason: &str) -> String {
    format!(r#"{{"health":"{health}","reason":"{reason}"}}"#)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_are_the_same_as_in_etcd() {
        assert_eq!(body(true, ""), r#"{"health":"true","reason":""}"#);
        assert_eq!(
            body(false, "ALARM NOSPACE"),
            r#"{"health":"false","reason":"ALARM NOSPACE"}"#
        );
    }

    #[test]
    fn an_alarm_of_any_member_is_reported() {
        let alarms = [
            AlarmMember {
                member_id: 3,
                alarm: 1,
            },
            AlarmMember {
                member_id: 4,
                alarm: 2,
            },
        ];
        assert_eq!(alarm_reason(&alarms, &[]).unwrap(), "ALARM NOSPACE");
        let nospace = "NOSPACE".to_owned();
        assert_eq!(
            alarm_reason(&alarms, std::slice::from_ref(&nospace)).unwrap(),
            "ALARM CORRUPT"
        );
        assert_eq!(
            alarm_reason(&alarms, &[nospace, "CORRUPT".to_owned()]),
            None
        );
        assert_eq!(alarm_reason(&[], &[]), None);
    }
}
