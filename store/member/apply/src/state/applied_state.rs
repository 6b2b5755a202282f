//! The applied state in memory, for readers outside of apply.

use std::{collections::HashMap, fmt, sync::Arc, time::Duration};

use mainstay_ids::MemberId;
use mainstay_mvcc::Store;
use mainstay_proto::{etcdserverpb::AlarmMember, peer::Membership};

use tokio::sync::watch;

use crate::{Attributes, LogPosition, Recovery, Tenant, Tenants, sync::RwLock};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovedBy {
    /// The cluster has every write that the member has acknowledged.
    Quorum,
    /// One entry has removed a majority of the voters, as only a forced start does. They may have served on without the cluster.
    Force,
}

/// A handle for reading the state that the applied entries have produced. Cheap to clone. The state
/// is never newer than the store.
#[derive(Clone)]
pub struct AppliedState(Arc<Shared>);

struct Shared {
    tables: RwLock<Tables>,
    applied: watch::Sender<LogPosition>,
    membership_changed: watch::Sender<()>,
    tenants_changed: watch::Sender<()>,
    default: Arc<Tenant>,
}

struct Tables {
    tenants: Arc<Tenants>,
    /// Whether the leases of all stores expire on this member.
    is_leading: bool,
    membership: Arc<Membership>,
    removed_ids: Arc<HashMap<MemberId, RemovedBy>>,
    attributes: HashMap<MemberId, Attributes>,
    member_changes: u64,
    cluster_version: Option<String>,
    downgrade_target: Option<String>,
}

impl AppliedState {
    pub(crate) fn new(tenants: Arc<Tenants>) -> AppliedState {
        let (attributes, default) = (HashMap::new(), tenants.default.clone());
        let tables = Tables {
            tenants,
            is_leading: false,
            membership: Arc::default(),
            removed_ids: Arc::default(),
            attributes,
            member_changes: 0,
            cluster_version: None,
            downgrade_target: None,
        };
        let (applied, _) = watch::channel(LogPosition { term: 0, index: 0 });
        AppliedState(Arc::new(Shared {
            tables: RwLock::new(tables),
            applied,
            membership_changed: watch::Sender::new(()),
            tenants_changed: watch::Sender::new(()),
            default,
        }))
    }

    pub fn default_tenant(&self) -> &Arc<Tenant> {
        &self.0.default
    }

    /// The stores at this moment. Do not keep the list: it keeps the rows of deleted stores on disk.
    pub fn tenants(&self) -> Arc<Tenants> {
        self.0.tables.read().tenants.clone()
    }

    /// The keys of the default store. See [`Tenant::store`].
    pub fn store(&self) -> Store {
        self.0.default.store()
    }

    /// The alarms of the cluster, sorted by type and member.
    pub fn alarms(&self) -> Vec<AlarmMember> {
        self.0.default.alarms()
    }

    /// The last applied membership; empty before the first one.
    pub fn membership(&self) -> Arc<Membership> {
        self.0.tables.read().membership.clone()
    }

    /// Whether a member with this id was removed. A removed id is never used again.
    pub fn is_removed(&self, member: MemberId) -> bool {
        self.removed_by(member).is_some()
    }

    pub fn has_removed_any(&self) -> bool {
        !self.0.tables.read().removed_ids.is_empty()
    }

    pub fn removed_by(&self, member: MemberId) -> Option<RemovedBy> {
        self.0.tables.read().removed_ids.get(&member).copied()
    }

    /// The attributes that `member` has published; `None` before the first start of that member.
    pub fn attributes(&self, member: MemberId) -> Option<Attributes> {
        self.0.tables.read().attributes.get(&member).cloned()
    }

    /// A number that grows whenever a member has started, or the members have changed.
    pub fn member_changes(&self) -> u64 {
        self.0.tables.read().member_changes
    }

    /// The [marks](crate::founding_mark) of this cluster's founding that this member has applied.
    pub fn founding_marks(&self) -> Vec<u64> {
        let tables = self.0.tables.read();
        let marks = tables
            .attributes
            .iter()
            .filter(|(_, it)| it.is_founding_mark());
        marks.map(|(mark, _)| mark.0).collect()
    }

    pub fn recoveries(&self) -> Vec<Recovery> {
        let tables = self.0.tables.read();
        tables.attributes.iter().filter_map(Recovery::of).collect()
    }

    /// The revision of the last recovery, or 0. `None` until `member` has published its name: a member that joins applies
    /// the log from its beginning, and only then has it passed all recoveries.
    pub fn last_recovery_before(&self, member: MemberId) -> Option<i64> {
        let tables = self.0.tables.read();
        tables.attributes.get(&member)?;
        let recoveries = tables.attributes.iter().filter_map(Recovery::of);
        Some(recoveries.map(|it| it.revision).max().unwrap_or(0))
    }

    /// Whether `member` is in the applied membership, or was removed from it.
    pub fn has_had(&self, member: MemberId) -> bool {
        let tables = self.0.tables.read();
        tables
            .membership
            .nodes
            .iter()
            .any(|node| node.id == member.0)
            || tables.removed_ids.contains_key(&member)
    }

    /// The replicated cluster version; `None` before the first one is set.
    pub fn cluster_version(&self) -> Option<String> {
        self.0.tables.read().cluster_version.clone()
    }

    /// The target version of the active downgrade job, if there is one.
    pub fn downgrade_target(&self) -> Option<String> {
        self.0.tables.read().downgrade_target.clone()
    }

    /// Index of the last entry whose effects can be read; 0 before the first entry.
    pub fn applied_index(&self) -> u64 {
        self.0.applied.borrow().index
    }

    pub fn applied_term(&self) -> u64 {
        self.0.applied.borrow().term
    }

    /// Waits until the effects of the entry with this index can be read. It has no timeout; the
    /// caller must set one.
    pub async fn wait_applied(&self, index: u64) {
        let mut applied = self.0.applied.subscribe();
        // `self` owns the sender, so this returns only when the index is reached.
        drop(applied.wait_for(|position| position.index >= index).await);
    }

    /// Waits until `condition` returns true for the applied state. Like [`AppliedState::wait_applied`],
    /// it has no timeout.
    pub async fn wait_until(&self, mut condition: impl FnMut(&AppliedState) -> bool) {
        let mut applied = self.0.applied.subscribe();
        loop {
            applied.mark_unchanged();
            if condition(self) || applied.changed().await.is_err() {
                return;
            }
        }
    }

    /// Waits until the removal of a member is applied. Unlike [`AppliedState::wait_until`], it does not
    /// wake the calling thread for every commit.
    pub async fn wait_until_removed(&self, member: MemberId) {
        let mut changes = self.0.membership_changed.subscribe();
        while !self.is_removed(member) && changes.changed().await.is_ok() {}
    }

    /// Waits until `condition` returns true for the stores. It does not wake the calling thread for every commit.
    pub async fn wait_for_tenants(&self, mut condition: impl FnMut(&Tenants) -> bool) {
        let mut changes = self.0.tenants_changed.subscribe();
        while !condition(&self.tenants()) && changes.changed().await.is_ok() {}
    }

    /// Call this when the member begins to lead in a term, and when it stops. Only the leader lets leases expire.
    pub fn set_leading(&self, is_leading: bool) {
        let mut tables = self.0.tables.write();
        tables.is_leading = is_leading;
        for tenant in tables.tenants.all() {
            match is_leading {
                true => tenant.leases.timers().promote(),
                false => tenant.leases.timers().demote(),
            }
        }
    }

    /// See [`mainstay_lease::Timers::run_for`].
    pub fn run_leases_for(&self, span: Duration) {
        for tenant in self.tenants().all() {
            tenant.leases.timers().run_for(span);
        }
    }

    pub(crate) fn set_tenants(&self, tenants: Arc<Tenants>) {
        let mut tables = self.0.tables.write();
        for timers in tenants.all().map(|tenant| tenant.leases.timers()) {
            if tables.is_leading && !timers.is_leading() {
                timers.promote();
            }
        }
        let old = std::mem::replace(&mut tables.tenants, tenants);
        drop((tables, old));
        self.0.tenants_changed.send_replace(());
    }

    pub(crate) fn set_membership(
        &self,
        membership: Arc<Membership>,
        removed_ids: Arc<HashMap<MemberId, RemovedBy>>,
    ) {
        let mut tables = self.0.tables.write();
        tables.membership = membership;
        tables.removed_ids = removed_ids;
        drop(tables);
        self.0.membership_changed.send_replace(());
    }

    pub(crate) fn set_attributes(&self, attributes: HashMap<MemberId, Attributes>) {
        let mut tables = self.0.tables.write();
        tables.attributes = attributes;
        tables.member_changes += 1;
    }

    pub(crate) fn set_versions(&self, cluster: Option<String>, downgrade_target: Option<String>) {
        let mut tables = self.0.tables.write();
        tables.cluster_version = cluster;
        tables.downgrade_target = downgrade_target;
    }

    pub(crate) fn set_applied(&self, position: LogPosition) {
        self.0.applied.send_replace(position);
    }
}

impl fmt::Debug for AppliedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AppliedState")
            .field("applied_index", &self.applied_index())
            .finish()
    }
}
