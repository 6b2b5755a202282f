//! One watch of a stream.

use mainstay_proto::etcdserverpb::{WatchCreateRequest, watch_create_request::FilterType};

use crate::{control::DropGuard, event::Collected, matcher::Scope};

/// The id of the group of live watches, which get each event as soon as it is published.
pub(crate) const LIVE: u64 = 0;

/// The memory of a watch without its keys, as measured.
pub(crate) const WATCH_BYTES: usize = 1200;

/// A watch: its key or range, its options and its position. It has no queue of its own; `events` is
/// only used while a batch is collected.
#[derive(Debug)]
pub(crate) struct Watcher {
    pub scope: Scope,
    /// The id of its group.
    pub group: u64,
    /// Events before this revision are skipped: the watch does not want them or already has them.
    pub min_revision: i64,
    /// The start revision from the create request. The watch gets no progress notifications before
    /// the store reaches this revision.
    pub start_revision: i64,
    pub prev_kv: bool,
    pub fragment: bool,
    pub progress_notify: bool,
    /// True if the watch has got no event since the last progress tick.
    pub idle: bool,
    no_put: bool,
    no_delete: bool,
    /// The encoded events that were collected for this watch.
    pub events: Vec<Collected>,
    _guard: DropGuard,
}

impl Watcher {
    pub(crate) fn new(request: &WatchCreateRequest, scope: Scope, guard: DropGuard) -> Watcher {
        // Unknown filters are ignored, as in etcd.
        let has_filter = |kind: FilterType| request.filters.contains(&(kind as i32));
        Watcher {
            scope,
            group: LIVE,
            min_revision: 0,
            start_revision: request.start_revision,
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            progress_notify: request.progress_notify,
            idle: true,
            no_put: has_filter(FilterType::Noput),
            no_delete: has_filter(FilterType::Nodelete),
            events: Vec::new(),
            _guard: guard,
        }
    }

    pub(crate) fn wants_puts(&self) -> bool {
        !self.no_put
    }

    pub(crate) fn wants(&self, revision: i64, delete: bool) -> bool {
        revision >= self.min_revision && !(if delete { self.no_delete } else { self.no_put })
    }
}
