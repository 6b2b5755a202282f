//! Checks that all members have the same data: each member hashes its keys at one revision, and the
//! hashes are compared. This module only reports and counts the result.
//!
//! A large store needs long for its hash. So all members begin at the same time, before the next
//! compaction can make their hashes incomparable, and each has time as long as it makes progress.
//! The result names every member that could not be compared, and why.

mod comparison;
mod counts;
mod hasher;
pub mod parts;
mod progress;

use std::collections::HashMap;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::join_all;
use mainstay_apply::{AppliedState, Tenant};
use mainstay_ids::{MemberId, StoreId};
use mainstay_proto::peer::{HashRequest, HashResponse};
use parking_lot::Mutex;

use crate::member_lists::Members;
use crate::peer::frame::MessageKind;
use crate::peer::peers::Peers;
use comparison::Answer;
pub use comparison::{HashComparison, HashError, MemberHash};
use counts::{CheckCounts, CheckKind};
pub use hasher::KeyHasher;
use progress::{STALL_MAX, wait_for_hash};

/// Compares the data of this member with all others.
pub struct CorruptionChecker {
    pub members: Arc<Members>,
    pub peers: Arc<Peers>,
    pub hasher: Arc<KeyHasher>,
    pub applied_state: AppliedState,
    pub counts: CheckCounts,
    pub checked_compaction: Mutex<HashMap<StoreId, CheckedCompaction>>,
}

/// What [`CorruptionChecker::check_compaction`] remembers about a store between calls.
#[derive(Clone, Debug, Default)]
pub struct CheckedCompaction {
    revision: i64,
    /// The members that could not be compared.
    skipped: Vec<MemberId>,
}

impl CorruptionChecker {
    pub async fn check_at_start(&self) -> HashComparison {
        self.report(CheckKind::Initial, self.compare_stores().await)
    }

    pub async fn check_periodically(&self) -> HashComparison {
        self.report(CheckKind::Periodic, self.compare_stores().await)
    }

    /// Compares one store after the other. Returns the comparison that has ended the check, or that of the default store.
    async fn compare_stores(&self) -> HashComparison {
        let tenants = self.applied_state.tenants();
        let of_default = self.compare_latest(&tenants.default).await;
        for tenant in tenants.others().filter(|_| !of_default.ends_check()) {
            let found = self.compare_latest(tenant).await;
            if found.ends_check() {
                return found;
            }
        }
        of_default
    }

    /// Compares the keys at the latest revision.
    pub async fn compare_latest(&self, tenant: &Tenant) -> HashComparison {
        let request = self.request_latest(tenant);
        let first = self.compare(&request).await;
        if !first.lacks_revision() {
            return first;
        }
        let again = self.request_latest(tenant);
        if again.compact_revision == request.compact_revision {
            return first;
        }
        // The compaction may have reached some members before they began.
        first.or_better(self.compare(&again).await)
    }

    /// Compares the members once after each compaction, and again if a member was left out. Returns
    /// `None` if there is nothing new to compare.
    ///
    /// The hashes that the compaction has computed cost nothing. But a store has no such hash if it
    /// is very large, was restarted, or came from a snapshot. Then the latest revision is compared.
    pub async fn check_compaction(&self) -> Option<HashComparison> {
        let (tenants, mut last) = (self.applied_state.tenants(), None);
        self.checked_compaction
            .lock()
            .retain(|id, _| tenants.get(*id).is_some());
        for tenant in std::iter::once(&tenants.default).chain(tenants.others()) {
            last = self.check_compaction_of(tenant).await.or(last);
            if last.as_ref().is_some_and(HashComparison::ends_check) {
                break;
            }
        }
        last
    }

    async fn check_compaction_of(&self, tenant: &Tenant) -> Option<HashComparison> {
        let last = self
            .checked_compaction
            .lock()
            .get(&tenant.id)
            .cloned()
            .unwrap_or_default();
        let revision = tenant.store().compact_revision();
        let can_retry = self.members.others().iter().any(|(member, node)| {
            let client = self.peers.client(*member, node);
            last.skipped.contains(member) && !client.target().reachability.is_unreachable()
        });
        let must_retry = can_retry || last.skipped.contains(&self.members.own_id());
        if revision <= 0 || (revision == last.revision && !must_retry) {
            return None;
        }
        let found = match self.request_kept(tenant, revision) {
            Some(request) => match self.compare(&request).await {
                kept if kept.lacks_revision() => kept.or_better(self.compare_latest(tenant).await),
                kept => kept,
            },
            None => self.compare_latest(tenant).await,
        };
        let skipped = found.skipped().map(|(member, _)| member).collect();
        let checked = CheckedCompaction { revision, skipped };
        self.checked_compaction.lock().insert(tenant.id, checked);
        Some(self.report(CheckKind::Compaction, found))
    }

    /// Counts a check, and logs what it could not compare.
    fn report(&self, kind: CheckKind, found: HashComparison) -> HashComparison {
        self.counts.add(kind, &found);
        let (check, revision) = (kind.label(), found.revision);
        for (member, skip) in found.skipped() {
            tracing::warn!(
                check,
                revision,
                member = member.to_string(),
                reason = skip.to_string(),
                "the corruption check could not compare a member"
            );
        }
        if !found.has_run() {
            tracing::warn!(
                check,
                revision,
                "the corruption check did not run: too few members returned a hash"
            );
        }
        found
    }

    fn request_latest(&self, tenant: &Tenant) -> HashRequest {
        let stats = tenant.store().stats();
        HashRequest {
            store: tenant.id.0,
            revision: stats.revision,
            applied_index: self.applied_state.applied_index(),
            compact_revision: Some(stats.compact_revision),
            part: None,
        }
    }

    /// The request for the hash that the compaction to `revision` has computed on this member.
    fn request_kept(&self, tenant: &Tenant, revision: i64) -> Option<HashRequest> {
        let kept = tenant.store().compaction_hash(revision)?;
        Some(HashRequest {
            store: tenant.id.0,
            revision,
            applied_index: self.applied_state.applied_index(),
            compact_revision: Some(kept.compact_revision),
            part: None,
        })
    }

    async fn compare(&self, request: &HashRequest) -> HashComparison {
        HashComparison::of(request, &self.ask(request, |_| true).await)
    }

    /// The response of each chosen member. That of this member comes first.
    async fn ask(
        &self,
        request: &HashRequest,
        is_chosen: impl Fn(MemberId) -> bool,
    ) -> Vec<Answer> {
        let own = Some(self.members.own_id())
            .filter(|own| is_chosen(*own))
            .map(|own| {
                wait_for_hash(request, || self.hasher.handle(request.clone()).map(Ok))
                    .map(move |response| (own, response))
            });
        let others = self.members.others();
        let others =
            others
                .iter()
                .filter(|(member, _)| is_chosen(*member))
                .map(|(member, node)| {
                    let client = self.peers.client(*member, node);
                    let ask = move || {
                        let client = client.clone();
                        async move {
                            let call =
                                client.call::<HashResponse>(MessageKind::Hash, request, STALL_MAX);
                            call.await.map_err(HashError::from)
                        }
                    };
                    wait_for_hash(request, ask).map(|response| (*member, response))
                });
        let (own, others) = tokio::join!(join_all(own), join_all(others));
        Vec::from_iter(own.into_iter().chain(others))
    }
}
