//! The condition `Ready` of a key set.

use std::collections::BTreeMap;

use bytes::Bytes;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use mainstay_client::Error as StoreError;
use mainstay_client::access::Refusal;
use mainstay_operator_api::MainstayKeySet;
use mainstay_operator_api::keyset::{KeySetReason, MainstayKeySetStatus};

use crate::keysets::compare::Difference;
use crate::keysets::desired::DesiredKeys;
use crate::reconciler::condition;

/// A message lists at most this many items, such as keys or errors.
const ITEMS_MAX: usize = 5;
/// A message shows at most this many characters of a key.
const KEY_CHARACTERS_MAX: usize = 128;

/// The content of the condition `Ready`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadyState {
    pub ready: bool,
    pub reason: &'static str,
    pub message: String,
}

impl ReadyState {
    pub fn not_ready(reason: KeySetReason, message: impl Into<String>) -> ReadyState {
        ReadyState {
            ready: false,
            reason: reason.text(),
            message: message.into(),
        }
    }

    /// The state for an error from the cluster.
    pub fn of_error(error: &StoreError, set: &MainstayKeySet) -> ReadyState {
        let reason = reason(error);
        let message = match (reason, &set.spec.user) {
            (KeySetReason::PermissionDenied, Some(user)) => format!(
                "{error}: MainstayUser {user} needs a role with ReadWrite on the prefix {}",
                set.spec.prefix
            ),
            _ => error.to_string(),
        };
        ReadyState::not_ready(reason, message)
    }

    /// The state for refused changes; `None` if there are none. Missing permissions are reported first.
    pub fn of_refused(
        refused: &BTreeMap<Bytes, StoreError>,
        set: &MainstayKeySet,
    ) -> Option<ReadyState> {
        let sorts_last = |error: &StoreError| reason(error) != KeySetReason::PermissionDenied;
        let first = refused.values().min_by_key(|error| sorts_last(error))?;
        let mut ready_state = ReadyState::of_error(first, set);
        let has_same_reason = |error: &StoreError| reason(error) == reason(first);
        let (same_reason, others): (Vec<_>, Vec<_>) = refused
            .iter()
            .partition(|(_, error)| has_same_reason(error));
        let keys: Vec<String> = same_reason.iter().map(|(key, _)| shorten(key)).collect();
        ready_state.message = format!("{}: {}", join_some(&keys), ready_state.message);
        if !others.is_empty() {
            let more = format!("; {} keys were refused for other reasons", others.len());
            ready_state.message.push_str(&more);
        }
        Some(ready_state)
    }

    /// The state if the cluster has answered and has refused nothing. `outdated` is the number of keys that another client
    /// changed between the read and the write.
    pub fn of_difference(
        desired: &DesiredKeys,
        difference: &Difference,
        outdated: usize,
    ) -> ReadyState {
        let conflicts = &difference.conflicts;
        if difference.contested > 0 {
            let message = format!(
                "another client overwrites {} keys again and again, so the operator stops correcting them for a while. Find the \
                 client that writes under this prefix",
                difference.contested
            );
            return ReadyState::not_ready(KeySetReason::Contested, message);
        }
        if !desired.refused.is_empty() {
            return ReadyState::not_ready(
                KeySetReason::DeclarationRefused,
                join_some(&desired.refused),
            );
        }
        if !desired.missing.is_empty() {
            let missing: Vec<String> = desired.missing.iter().cloned().collect();
            let message = format!(
                "{}. The operator deletes no key while a source is missing",
                join_some(&missing)
            );
            return ReadyState::not_ready(KeySetReason::SourceMissing, message);
        }
        if !desired.failed.is_empty() {
            return ReadyState::not_ready(KeySetReason::TemplateFailed, join_some(&desired.failed));
        }
        if !conflicts.is_empty() {
            let items = conflicts.iter();
            let items =
                items.map(|conflict| format!("{} belongs to {}", conflict.key, conflict.held_by));
            return ReadyState::not_ready(
                KeySetReason::Conflict,
                join_some(&items.collect::<Vec<_>>()),
            );
        }
        if outdated > 0 {
            let message = format!("{outdated} keys changed again before they were corrected");
            return ReadyState::not_ready(KeySetReason::Drifting, message);
        }
        ReadyState {
            ready: true,
            reason: KeySetReason::InSync.text(),
            message: String::new(),
        }
    }

    /// `lastTransitionTime` changes only when the condition changes between `True` and `False`.
    pub fn condition(&self, before: &MainstayKeySetStatus, set: &MainstayKeySet) -> Condition {
        let status = if self.ready { "True" } else { "False" };
        let message = self.message.clone();
        condition(
            &before.conditions,
            set,
            "Ready",
            (status, self.reason),
            message,
        )
    }
}

fn reason(error: &StoreError) -> KeySetReason {
    match error {
        StoreError::Refused { .. } => match error.refusal() {
            Some(Refusal::PermissionDenied | Refusal::WrongPassword) => {
                KeySetReason::PermissionDenied
            }
            _ => KeySetReason::WriteRefused,
        },
        _ => KeySetReason::StoreUnreachable,
    }
}

/// A key for a message. Other clients can write long keys and keys that are not UTF-8.
fn shorten(key: &[u8]) -> String {
    let text = String::from_utf8_lossy(key);
    match text.char_indices().nth(KEY_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}...", text.get(..end).unwrap_or_default()),
        None => text.into_owned(),
    }
}

/// Joins the first [`ITEMS_MAX`] items and appends the number of the others.
fn join_some(items: &[String]) -> String {
    let text = items
        .iter()
        .take(ITEMS_MAX)
        .cloned()
        .collect::<Vec<_>>()
        .join("; ");
    match items.len().saturating_sub(ITEMS_MAX) {
        0 => text,
        more => format!("{text}; and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_message_names_a_limited_number_of_refused_keys() {
        let set: MainstayKeySet = serde_json::from_value(json!({
            "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayKeySet", "metadata": {},
            "spec": { "cluster": "db", "prefix": "p/", "user": "u" },
        }))
        .unwrap();
        let refusal = |message: &str| StoreError::Refused {
            call: "Txn",
            code: mainstay_client::Code::InvalidArgument,
            message: format!("etcdserver: {message}"),
        };
        assert_eq!(ReadyState::of_refused(&BTreeMap::new(), &set), None);
        let too_large = "request is too large";
        let mut refused: BTreeMap<Bytes, StoreError> = [
            (Bytes::from_static(b"a"), refusal(too_large)),
            (Bytes::from("k".repeat(1000)), refusal("permission denied")),
        ]
        .into();
        let state = ReadyState::of_refused(&refused, &set).unwrap();
        assert_eq!(state.reason, "PermissionDenied");
        assert!(
            !state.ready && state.message.starts_with("kkk"),
            "{state:?}"
        );
        assert!(state.message.contains("MainstayUser u needs"), "{state:?}");
        assert!(
            state
                .message
                .contains("1 keys were refused for other reasons"),
            "{state:?}"
        );
        assert!(state.message.len() < 500, "{state:?}");
        refused.retain(|key, _| key.len() == 1);
        refused.extend((0..9).map(|at| (Bytes::from(format!("b{at}")), refusal(too_large))));
        let state = ReadyState::of_refused(&refused, &set).unwrap();
        assert_eq!(state.reason, "WriteRefused");
        let expected = "a; b0; b1; b2; b3; and 5 more: Txn: etcdserver: request is too large";
        assert_eq!(state.message, expected);
    }
}
