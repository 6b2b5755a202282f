use std::collections::BTreeSet;

use bytes::Bytes;
use mainstay_proto::etcdserverpb::{self as pb, request_op::Request as OpRequest};
use mainstay_proto::mvccpb::{Event, event::EventType};
use pb::alarm_request::AlarmAction;
use pb::watch_create_request::FilterType;

use crate::compare::outcome::Outcome;
use crate::compare::request::{Op, Request};
use crate::support::server_pair::header_revision;

/// What the suite knows about the state of both servers, learnt from the responses of the
/// reference server, etcd. The generator uses this state to choose requests. The comparison uses it
/// to know which events to expect.
#[derive(Debug, Default)]
pub struct KnownState {
    /// Number of members of each cluster.
    pub size: usize,
    pub revision: i64,
    /// Revision of the last compaction, -1 before the first.
    pub compacted_revision: i64,
    /// Whether the last compaction was requested with `physical`.
    pub is_compaction_physical: bool,
    /// Revisions of txns that may have deleted and recreated a key (see `deviations`).
    pub recreating_revisions: BTreeSet<i64>,
    pub leases: Vec<i64>,
    /// Member and type of each active alarm.
    pub alarms: BTreeSet<(u64, i32)>,
    pub watchers: Vec<Watcher>,
    /// Streams on which a watcher was cancelled because of a compaction (see `deviations`).
    pub compacted_streams: BTreeSet<usize>,
}

/// A watcher that exists on both servers.
#[derive(Clone, Debug)]
pub struct Watcher {
    pub stream: usize,
    pub id: i64,
    pub key: Bytes,
    pub end: Bytes,
    /// The first revision whose events the watcher receives.
    pub first_revision: i64,
    /// The requested start revision; 0 means the current revision.
    pub start_revision: i64,
    pub no_put: bool,
    pub no_delete: bool,
    /// The watcher started in the past and may not have caught up yet.
    pub may_lag: bool,
}

impl KnownState {
    pub fn new(size: usize) -> Self {
        Self {
            size,
            revision: 1,
            compacted_revision: -1,
            is_compaction_physical: true,
            ..Self::default()
        }
    }

    /// Updates the state from a response of the reference.
    pub fn update(&mut self, op: &Op, outcome: &Outcome) {
        self.revision = self.revision.max(outcome.revision);
        if !outcome.succeeded() {
            return;
        }
        match &op.request {
            Request::Compact(compact) => {
                self.compacted_revision = compact.revision;
                self.is_compaction_physical = compact.physical;
            }
            Request::Txn(txn) if deletes_to_the_end(txn) => {
                self.recreating_revisions.insert(outcome.revision);
            }
            Request::LeaseGrant(_) => self.leases.push(outcome.lease),
            Request::LeaseRevoke(revoke) => self.leases.retain(|lease| *lease != revoke.id),
            Request::Alarm(alarm) if alarm.alarm != 0 => {
                let key = (alarm.member_id, alarm.alarm);
                if alarm.action == AlarmAction::Activate as i32 {
                    self.alarms.insert(key);
                } else if alarm.action == AlarmAction::Deactivate as i32 {
                    self.alarms.remove(&key);
                }
            }
            _ => {}
        }
    }

    /// Adds a watcher from the reference's response to a create request.
    pub fn add_watcher(
        &mut self,
        stream: usize,
        create: &pb::WatchCreateRequest,
        response: &pb::WatchResponse,
    ) {
        if response.canceled {
            return;
        }
        let (start, revision) = (create.start_revision, header_revision(response));
        let has_filter = |filter: FilterType| create.filters.contains(&(filter as i32));
        self.watchers.push(Watcher {
            stream,
            id: response.watch_id,
            key: match create.key.is_empty() {
                true => Bytes::from_static(b"\0"),
                false => create.key.clone(),
            },
            end: create.range_end.clone(),
            first_revision: match start > 0 {
                true => start,
                false => revision + 1,
            },
            start_revision: start,
            no_put: has_filter(FilterType::Noput),
            no_delete: has_filter(FilterType::Nodelete),
            may_lag: start > 0 && start <= revision,
        });
    }

    pub fn watcher(&self, stream: usize, id: i64) -> Option<&Watcher> {
        self.watchers
            .iter()
            .find(|watcher| watcher.stream == stream && watcher.id == id)
    }

    /// Whether the servers must answer a progress request on `stream`.
    pub fn answers_progress(&self, stream: usize) -> bool {
        let stream_watchers = self.watchers.iter().filter(|one| one.stream == stream);
        let latest_start = stream_watchers.map(|watcher| watcher.start_revision).max();
        !self.compacted_streams.contains(&stream)
            && latest_start.is_some_and(|start| start <= self.revision)
    }
}

/// Whether the txn or a nested one deletes a key and all following keys. For such a delete, etcd
/// does not check whether the same txn puts one of these keys.
fn deletes_to_the_end(txn: &pb::TxnRequest) -> bool {
    let ops = txn.success.iter().chain(&txn.failure);
    ops.filter_map(|op| op.request.as_ref()).any(|op| match op {
        OpRequest::RequestDeleteRange(delete) => delete.range_end == b"\0"[..],
        OpRequest::RequestTxn(inner) => deletes_to_the_end(inner),
        _ => false,
    })
}

impl Watcher {
    /// Whether this watcher receives an event of the history.
    pub fn receives(&self, event: &Event) -> bool {
        let Some(kv) = &event.kv else { return false };
        let is_in_range = match &self.end[..] {
            b"" => kv.key == self.key,
            b"\0" => kv.key >= self.key,
            end => kv.key >= self.key && kv.key < end,
        };
        let is_filtered_out = match event.r#type == EventType::Put as i32 {
            true => self.no_put,
            false => self.no_delete,
        };
        is_in_range && !is_filtered_out && kv.mod_revision >= self.first_revision
    }
}

#[cfg(test)]
mod tests {
    use mainstay_proto::mvccpb::KeyValue;

    use super::*;
    use crate::compare::request::op;

    #[test]
    fn a_delete_to_the_end_is_found_in_nested_txns() {
        let txn = |request| pb::TxnRequest {
            failure: vec![op(request)],
            ..Default::default()
        };
        let delete = |end: &'static str| {
            Request::DeleteRange(pb::DeleteRangeRequest {
                range_end: end.into(),
                ..Default::default()
            })
        };
        let nested = |end| pb::TxnRequest {
            success: vec![op(Request::Txn(txn(delete(end))))],
            ..Default::default()
        };
        assert!(deletes_to_the_end(&nested("\0")));
        assert!(!deletes_to_the_end(&nested("b")));
    }

    #[test]
    fn a_watcher_receives_events_by_range_filter_and_revision() {
        let watcher = |key: &'static str, end: &'static [u8]| Watcher {
            stream: 1,
            id: 0,
            key: key.into(),
            end: Bytes::from_static(end),
            first_revision: 5,
            start_revision: 5,
            no_put: false,
            no_delete: true,
            may_lag: false,
        };
        let put = |key: &'static str, mod_revision| Event {
            kv: Some(KeyValue {
                key: key.into(),
                mod_revision,
                ..KeyValue::default()
            }),
            ..Event::default()
        };
        assert!(watcher("b", b"").receives(&put("b", 5)));
        assert!(!watcher("b", b"").receives(&put("b", 4)));
        assert!(!watcher("b", b"").receives(&put("bb", 5)));
        assert!(watcher("b", b"\0").receives(&put("zz", 5)));
        assert!(watcher("b", b"c").receives(&put("bb", 5)));
        assert!(!watcher("b", b"c").receives(&put("c", 5)));
        let delete = Event {
            r#type: EventType::Delete as i32,
            ..put("b", 5)
        };
        assert!(!watcher("b", b"").receives(&delete));
    }
}
