//! Applies committed entries: one commit, then notifications.

pub(crate) mod long_delete;
mod raise;
mod refill;
mod standby;
mod store_change;

use std::{fmt, sync::Arc};

use bytes::Bytes;
use mainstay_ids::{MemberId, StoreId};
use mainstay_mvcc::{Change, DEFAULT_STORE, Store, Writer, work};
use mainstay_proto::entry::command::Body;
use mainstay_threads::{assert_not_consensus_thread, wake_first, wake_together};

use crate::{
    AppliedPosition, AppliedState, CommittedEntry, Error, LogPosition, Quota, Reply, StoreRefusal,
    TenantOptions, Tenants, Waiters,
    command::{BatchContext, publish::Members, space::Space},
    entry::{DecodedCommand, DecodedEntries, DecodedEntry, Payload},
    error::SplitRefusal,
    reply::request_counts::RequestCounts,
    state::writers::Writers,
};

/// The applier checks only one in this many keys to find out whether the old values of a batch are in
/// memory. A check costs as much as reading a value from memory.
const CACHE_CHECK_STEP: usize = 8;

/// A commit ends with the entry that takes it above this work, so that its writes need little memory.
const COMMIT_WORK_MAX: u64 = 16 << 20;

/// Options of an [`Applier`].
#[derive(Debug, Clone)]
pub struct ApplyOptions {
    /// The id of this member. The applier replies only to requests that this member received.
    pub member_id: MemberId,
    /// Quota in logical bytes (`docs/internals/formats.md#the-format-of-the-store`). As in etcd, 0 means 2 GiB and a
    /// negative value means no quota. This option is used only for entries without a quota of their
    /// own. Normally an entry contains the proposer's quota, so that all members get the same
    /// result, even while the quota flag is changed on one member after the other.
    pub quota_bytes: i64,
    /// A delete of at least this many keys gets its own commit. The server uses
    /// [`crate::LONG_DELETE_KEYS`], tests use less. The result of a delete does not depend on this value,
    /// so members may have different values.
    pub long_delete_keys: u64,
    pub tenants: TenantOptions,
}

/// Applies entries and owns the only writer of each store. After an error the member must stop.
pub struct Applier {
    member_id: MemberId,
    pub(crate) quota: Quota,
    pub(crate) long_delete_keys: u64,
    pub(crate) tenant_options: TenantOptions,
    pub(crate) writers: Writers,
    /// The list that readers have too.
    pub(crate) tenants: Arc<Tenants>,
    waiters: Waiters,
    applied_state: AppliedState,
    pub(crate) applied: AppliedPosition,
    members: Members,
    /// Planted fault: the commands of all other stores go to the first of them.
    #[cfg(feature = "planted-faults")]
    pub ignores_store_ids: bool,
    /// Planted fault: a standby opens without giving its leases their full time.
    #[cfg(feature = "planted-faults")]
    pub leases_age_in_standby: bool,
}

impl Applier {
    /// Loads the applied position, the members and all stores from the database of this default store.
    pub fn open(
        options: ApplyOptions,
        store: Store,
        writer: Writer,
        waiters: Waiters,
    ) -> Result<Applier, Error> {
        let writers = Writers::open(store.clone(), writer, &options.tenants, None)?;
        let tenants = writers.list();
        let mut applier = Applier {
            member_id: options.member_id,
            quota: Quota::new(options.quota_bytes),
            long_delete_keys: options.long_delete_keys,
            tenant_options: options.tenants,
            applied_state: AppliedState::new(tenants.clone()),
            writers,
            tenants,
            waiters,
            applied: AppliedPosition::default(),
            members: Members::default(),
            #[cfg(feature = "planted-faults")]
            ignores_store_ids: false,
            #[cfg(feature = "planted-faults")]
            leases_age_in_standby: false,
        };
        applier.load_cluster(&store)?;
        Ok(applier)
    }

    /// Applies entries in log order. Successive entries of one store share a commit. A long delete has its own
    /// commit, and a change of users or roles ends a commit. When this function returns, the effects can be
    /// read, and the requests that this member received have their replies.
    pub fn apply(&mut self, entries: &[CommittedEntry]) -> Result<RequestCounts, Error> {
        self.apply_decoded(DecodedEntries::of(entries)?)
    }

    /// The keys of the default store whose old values the entries need. Returns no keys if the values seem to be in memory.
    /// Other threads can read the values in parallel ([`Store::read_ahead`]); without them, the applier would
    /// wait for the disk once for each value.
    pub fn keys_to_read_ahead(&self, decoded: &DecodedEntries) -> Vec<Bytes> {
        let want_prev = self.tenants.default.hub.wants_prev();
        let keys = decoded.value_reads(want_prev, |command| self.is_awaited(command));
        let store = self.applied_state.store();
        let mut sample = keys.iter().step_by(CACHE_CHECK_STEP);
        match keys.len() > 1 && sample.any(|key| !store.is_cached(key)) {
            true => store.worth_reading_ahead(keys),
            false => Vec::new(),
        }
    }

    /// Like [`Applier::apply`], for callers that decoded the entries to read values ahead.
    pub fn apply_decoded(&mut self, decoded: DecodedEntries) -> Result<RequestCounts, Error> {
        assert_not_consensus_thread("apply");
        let mut requests = RequestCounts::default();
        let mut batch = Vec::with_capacity(decoded.entries.len());
        for mut entry in decoded.entries {
            if let Payload::Command(command) = &mut entry.payload {
                command.is_awaited = self.is_awaited(command);
            }
            #[cfg(feature = "planted-faults")]
            let entry = self.plant_store_id(entry);
            let is_alone = self.needs_own_commit(&entry);
            if is_alone
                || batch
                    .last()
                    .is_some_and(|last: &DecodedEntry| last.store() != entry.store())
            {
                self.apply_batch(std::mem::take(&mut batch), &mut requests)?;
            }
            if is_alone {
                self.apply_alone(&entry, &mut requests)?;
                continue;
            }
            if self.may_be_long_delete(&entry) {
                // The number of keys to delete is only known after all earlier entries are applied.
                self.apply_batch(std::mem::take(&mut batch), &mut requests)?;
                if self.apply_long_delete(&entry, &mut requests)? {
                    continue;
                }
            }
            // Readers see the keys of a commit a moment before they see its users and roles. In that
            // moment, a user who has lost a permission could still read a later write of the same
            // commit. So later entries go into the next commit.
            let ends_commit = entry.changes_permissions();
            batch.push(entry);
            if ends_commit {
                self.apply_batch(std::mem::take(&mut batch), &mut requests)?;
            }
        }
        self.apply_batch(batch, &mut requests)?;
        Ok(requests)
    }

    fn is_awaited(&self, command: &DecodedCommand) -> bool {
        command.proposer == self.member_id && self.waiters.is_waiting(command.request_number)
    }

    #[cfg(feature = "planted-faults")]
    fn plant_store_id(&self, mut entry: DecodedEntry) -> DecodedEntry {
        if let (true, Payload::Command(command)) = (self.ignores_store_ids, &mut entry.payload) {
            command.store = command.store.min(StoreId(1));
        }
        entry
    }

    /// True for a change of the stores, and for a command whose store is gone.
    fn needs_own_commit(&self, entry: &DecodedEntry) -> bool {
        matches!(&entry.payload, Payload::Command(command)
            if matches!(command.body, Body::StoreChange(_)) || self.tenants.get(command.store).is_none())
    }

    fn apply_alone(
        &mut self,
        entry: &DecodedEntry,
        requests: &mut RequestCounts,
    ) -> Result<(), Error> {
        let Payload::Command(command) = &entry.payload else {
            return Ok(());
        };
        let applied = self.position_after(entry)?;
        let reply = match &command.body {
            Body::StoreChange(request) => self
                .change_stores(command, request.change.as_ref(), &applied)
                .split_refusal()?,
            _ => Err(StoreRefusal::Deleted.into()),
        };
        if reply.is_err() {
            self.writers
                .default
                .writer
                .begin()
                .commit(applied.encode())?;
        }
        self.applied = applied;
        requests.add(&command.body, &reply);
        let replies = Vec::from_iter(
            command
                .is_awaited
                .then_some((command.request_number, reply)),
        );
        self.publish(DEFAULT_STORE, 0, Vec::new(), replies);
        Ok(())
    }

    pub(crate) fn position_after(
        &self,
        &DecodedEntry { term, index, .. }: &DecodedEntry,
    ) -> Result<AppliedPosition, Error> {
        let log = Some(check_next(&self.applied, LogPosition { term, index })?);
        Ok(AppliedPosition {
            log,
            ..self.applied.clone()
        })
    }

    /// All entries must belong to one store, which serves.
    fn apply_batch(
        &mut self,
        entries: Vec<DecodedEntry>,
        requests: &mut RequestCounts,
    ) -> Result<(), Error> {
        let mut entries = entries.into_iter();
        while let Some(store) = entries.as_slice().first().map(DecodedEntry::store) {
            self.commit_some(store, &mut entries, requests)?;
        }
        Ok(())
    }

    fn commit_some(
        &mut self,
        store: StoreId,
        entries: &mut impl Iterator<Item = DecodedEntry>,
        requests: &mut RequestCounts,
    ) -> Result<(), Error> {
        let mut space = Space::of(&self.writers, store);
        let target = self
            .writers
            .serving(store)
            .ok_or(mainstay_mvcc::Error::Failed)?;
        let _in_store = target.tenant.span().entered();
        target.writer.set_want_prev(target.tenant.hub.wants_prev());
        let mut applied = self.applied.clone();
        let mut replies = Vec::new();
        let mut batch = target.writer.begin();
        space.bytes_of_others -= batch.logical_bytes();
        let mut leases = target.tenant.leases.begin_update();
        let mut auth = target.tenant.auth.begin_update();
        let mut context = BatchContext {
            quota: self.quota,
            space,
            tenants: &self.tenants,
            tenant: &target.tenant,
            alarms: &mut target.alarms,
            members: &mut self.members,
            requests,
        };
        for DecodedEntry {
            term,
            index,
            payload,
        } in entries
        {
            let position = check_next(&applied, LogPosition { term, index })?;
            match payload {
                Payload::Blank => {}
                Payload::Membership(bytes) => {
                    context.members.change(&mut batch, index, &bytes)?;
                    // Copied, because the membership is kept much longer than the network buffer of the entry.
                    applied.membership = Some((position, Bytes::copy_from_slice(&bytes)));
                }
                Payload::Command(command) => {
                    let mut updates = (&mut leases, &mut auth);
                    let reply =
                        context.apply_command(&mut batch, &mut updates, position, command)?;
                    replies.extend(reply);
                }
            }
            applied.log = Some(position);
            if batch.work() > COMMIT_WORK_MAX {
                break;
            }
        }
        target.tenant.count_work(batch.work());
        let (revision, bytes) = (batch.revision(), batch.logical_bytes());
        let changes = batch.commit(applied.encode())?;
        drop(leases);
        auth.after_commit();
        self.writers.bytes = space.bytes_of_others + bytes;
        self.applied = applied;
        self.publish(store, revision, changes, replies);
        Ok(())
    }

    /// The applied position.
    pub fn applied(&self) -> &AppliedPosition {
        &self.applied
    }

    /// A handle for reading the applied state. It stays valid as long as this applier exists.
    pub fn applied_state(&self) -> AppliedState {
        self.applied_state.clone()
    }

    /// Continues with the store of an installed snapshot: reloads all state in memory and moves the
    /// watchers to the new store.
    pub fn reset(&mut self, store: Store, writer: Writer) -> Result<(), Error> {
        self.writers = Writers::open(
            store.clone(),
            writer,
            &self.tenant_options,
            Some(&self.tenants),
        )?;
        self.publish_tenants();
        self.load_cluster(&store)?;
        // The new store may contain their entries, which will then never be applied here.
        self.waiters.forget_all();
        self.waiters.set_answered_term(self.applied.term());
        Ok(())
    }

    fn load_cluster(&mut self, store: &Store) -> Result<(), Error> {
        self.applied = AppliedPosition::decode(store.applied()?.as_deref())?;
        self.members = Members::load(store, &self.applied)?;
        self.members.publish_to(&self.applied_state);
        self.publish_position();
        Ok(())
    }

    pub(crate) fn publish_tenants(&mut self) {
        self.tenants = self.writers.list();
        self.applied_state.set_tenants(self.tenants.clone());
    }

    fn publish_position(&self) {
        if let Some(position) = self.applied.log {
            self.applied_state.set_applied(position);
        }
    }

    /// Makes a commit visible to watchers, readers and waiters, in this order. Watchers come first: a
    /// client that saw its write succeed and then opens a watch on this member must not get the event
    /// of that write. Waiters come last: a client that gets a reply must be able to read all effects.
    /// But the tasks of the waiters run first, so that a reply does not wait until the events are sent.
    pub(crate) fn publish(
        &mut self,
        store: StoreId,
        revision: i64,
        changes: Vec<Change>,
        replies: Vec<(u64, Reply)>,
    ) {
        wake_together(|| {
            if let Some(target) = self.writers.serving(store) {
                if !changes.is_empty() {
                    let matches = target.tenant.hub.publish(revision, changes);
                    target.tenant.count_work(work::of_visits(matches, 0));
                }
                target.publish_alarms();
            }
            if self.members.take_changed() {
                self.members.publish_to(&self.applied_state);
            }
            self.publish_position();
            wake_first(|| self.waiters.reply_all(replies));
            self.waiters.set_answered_term(self.applied.term());
        });
    }
}

impl fmt::Debug for Applier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Applier")
            .field("applied", &self.applied.log)
            .finish_non_exhaustive()
    }
}

/// Returns `position` if its entry directly follows the last applied entry. Applying an entry twice
/// or skipping one would make this member differ from the others forever.
fn check_next(applied: &AppliedPosition, position: LogPosition) -> Result<LogPosition, Error> {
    match applied.log {
        Some(last) if Some(position.index) != last.index.checked_add(1) => Err(Error::Gap {
            index: position.index,
            applied: last.index,
        }),
        _ => Ok(position),
    }
}
