//! Handles the requests of the client.

use mainstay_proto::etcdserverpb::WatchCreateRequest;

use super::{Stream, WATCHES_MAX};
use crate::{
    control::{DropGuard, PermissionRecheck, REQUESTS_MAX, Request},
    matcher::Scope,
    outgoing::Outgoing,
    response::{NO_WATCH, empty_response},
    stats::add,
    watcher::{LIVE, WATCH_BYTES, Watcher},
};

/// The watch id with which a client lets the server choose one.
const PICK_ID: i64 = 0;

fn watch_bytes(scope: &Scope) -> usize {
    let (key, range_end) = scope.range();
    WATCH_BYTES + key.len() + range_end.len()
}

impl Stream {
    /// Handles waiting requests. Stops after a progress request: later requests wait until it is done.
    pub(super) fn take_requests(&mut self) {
        for _ in 0..REQUESTS_MAX {
            if self.progress_revision.is_some() {
                return;
            }
            let Some(requests) = &mut self.requests else {
                return;
            };
            match requests.try_recv() {
                Ok(request) => self.handle(request),
                // The queue is empty or closed; `wait` handles both.
                Err(_) => return,
            }
        }
    }

    pub(super) fn handle(&mut self, request: Request) {
        match request {
            Request::Create(request, guard) => self.create(&request, guard),
            Request::Cancel(watch_id) => self.cancel(watch_id),
            Request::Progress => self.handle_progress(),
            Request::Refuse(reason) => self.refuse(reason),
            Request::Recheck(recheck) => self.recheck_permissions(&recheck),
            Request::PauseWhen(condition) => self.pause_condition = Some(condition),
        }
    }

    fn create(&mut self, request: &WatchCreateRequest, guard: DropGuard) {
        let reasons = &self.hub.options.reasons;
        if request.start_revision < 0 {
            return self.refuse(reasons.compacted.clone());
        }
        let Some(scope) = Scope::new(&request.key, &request.range_end) else {
            return self.refuse(reasons.empty_range.clone());
        };
        if self.watchers.len() >= WATCHES_MAX {
            tracing::warn!(limit = "watches_of_stream", "a client exceeded a limit");
            return self.refuse(reasons.too_many.clone());
        }
        if self.hub.has_most_watchers() {
            tracing::warn!(limit = "watchers_of_store", "a client exceeded a limit");
            return self.refuse(reasons.too_many_of_store.clone());
        }
        if request.watch_id != PICK_ID && self.watchers.contains_key(&request.watch_id) {
            return self.refuse(reasons.duplicate_id.clone());
        }
        if !self
            .watch_grant
            .try_keep(self.watch_grant.bytes() + watch_bytes(&scope))
        {
            tracing::warn!(limit = "watches_of_member", "a client exceeded a limit");
            return self.refuse(reasons.no_memory.clone());
        }
        let watch_id = match request.watch_id {
            PICK_ID => self.choose_id(),
            given => given,
        };
        self.start(watch_id, Watcher::new(request, scope, guard));
    }

    /// Chooses the next free watch id, from 0 upwards. Never returns the same id twice.
    fn choose_id(&mut self) -> i64 {
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        let free = self.next_id;
        self.next_id += 1;
        free
    }

    fn start(&mut self, watch_id: i64, mut watcher: Watcher) {
        self.hub.prev_keys.add(&watcher);
        add(&self.hub.counters.watchers, 1);
        let published = self.hub.register(&self.mailbox, &watcher.scope);
        let mut response = empty_response(watch_id, published);
        response.created = true;
        self.out.push_back(Outgoing::Response(response));
        self.progress_watches += usize::from(watcher.progress_notify);
        let start = watcher.start_revision;
        if start == 0 || start > published {
            watcher.min_revision = if start == 0 { published + 1 } else { start };
            self.live_group.join(watch_id, &mut watcher);
        } else {
            watcher.min_revision = start;
            self.slow_group_at(start).join(watch_id, &mut watcher);
            add(&self.hub.counters.slow_watchers, 1);
        }
        self.watchers.insert(watch_id, watcher);
    }

    fn cancel(&mut self, watch_id: i64) {
        if self.end_watch(watch_id) {
            let mut response = empty_response(watch_id, self.hub.published());
            response.canceled = true;
            self.out.push_back(Outgoing::Response(response));
        }
    }

    fn recheck_permissions(&mut self, recheck: &PermissionRecheck) {
        let denied_watches = self.watchers.iter().filter(|(_, watcher)| {
            let (key, range_end) = watcher.scope.range();
            !(recheck.is_allowed)(key, range_end)
        });
        let mut denied_ids: Vec<i64> = denied_watches.map(|(watch_id, _)| *watch_id).collect();
        denied_ids.sort_unstable();
        for watch_id in denied_ids {
            self.end_watch(watch_id);
            let mut response = empty_response(watch_id, self.hub.published());
            response.canceled = true;
            response.cancel_reason = recheck.reason.clone();
            self.out.push_back(Outgoing::Response(response));
        }
    }

    /// Removes a watch. Returns false if it does not exist.
    pub(super) fn end_watch(&mut self, watch_id: i64) -> bool {
        let Some(watcher) = self.watchers.remove(&watch_id) else {
            return false;
        };
        if watcher.group == LIVE {
            self.live_group.leave(watch_id, &watcher);
        } else {
            self.remove_slow_watch(watch_id, &watcher);
        }
        self.watch_grant
            .overdraw(self.watch_grant.bytes() - watch_bytes(&watcher.scope));
        self.hub.unregister(&self.mailbox, &watcher.scope);
        self.progress_watches -= usize::from(watcher.progress_notify);
        self.hub.prev_keys.remove(&watcher);
        add(&self.hub.counters.watchers, -1);
        true
    }

    fn remove_slow_watch(&mut self, watch_id: i64, watcher: &Watcher) {
        let group = self
            .slow_groups
            .iter_mut()
            .find(|(_, group)| group.id == watcher.group);
        let Some((&next_revision, group)) = group else {
            return;
        };
        group.leave(watch_id, watcher);
        add(&self.hub.counters.slow_watchers, -1);
        if group.watches.is_empty() {
            self.slow_groups.remove(&next_revision);
        }
    }

    /// Handles a progress request. It is ignored if there is no watch, or if any watch is behind or
    /// begins in the future.
    fn handle_progress(&mut self) {
        let published = self.hub.published();
        let begins_later = |watcher: &Watcher| watcher.start_revision > published;
        if self.watchers.is_empty()
            || !self.slow_groups.is_empty()
            || self.watchers.values().any(begins_later)
        {
            return;
        }
        #[cfg(feature = "planted-faults")]
        if self.hub.options.fault_progress_first {
            self.out
                .push_front(Outgoing::Response(empty_response(NO_WATCH, published)));
            return;
        }
        self.progress_revision = Some(published);
    }

    fn refuse(&mut self, reason: String) {
        let mut response = empty_response(NO_WATCH, self.hub.published());
        (response.created, response.canceled) = (true, true);
        response.cancel_reason = reason;
        self.out.push_back(Outgoing::Response(response));
    }
}
