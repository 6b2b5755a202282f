//! Watches the keys of one key set in the cluster, and triggers a reconcile when a key differs from its desired value. The
//! operator's own writes trigger nothing, because they write the desired values.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use mainstay_client::watch::WatchUpdate;
use mainstay_client::{Client, Error, Event, EventType};
use parking_lot::{Mutex, RwLock};
use sha2::{Digest as _, Sha256};
use tokio::task::AbortHandle;

use crate::keysets::set_state::SetState;

/// The desired keys. Contains only digests of the values, to save memory.
#[derive(Debug, Default)]
pub struct ExpectedKeys {
    /// The keys that the set owns, without the set's prefix, and the digests of their values.
    pub desired: BTreeMap<Bytes, Digest>,
    /// Whether the write of an undeclared key is a drift too.
    pub prune: bool,
}

/// A running watch. It ends when the `KeyWatch` is dropped. The [`SetState`] owns the `KeyWatch`, so the task of the watch has
/// only a weak reference to the state.
#[derive(Debug)]
pub struct KeyWatch {
    /// The `Session::generation` of the client that the watch uses. If the client is replaced, the watch must start again.
    pub session: u64,
    expected: Arc<RwLock<ExpectedKeys>>,
    error: Arc<Mutex<Option<Error>>>,
    task: AbortHandle,
}

impl Drop for KeyWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl KeyWatch {
    /// Watches changes after `revision`.
    pub fn start(
        set_state: Weak<SetState>,
        client: Client,
        session: u64,
        revision: i64,
        expected: ExpectedKeys,
    ) -> KeyWatch {
        let expected = Arc::new(RwLock::new(expected));
        let error = Arc::default();
        let task = tokio::spawn(run(
            set_state,
            client,
            revision,
            Arc::clone(&expected),
            Arc::clone(&error),
        ));
        KeyWatch {
            session,
            expected,
            error,
            task: task.abort_handle(),
        }
    }

    /// Replaces the expected keys. Call it before reading the keys, so that no drift is missed.
    pub fn set_expected(&self, expected: ExpectedKeys) {
        *self.expected.write() = expected;
    }

    /// The error that has ended the watch, if there was one.
    pub fn take_error(&self) -> Option<Error> {
        self.error.lock().take()
    }

    pub fn is_finished(&self) -> bool {
        self.task.is_finished()
    }
}

async fn run(
    set_state: Weak<SetState>,
    client: Client,
    revision: i64,
    expected: Arc<RwLock<ExpectedKeys>>,
    error: Arc<Mutex<Option<Error>>>,
) {
    let outcome = watch_keys(&set_state, &client, revision, &expected).await;
    tracing::debug!(?outcome, "the watch of the keys has ended");
    *error.lock() = outcome.err();
    if let Some(set_state) = set_state.upgrade() {
        set_state.mark_changed();
        set_state.report_drift();
    }
}

async fn watch_keys(
    set_state: &Weak<SetState>,
    client: &Client,
    revision: i64,
    expected: &RwLock<ExpectedKeys>,
) -> Result<(), Error> {
    let request = client.watch("").prefix();
    let mut watch = request.from_revision(revision.saturating_add(1)).await?;
    while let Some(update) = watch.next().await {
        if let WatchUpdate::Events { events, .. } = update? {
            let expected = expected.read();
            if events.iter().any(|event| expected.differs(event)) {
                match set_state.upgrade() {
                    Some(set_state) => set_state.report_drift(),
                    // The set was deleted.
                    None => return Ok(()),
                }
            }
        }
    }
    Ok(())
}

/// SHA-256 of a value.
pub type Digest = [u8; 32];

pub fn digest(value: &[u8]) -> Digest {
    Sha256::digest(value).into()
}

impl ExpectedKeys {
    /// Whether the key differs from its desired value after this event.
    fn differs(&self, event: &Event) -> bool {
        let Some(kv) = &event.kv else { return false };
        let is_put = event.r#type == EventType::Put as i32;
        match self.desired.get(&kv.key) {
            Some(desired) => !is_put || digest(&kv.value) != *desired || kv.lease != 0,
            None => is_put && self.prune,
        }
    }
}

#[cfg(test)]
mod tests {
    use mainstay_client::KeyValue;

    use super::*;

    #[test]
    fn only_a_difference_triggers_a_reconcile() {
        let mut expected = ExpectedKeys {
            desired: [(Bytes::from_static(b"a"), digest(b"1"))].into(),
            prune: false,
        };
        let event = |put: bool, key: &'static str, value: &'static str, lease: i64| Event {
            r#type: if put {
                EventType::Put
            } else {
                EventType::Delete
            }
            .into(),
            kv: Some(KeyValue {
                key: Bytes::from_static(key.as_bytes()),
                value: Bytes::from_static(value.as_bytes()),
                lease,
                ..KeyValue::default()
            }),
            prev_kv: None,
        };
        assert!(!expected.differs(&event(true, "a", "1", 0)));
        assert!(expected.differs(&event(true, "a", "2", 0)));
        assert!(expected.differs(&event(true, "a", "1", 7)));
        assert!(expected.differs(&event(false, "a", "", 0)));
        assert!(!expected.differs(&event(true, "b", "2", 0)));
        expected.prune = true;
        assert!(expected.differs(&event(true, "b", "2", 0)));
        assert!(!expected.differs(&event(false, "b", "", 0)));
    }
}
