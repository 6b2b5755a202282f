//! A store is Ready only if its tenant can write.

use mainstay_client::stores::Store;

use crate::access::ready_state::ReadyState;
use crate::access::reason;

/// The states of `mainstay store list` that refuse writes.
const REFUSALS: [(&str, &str, &str); 5] = [
    (
        "CLUSTER-CORRUPT",
        reason::CLUSTER_CORRUPT,
        "the cluster refuses writes, because its members have different data",
    ),
    (
        "CLUSTER-FULL",
        reason::CLUSTER_FULL,
        "the cluster refuses writes, because all stores together have reached its spec.quota",
    ),
    (
        "CORRUPT",
        reason::STORE_CORRUPT,
        "the store refuses writes, because a client or a backup has raised its CORRUPT alarm: disarm it",
    ),
    (
        "NOSPACE",
        reason::STORE_FULL,
        "the store refuses writes: raise spec.limits.quota, or delete, compact and disarm its alarm",
    ),
    (
        "OVER-MEMORY",
        reason::STORE_FULL,
        "the store refuses new keys: raise spec.limits.memory, or delete and compact",
    ),
];

/// `excess` has the fields of `spec.limits` that are too high.
pub fn of(store: &Store, excess: &[&str]) -> ReadyState {
    let has = |state: &str| store.reached_limits.iter().any(|it| it == state);
    let refusal = REFUSALS.into_iter().find(|(state, ..)| has(state));
    if store.standby {
        let limit = refusal.map_or(String::new(), |(state, ..)| {
            format!(" in the state {state}")
        });
        let message = format!(
            "the store is a standby{limit}: it refuses its clients, because it moves into this cluster or has moved away"
        );
        return ReadyState::new(reason::STORE_STANDBY, message);
    }
    if let Some((_, reason, message)) = refusal {
        return ReadyState::new(reason, message);
    }
    if excess.is_empty() {
        return ReadyState::new(reason::RECONCILED, "the store matches its spec");
    }
    let fields = excess.join(" and ");
    let message = format!(
        "the cluster allows less than spec.limits wants for {fields}; the store serves with status.limits"
    );
    ReadyState::new(reason::LIMIT_TOO_HIGH, message)
}

/// In whole percent, so that not every write changes the status.
pub fn quota_used_percent(store: &Store) -> Option<u32> {
    let percent = store
        .bytes
        .saturating_mul(100)
        .checked_div(store.settings.quota_bytes)?;
    u32::try_from(percent).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standby_is_not_ready_and_names_a_reached_limit() {
        let mut store = Store::default();
        store.standby = true;
        assert!(!of(&store, &[]).is_ready());
        store.reached_limits.push("OVER-MEMORY".to_owned());
        let state = of(&store, &["quota"]);
        assert_eq!(state.reason, reason::STORE_STANDBY);
        assert!(state.message.contains("OVER-MEMORY"));
    }
}
