//! Events for the conditions whose status or reason has changed. Conditions with the same reason share one event.

use mainstay_operator_api::MainstayClusterStatus;
use mainstay_operator_api::condition::{ConditionType, Reason};

use crate::step::Event;

pub(crate) fn transitions(
    former: Option<&MainstayClusterStatus>,
    current: &MainstayClusterStatus,
) -> Vec<Event> {
    let former_condition = |kind: &str| {
        let conditions = former.into_iter().flat_map(|status| &status.conditions);
        conditions
            .into_iter()
            .find(|condition| condition.type_ == kind)
    };
    let changed = current.conditions.iter().filter(|condition| {
        former_condition(&condition.type_)
            .is_none_or(|old| old.status != condition.status || old.reason != condition.reason)
    });
    let mut events: Vec<Event> = Vec::new();
    for condition in changed {
        let Some(reason) = Reason::ALL
            .iter()
            .find(|reason| reason.to_string() == condition.reason)
        else {
            continue;
        };
        let event = Event {
            warning: is_warning(&condition.type_, &condition.status)
                || *reason == Reason::AuthorityChanging,
            reason: *reason,
            note: condition.message.clone(),
        };
        match events.iter_mut().find(|known| known.reason == event.reason) {
            Some(known) => known.warning |= event.warning,
            None => events.push(event),
        }
    }
    events
}

fn is_warning(kind: &str, status: &str) -> bool {
    let bad_if_true = [
        ConditionType::Degraded,
        ConditionType::QuorumLost,
        ConditionType::Colocated,
        ConditionType::SpaceLow,
    ];
    let is_bad = |kinds: &[ConditionType]| kinds.iter().any(|bad| bad.to_string() == kind);
    // `Standby` is also unknown during each restore and hibernation.
    let is_unknown = status == "Unknown" && kind != ConditionType::Standby.to_string();
    status == "True" && is_bad(&bad_if_true) || is_unknown
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_event_is_a_warning_if_any_of_its_conditions_is_bad() {
        let conditions = [("Available", "False"), ("QuorumLost", "True")].map(|(kind, status)| {
            json!({
                "type": kind, "status": status, "reason": "PodsDown", "message": "",
                "lastTransitionTime": "2026-01-02T03:04:05Z",
            })
        });
        let status = serde_json::from_value(json!({"conditions": conditions})).unwrap();
        let events = transitions(None, &status);
        assert_eq!(
            Vec::from_iter(events.iter().map(|event| event.warning)),
            [true]
        );
    }
}
