//! Compares the events of watches with the history of the store. The test runs random steps: it creates
//! and cancels watches, commits changes, reads responses slowly, and compacts the store.

use std::collections::BTreeMap;

use mainstay_mvcc::Change;
use mainstay_proto::{
    etcdserverpb::{WatchCreateRequest, WatchResponse},
    mvccpb::Event,
};
use proptest::prelude::*;

use crate::support::{Client, Harness, options, revision};

#[derive(Debug, Clone)]
enum Step {
    /// The revisions of one commit, each a list of keys to put (true) or delete.
    Commit(Vec<Vec<(u8, bool)>>),
    Create {
        from: u8,
        len: u8,
        /// The start revision is `current revision + 3 - back`. If `back` is negative, the request has no start revision.
        back: i64,
        prev_kv: bool,
        fragment: bool,
        filter: u8,
    },
    /// Cancels the watch at this position, if there is one.
    Cancel(usize),
    Progress,
    /// Reads this many responses.
    Pull(usize),
    /// Compacts to the revision that is this far before the current one.
    Compact(i64),
    /// The index of the store forgets its older versions.
    Forget,
}

fn step() -> impl Strategy<Value = Step> {
    let revision = prop::collection::btree_map(0u8..6, any::<bool>(), 1..4);
    let revision = revision.prop_map(|keys| keys.into_iter().collect());
    prop_oneof![
        6 => prop::collection::vec(revision, 1..5).prop_map(Step::Commit),
        3 => (0u8..6, 0u8..4, -2i64..12, any::<bool>(), any::<bool>(), 0u8..6).prop_map(
            |(from, len, back, prev_kv, fragment, filter)| {
                Step::Create { from, len, back, prev_kv, fragment, filter }
            }
        ),
        1 => (0usize..8).prop_map(Step::Cancel),
        1 => Just(Step::Progress),
        3 => (0usize..6).prop_map(Step::Pull),
        1 => (0i64..6).prop_map(Step::Compact),
        1 => Just(Step::Forget),
    ]
}

/// The client's state of a watch.
struct Watch {
    request: WatchCreateRequest,
    /// The revision at which the watch begins.
    from: i64,
    /// All events before this revision were received.
    next_revision: i64,
    /// The revision in the header of the last response with events.
    header_revision: i64,
    /// Events of a fragmented response that is not complete yet.
    partial_events: Vec<Event>,
}

struct TestRun {
    harness: Harness,
    client: Client,
    watches: BTreeMap<i64, Watch>,
    next_id: i64,
}

fn key_name(key: u8) -> String {
    format!("k{key}")
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    #[test]
    fn watches_get_exactly_the_history(
        ring_bytes in prop_oneof![Just(0usize), Just(1500), Just(1 << 20)],
        steps in prop::collection::vec(step(), 1..60),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(async {
            let mut options = options();
            options.ring_bytes_max = ring_bytes;
            options.fragment_bytes_max = 120;
            let harness = Harness::new(options);
            let client = Client::new(&harness);
            let mut run = TestRun { harness, client, watches: BTreeMap::new(), next_id: 1 };
            for step in steps {
                run.step(step).await;
            }
            run.settle().await;
        });
    }
}

impl TestRun {
    async fn step(&mut self, step: Step) {
        match step {
            Step::Commit(revisions) => self.commit(&revisions),
            Step::Create {
                from,
                len,
                back,
                prev_kv,
                fragment,
                filter,
            } => {
                let mut request = WatchCreateRequest {
                    key: key_name(from).into(),
                    prev_kv,
                    fragment,
                    watch_id: self.next_id,
                    ..WatchCreateRequest::default()
                };
                if len > 0 {
                    request.range_end = key_name(from + len).into();
                }
                if filter < 2 {
                    request.filters.push(filter.into());
                }
                if back >= 0 {
                    request.start_revision = (self.harness.store.revision() + 3 - back).max(1);
                }
                self.create(request).await;
            }
            Step::Cancel(at) => {
                let id = self.watches.keys().nth(at).copied();
                if let Some(id) = id {
                    self.client
                        .control
                        .cancel(id)
                        .await
                        .expect("an open stream");
                    self.pull_until(|response| response.watch_id == id && response.canceled)
                        .await;
                }
            }
            // A progress request may get no response. If it gets one, `receive` checks the response.
            Step::Progress => self
                .client
                .control
                .progress()
                .await
                .expect("an open stream"),
            Step::Pull(count) => {
                for _ in 0..count {
                    let timeout = std::time::Duration::from_millis(2);
                    let Some(response) = self.client.next_within(timeout).await else {
                        break;
                    };
                    self.receive(&response);
                }
            }
            Step::Forget => self.harness.store.limit_versions(0),
            Step::Compact(back) => {
                let to = self.harness.store.revision() - back;
                if to > self.harness.store.compact_revision().max(1) {
                    self.harness.compact(to);
                }
            }
        }
    }

    fn commit(&mut self, revisions: &[Vec<(u8, bool)>]) {
        let owned_revisions: Vec<Vec<(String, bool)>> = revisions
            .iter()
            .map(|writes| {
                writes
                    .iter()
                    .map(|(key, put)| (key_name(*key), *put))
                    .collect()
            })
            .collect();
        let revisions: Vec<Vec<(&str, Option<&str>)>> = owned_revisions
            .iter()
            .map(|writes| {
                writes
                    .iter()
                    .map(|(k, put)| (k.as_str(), put.then_some("v")))
                    .collect()
            })
            .collect();
        self.harness.commit(&revisions);
    }

    async fn create(&mut self, request: WatchCreateRequest) {
        let id = self.next_id;
        self.next_id += 1;
        self.client.create(request.clone()).await;
        let created = self
            .pull_until(|response| response.watch_id == id && response.created)
            .await;
        let header_revision = revision(&created);
        assert_eq!(header_revision, self.harness.store.revision());
        let from = if request.start_revision == 0 {
            header_revision + 1
        } else {
            request.start_revision
        };
        let watch = Watch {
            request,
            from,
            next_revision: from,
            header_revision: 0,
            partial_events: Vec::new(),
        };
        self.watches.insert(id, watch);
    }

    async fn pull_until(&mut self, is_last: impl Fn(&WatchResponse) -> bool) -> WatchResponse {
        loop {
            let response = self.client.next().await;
            if is_last(&response) {
                if response.canceled {
                    self.receive(&response);
                }
                return response;
            }
            self.receive(&response);
        }
    }

    /// Compares a response with the history.
    fn receive(&mut self, response: &WatchResponse) {
        let id = response.watch_id;
        if id == -1 {
            assert!(!self.watches.is_empty());
            for id in self.watches.keys().copied().collect::<Vec<_>>() {
                self.check_progress(id, revision(response));
            }
            return;
        }
        if response.canceled {
            let watch = self.watches.remove(&id).expect("a watch that exists");
            if response.compact_revision > 0 {
                assert_eq!(revision(response), 0);
                assert!(watch.next_revision < response.compact_revision);
            }
            return;
        }
        let changes = &self.harness.changes;
        let watch = self.watches.get_mut(&id).expect("a watch that exists");
        assert!(!response.events.is_empty());
        assert!(
            revision(response) >= watch.header_revision,
            "the revision in the header decreased"
        );
        watch.header_revision = revision(response);
        watch.partial_events.extend(response.events.iter().cloned());
        if response.fragment {
            assert!(watch.request.fragment);
            return;
        }
        let events = std::mem::take(&mut watch.partial_events);
        let last = events
            .last()
            .and_then(|e| e.kv.as_ref())
            .expect("an event")
            .mod_revision;
        assert!(last <= revision(response));
        let expected = expected_changes(changes, watch, revision(response));
        assert_eq!(
            events.len(),
            expected.len(),
            "wrong number of events for {:?}",
            watch.request
        );
        for (event, change) in events.iter().zip(expected) {
            check_event(event, change, watch, self.harness.store.compact_revision());
        }
        watch.next_revision = last + 1;
    }

    /// Checks a progress response: the watch must have all events up to `revision`.
    fn check_progress(&mut self, id: i64, revision: i64) {
        let watch = self.watches.get_mut(&id).expect("a watch that exists");
        assert!(
            watch.partial_events.is_empty(),
            "progress between fragments"
        );
        let missed = expected_changes(&self.harness.changes, watch, revision);
        assert!(missed.is_empty(), "progress came before {missed:?}");
        watch.next_revision = watch.next_revision.max(revision + 1);
    }

    fn is_complete(&self, revision: i64) -> bool {
        let changes = &self.harness.changes;
        let mut watches = self.watches.values();
        watches.all(|watch| expected_changes(changes, watch, revision).is_empty())
            && self.harness.hub.stats().slow_watchers == 0
    }

    /// Waits until every watch has all its events, or was cancelled because its events are compacted.
    async fn settle(&mut self) {
        let begin = std::time::Instant::now();
        let revision = self.harness.store.revision();
        // More responses can follow even after a silent interval. So stop only when `is_complete` is true.
        while begin.elapsed() < SETTLE_TIMEOUT {
            match self.client.next_within(CHECK_INTERVAL).await {
                Some(response) => self.receive(&response),
                None if self.is_complete(revision) => break,
                None => {}
            }
        }
        for id in self.watches.keys().copied().collect::<Vec<_>>() {
            self.check_progress(id, revision);
        }
        assert_eq!(self.harness.hub.stats().pending_events, 0);
        assert_eq!(self.harness.hub.stats().slow_watchers, 0);
        assert_eq!(self.harness.hub.stats().watchers, self.watches.len() as u64);
    }
}

/// How long `settle` waits for a response before it checks whether all events have arrived.
const CHECK_INTERVAL: std::time::Duration = std::time::Duration::from_millis(50);
/// How long `settle` waits for all events.
const SETTLE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);

/// The events that the watch must get next, up to revision `to`.
fn expected_changes<'a>(changes: &'a [Change], watch: &Watch, to: i64) -> Vec<&'a Change> {
    let request = &watch.request;
    let is_expected = |change: &&Change| {
        let key = &change.kv.key;
        let in_scope = match request.range_end.is_empty() {
            true => *key == request.key,
            false => *key >= request.key && *key < request.range_end,
        };
        let filtered = request.filters.contains(&i32::from(change.delete));
        let from = watch.next_revision.max(watch.from);
        in_scope && !filtered && (from..=to).contains(&change.revision)
    };
    changes.iter().filter(is_expected).collect()
}

fn check_event(event: &Event, change: &Change, watch: &Watch, compact_revision: i64) {
    assert_eq!(event.kv.as_ref(), Some(&change.kv));
    assert_eq!(event.r#type == 1, change.delete);
    // The previous record may only be missing if it was compacted.
    let may_be_gone = change.revision <= compact_revision && event.prev_kv.is_none();
    if !watch.request.prev_kv {
        assert_eq!(event.prev_kv, None);
    } else if !may_be_gone {
        assert_eq!(event.prev_kv, change.prev);
    }
}
