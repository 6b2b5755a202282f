//! Reads the Kubernetes Events of a cluster and its objects.

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Event;
use kube::Api;
use kube::api::ListParams;

use super::{Target, objects};

/// All events, the oldest first.
pub async fn list(target: &Target, cluster: &str) -> Result<Vec<Event>> {
    let api: Api<Event> = Api::namespaced(target.client.clone(), &target.namespace);
    let found = api.list(&ListParams::default()).await;
    let mut events = found.context("events cannot be read")?.items;
    events.retain(|event| objects::is_about(cluster, &event.involved_object));
    events.sort_by_key(last_seen);
    Ok(events)
}

/// A line for each warning, the oldest first.
pub async fn warnings(target: &Target, cluster: &str) -> Result<Vec<String>> {
    let events = list(target, cluster).await?;
    let warnings = events
        .iter()
        .filter(|event| event.type_.as_deref() == Some("Warning"));
    Ok(warnings.map(line).collect())
}

fn last_seen(event: &Event) -> Option<Timestamp> {
    let last_time = event.last_timestamp.as_ref().map(|time| time.0);
    let event_time = event.event_time.as_ref().map(|time| time.0);
    let created_at = event.metadata.creation_timestamp.as_ref();
    last_time.or(event_time).or(created_at.map(|time| time.0))
}

fn line(event: &Event) -> String {
    let time = last_seen(event).map(|time| time.strftime("%Y-%m-%d %H:%M:%SZ").to_string());
    let object = &event.involved_object;
    format!(
        "{} {} {}: {}: {}",
        time.unwrap_or_default(),
        object.kind.as_deref().unwrap_or_default(),
        object.name.as_deref().unwrap_or_default(),
        event.reason.as_deref().unwrap_or_default(),
        event.message.as_deref().unwrap_or_default().trim(),
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_line_has_the_time_object_reason_and_message() {
        let event: Event = serde_json::from_value(json!({
            "metadata": {},
            "involvedObject": {"kind": "Pod", "name": "db-0"},
            "lastTimestamp": "2026-01-02T03:04:05Z",
            "reason": "BackOff",
            "message": "restarting failed container\n",
        }))
        .unwrap();
        assert_eq!(
            line(&event),
            "2026-01-02 03:04:05Z Pod db-0: BackOff: restarting failed container"
        );
    }
}
