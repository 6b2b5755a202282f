//! Publishes Kubernetes Events, for `kubectl describe`.

use k8s_openapi::api::core::v1::ObjectReference;
use kube::runtime::events::{Event, EventType, Recorder};
use mainstay_operator_plan::step;

/// The longest note that the API server accepts, in bytes.
const NOTE_MAX: usize = 1024;

pub async fn publish(recorder: &Recorder, about: &ObjectReference, events: &[step::Event]) {
    for event in events {
        let reason = event.reason.to_string();
        publish_one(recorder, about, event.warning, &reason, &event.note).await;
    }
}

/// If an event cannot be written, it is dropped. The status contains the same information.
pub async fn publish_one(
    recorder: &Recorder,
    about: &ObjectReference,
    is_warning: bool,
    reason: &str,
    note: &str,
) {
    let event = Event {
        type_: match is_warning {
            true => EventType::Warning,
            false => EventType::Normal,
        },
        reason: reason.to_owned(),
        note: Some(truncate(note)),
        action: "Reconcile".to_owned(),
        secondary: None,
    };
    if let Err(error) = recorder.publish(&event, about).await {
        tracing::warn!(%error, "cannot write an event");
    }
}

fn truncate(note: &str) -> String {
    let mut end = note.len().min(NOTE_MAX);
    while !note.is_char_boundary(end) {
        end -= 1;
    }
    note.get(..end).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_notes_are_truncated_between_characters() {
        assert_eq!(truncate("short"), "short");
        let long = "ä".repeat(NOTE_MAX);
        assert_eq!(truncate(&long).len(), NOTE_MAX);
        assert_eq!(truncate(&format!("x{long}")).len(), NOTE_MAX - 1);
    }
}
