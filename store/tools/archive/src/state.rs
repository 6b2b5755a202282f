//! The list of stores at one step of a timeline, with where their changes are.

use std::collections::BTreeMap;

use bytes::Bytes;
use mainstay_proto::admin::{Stamp, StoreCursor, StoreSettings};
use prost::Message;

use crate::planted::Fault;
use crate::segment::{Body, Evidence, Step};

pub const DEFAULT_STORE: u64 = 0;
pub const DEFAULT_NAME: &str = "default";
/// The version of users that the cluster did not tell.
pub const UNKNOWN_USERS: u64 = 0;

#[derive(Clone, PartialEq, Message)]
pub struct State {
    #[prost(btree_map = "uint64, message", tag = "1")]
    pub stores: BTreeMap<u64, StoreState>,
    /// Oldest first, until their last states have expired.
    #[prost(message, repeated, tag = "2")]
    pub deleted: Vec<DeletedStore>,
    #[prost(uint64, tag = "3")]
    pub last_store_id: u64,
    #[prost(message, optional, tag = "4")]
    pub proof: Option<Stamp>,
    #[prost(message, optional, tag = "5")]
    pub evidence: Option<Evidence>,
    /// Whether a store has expired from `deleted`.
    #[prost(bool, tag = "6")]
    pub has_forgotten: bool,
}

#[derive(Clone, PartialEq, Message)]
pub struct StoreState {
    #[prost(message, required, tag = "1")]
    pub cursor: StoreCursor,
    #[prost(bytes = "bytes", tag = "2")]
    pub settings: Bytes,
    #[prost(bool, tag = "3")]
    pub is_behind: bool,
    /// The first segment that has the store.
    #[prost(uint64, tag = "4")]
    pub since: u64,
    /// The last segment that has changes of it.
    #[prost(uint64, tag = "5")]
    pub changed_in: u64,
    /// The segment that has its users of this version, or 0.
    #[prost(uint64, tag = "6")]
    pub users_in: u64,
    /// Only a base with at least this revision leads to this state. 0 if the timeline has all its revisions.
    #[prost(int64, tag = "7")]
    pub gap_until: i64,
    /// The segment with the first write of the store, or 0 while it is empty.
    #[prost(uint64, tag = "8")]
    pub written_since: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct DeletedStore {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    /// The segment with the deletion.
    #[prost(uint64, tag = "3")]
    pub segment: u64,
}

impl StoreState {
    /// Whether the store is still empty, or its first write has not expired from these segments.
    pub fn has_start_in(&self, segments: &[u64]) -> bool {
        self.written_since == 0
            || segments
                .first()
                .is_some_and(|first| *first <= self.written_since)
    }

    pub fn name(&self) -> String {
        match StoreSettings::decode(&self.settings[..]) {
            _ if self.cursor.id == DEFAULT_STORE => DEFAULT_NAME.to_owned(),
            Ok(settings) => settings.name,
            Err(_) => format!("with the id {}", self.cursor.id),
        }
    }
}

impl State {
    pub fn named(&self, name: &str) -> Option<&StoreState> {
        self.stores.values().find(|store| store.name() == name)
    }

    pub fn cursor(&self, id: u64) -> StoreCursor {
        let known = self.stores.get(&id).map(|store| store.cursor);
        known.unwrap_or(StoreCursor::of_new_store(id))
    }

    pub fn apply_all(&mut self, body: &Body, segment: u64) {
        if let Some(state) = &body.state {
            self.clone_from(state);
        }
        body.steps.iter().for_each(|step| self.apply(step, segment));
    }

    pub fn apply(&mut self, step: &Step, segment: u64) {
        self.stores
            .values_mut()
            .for_each(|store| store.is_behind = false);
        for id in step
            .deleted
            .iter()
            .filter(|_| !Fault::DeletedStoreStays.is_planted())
        {
            if let Some(store) = self.stores.remove(id) {
                self.deleted.push(DeletedStore {
                    id: *id,
                    name: store.name(),
                    segment,
                });
            }
        }
        for entry in &step.entries {
            let (changes, cursor) = (&entry.changes, entry.after());
            let store = self.stores.entry(cursor.id).or_insert_with(|| StoreState {
                since: segment,
                ..StoreState::default()
            });
            if changes.users.is_some() {
                store.users_in = segment;
            } else if cursor.users_version != entry.before.users_version {
                store.users_in = 0;
            }
            if store.written_since == 0 && (cursor.revision > 1 || cursor.events > 0) {
                store.written_since = segment;
            }
            if changes.has_gap {
                store.gap_until = cursor.revision;
            }
            if !changes.settings.is_empty() {
                // The copy frees the buffer of the events.
                store.settings = Bytes::copy_from_slice(&changes.settings);
            }
            (store.cursor, store.is_behind, store.changed_in) =
                (cursor, changes.is_behind, segment);
        }
        (self.last_store_id, self.proof) = (step.last_store_id, step.proof);
        self.evidence.clone_from(&step.evidence);
    }

    /// Frees the buffer from which the state was decoded.
    pub fn copy_settings(&mut self) {
        for store in self.stores.values_mut() {
            store.settings = Bytes::copy_from_slice(&store.settings);
        }
    }
}
