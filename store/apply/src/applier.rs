//! Applies committed entries: one commit, then notifications.

use std::fmt;

use bytes::Bytes;
use mainstay_auth::{Auth, AuthUpdate, Caller};
use mainstay_lease::{LeaseUpdate, Leases};
use mainstay_mvcc::{Batch, Change, Store, Writer};
use mainstay_proto::entry::command::Body;
use mainstay_threads::{assert_not_consensus_thread, wake_together};
use mainstay_watch::Hub;

use crate::{
    AppliedPosition, AppliedState, CommittedEntry, Error, LogPosition, Outcome, Reply, Waiters,
    alarm::{self, Alarms},
    auth,
    authorize::PermissionCheck,
    changes, compact,
    context::Context,
    delete,
    entry::{DecodedCommand, DecodedEntries, DecodedEntry, Payload},
    error::{Failure, SplitRefusal},
    lease,
    publish::{self, Members},
    put,
    quota::Quota,
    request_counts::RequestCounts,
    txn,
};

/// The applier checks only one in this many keys to find out whether the old values of a batch are in
/// memory. A check costs as much as reading a value from memory.
const CACHE_CHECK_STEP: usize = 8;

/// Options of an [`Applier`].
#[derive(Debug, Clone)]
pub struct ApplyOptions {
    /// The id of this member. The applier replies only to requests that this member received.
    pub member_id: u64,
    /// Quota in logical bytes (`docs/internals/store-format.md`). As in etcd, 0 means 2 GiB and a
    /// negative value means no quota. This option is used only for entries without a quota of their
    /// own. Normally an entry contains the proposer's quota, so that all members get the same
    /// result, even while the quota flag is changed on one member after the other.
    pub quota_bytes: i64,
    /// A delete of at least this many keys gets its own commit. The server uses
    /// [`crate::LONG_DELETE_KEYS`], tests use less. The result of a delete does not depend on this value,
    /// so members may have different values.
    pub long_delete_keys: u64,
}

/// Applies entries and owns the only writer of the store. After an error the member must stop.
pub struct Applier {
    pub(crate) member_id: u64,
    quota: Quota,
    pub(crate) long_delete_keys: u64,
    pub(crate) writer: Writer,
    pub(crate) hub: Hub,
    pub(crate) leases: Leases,
    pub(crate) auth: Auth,
    waiters: Waiters,
    applied_state: AppliedState,
    pub(crate) applied: AppliedPosition,
    pub(crate) alarms: Alarms,
    members: Members,
}

impl Applier {
    /// Loads the applied position, leases, users, alarms and members from the store.
    pub fn open(
        options: ApplyOptions,
        store: Store,
        writer: Writer,
        hub: Hub,
        leases: Leases,
        auth: Auth,
        waiters: Waiters,
    ) -> Result<Applier, Error> {
        let mut applier = Applier {
            member_id: options.member_id,
            quota: Quota::new(options.quota_bytes),
            long_delete_keys: options.long_delete_keys,
            writer,
            hub,
            leases,
            auth,
            waiters,
            applied_state: AppliedState::new(store.clone()),
            applied: AppliedPosition::default(),
            alarms: Alarms::default(),
            members: Members::default(),
        };
        applier.load(&store)?;
        applier.publish_position();
        Ok(applier)
    }

    /// Applies entries in log order. Normally they share one commit. A long delete has its own commit,
    /// and a change of users or roles ends a commit. When this function returns, the effects can be
    /// read, and the requests that this member received have their replies.
    pub fn apply(&mut self, entries: &[CommittedEntry]) -> Result<RequestCounts, Error> {
        self.apply_decoded(DecodedEntries::of(entries)?)
    }

    /// The keys whose old values the entries need. Returns no keys if the values seem to be in memory.
    /// Other threads can read the values in parallel ([`Store::read_ahead`]); without them, the applier would
    /// wait for the disk once for each value.
    pub fn keys_to_read_ahead(&self, decoded: &DecodedEntries) -> Vec<Bytes> {
        let keys = decoded.value_reads(self.hub.wants_prev());
        let store = self.applied_state.store();
        let mut sample = keys.iter().step_by(CACHE_CHECK_STEP);
        match keys.len() > 1 && sample.any(|key| !store.is_cached(key)) {
            true => keys.into_iter().cloned().collect(),
            false => Vec::new(),
        }
    }

    /// Like [`Applier::apply`], for callers that decoded the entries to read values ahead.
    pub fn apply_decoded(&mut self, decoded: DecodedEntries) -> Result<RequestCounts, Error> {
        assert_not_consensus_thread("apply");
        let mut requests = RequestCounts::default();
        let mut batch = Vec::with_capacity(decoded.entries.len());
        for entry in decoded.entries {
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

    fn apply_batch(
        &mut self,
        entries: Vec<DecodedEntry>,
        requests: &mut RequestCounts,
    ) -> Result<(), Error> {
        if entries.is_empty() {
            return Ok(());
        }
        self.writer.set_want_prev(self.hub.wants_prev());
        let mut applied = self.applied.clone();
        let mut replies = Vec::new();
        let mut batch = self.writer.begin();
        let mut leases = self.leases.begin_update();
        let mut auth = self.auth.begin_update();
        let mut context = BatchContext {
            member_id: self.member_id,
            quota: self.quota,
            alarms: &mut self.alarms,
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
        }
        let revision = batch.revision();
        let changes = batch.commit(applied.encode())?;
        drop(leases);
        auth.after_commit();
        self.applied = applied;
        self.publish(revision, changes, replies);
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
        self.writer = writer;
        self.load(&store)?;
        wake_together(|| {
            self.hub.reset(store);
            self.publish_position();
        });
        Ok(())
    }

    fn load(&mut self, store: &Store) -> Result<(), Error> {
        self.applied = AppliedPosition::decode(store.applied()?.as_deref())?;
        self.leases.load(store).map_err(Error::Lease)?;
        self.auth.load(store)?;
        self.alarms = Alarms::load(store)?;
        self.members = Members::load(store, &self.applied)?;
        self.applied_state.set_store(store.clone());
        self.applied_state.set_alarms(self.alarms.list());
        self.members.publish_to(&self.applied_state);
        Ok(())
    }

    fn publish_position(&self) {
        if let Some(position) = self.applied.log {
            self.applied_state.set_applied(position);
        }
    }

    /// Makes a commit visible to watchers, readers and waiters, in this order. Watchers come first: a
    /// client that saw its write succeed and then opens a watch on this member must not get the event
    /// of that write. Waiters come last: a client that gets a reply must be able to read all effects.
    pub(crate) fn publish(
        &mut self,
        revision: i64,
        changes: Vec<Change>,
        replies: Vec<(u64, Reply)>,
    ) {
        wake_together(|| {
            if !changes.is_empty() {
                self.hub.publish(revision, changes);
            }
            if self.alarms.take_changed() {
                self.applied_state.set_alarms(self.alarms.list());
            }
            if self.members.take_changed() {
                self.members.publish_to(&self.applied_state);
            }
            self.publish_position();
            self.waiters.reply_all(replies);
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

/// State that all commands of a batch share, in addition to leases and users.
struct BatchContext<'a> {
    member_id: u64,
    quota: Quota,
    alarms: &'a mut Alarms,
    members: &'a mut Members,
    requests: &'a mut RequestCounts,
}

impl BatchContext<'_> {
    /// Applies one command. Returns the reply if this member received the request.
    fn apply_command<'l>(
        &mut self,
        batch: &mut Batch<'_>,
        (leases, auth): &mut (&mut LeaseUpdate<'l>, &mut AuthUpdate<'l>),
        LogPosition { term, index }: LogPosition,
        command: DecodedCommand,
    ) -> Result<Option<(u64, Reply)>, Error> {
        let DecodedCommand {
            proposer,
            request_number,
            caller,
            quota,
            body,
        } = command;
        let quota = quota.unwrap_or(self.quota);
        let alarms = &mut *self.alarms;
        let mut context = Context {
            batch,
            leases,
            alarms,
            auth,
            proposer,
            term,
            index,
        };
        let auth_before = context.auth_state();
        // Check permissions first: a denied write must not raise an alarm.
        let reply = context
            .authorize(&caller, &body)
            .and_then(|()| quota.admit(&mut context, &body))
            .and_then(|()| dispatch(&mut context, self.members, &body))
            .split_refusal()?;
        if context.auth_state() != auth_before {
            changes::log_auth(index, &caller, &body);
        }
        self.requests.add(&body, &reply);
        Ok((proposer == self.member_id).then_some((request_number, reply)))
    }
}

impl Context<'_, '_, '_> {
    /// Changes with every change of users or roles, and when authentication is switched.
    fn auth_state(&self) -> (bool, u64) {
        let registry = self.auth.registry();
        (registry.is_enabled(), registry.revision())
    }

    fn authorize(&self, caller: &Caller, body: &Body) -> Result<(), Failure> {
        let check = PermissionCheck {
            registry: self.auth.registry(),
            caller,
            leases: &*self.leases,
        };
        Ok(check.command(body)?)
    }
}

fn dispatch(
    context: &mut Context<'_, '_, '_>,
    members: &mut Members,
    body: &Body,
) -> Result<Outcome, Failure> {
    match body {
        Body::Put(request) => put::apply(context, request),
        Body::DeleteRange(request) => delete::apply(context, request),
        Body::Txn(request) => txn::apply(context, request),
        Body::Compact(request) => compact::apply(context, request),
        Body::LeaseGrant(request) => lease::grant(context, request),
        Body::LeaseRevoke(request) => lease::revoke(context, request),
        Body::Alarm(request) => alarm::apply(context, request),
        Body::Publish(request) => publish::set_attributes(context, members, request),
        Body::ClusterVersion(request) => publish::set_cluster_version(context, members, request),
        Body::Downgrade(request) => publish::set_downgrade(context, members, request),
        Body::Authenticate(request) => auth::authenticate(context, request),
        Body::AuthEnable(_) => auth::change(context, |auth, batch| auth.enable(batch)),
        Body::AuthDisable(_) => auth::change(context, |auth, batch| {
            auth.disable(batch);
            Ok(())
        }),
        Body::UserAdd(request) => {
            auth::change(context, |auth, batch| auth.add_user(batch, request))
        }
        Body::UserChangePassword(request) => {
            auth::change(context, |auth, batch| auth.change_password(batch, request))
        }
        Body::UserDelete(request) => auth::change(context, |auth, batch| {
            auth.delete_user(batch, &request.name)
        }),
        Body::UserGrantRole(request) => {
            auth::change(context, |auth, batch| auth.grant_role(batch, request))
        }
        Body::UserRevokeRole(request) => {
            auth::change(context, |auth, batch| auth.revoke_role(batch, request))
        }
        Body::RoleAdd(request) => {
            auth::change(context, |auth, batch| auth.add_role(batch, &request.name))
        }
        Body::RoleDelete(request) => auth::change(context, |auth, batch| {
            auth.delete_role(batch, &request.role)
        }),
        Body::RoleGrantPermission(request) => {
            auth::change(context, |auth, batch| auth.grant_permission(batch, request))
        }
        Body::RoleRevokePermission(request) => auth::change(context, |auth, batch| {
            auth.revoke_permission(batch, request)
        }),
    }
}

/// Returns `position` if its entry directly follows the last applied entry. Applying an entry twice
/// or skipping one would make this member differ from the others forever.
pub(crate) fn check_next(
    applied: &AppliedPosition,
    position: LogPosition,
) -> Result<LogPosition, Error> {
    match applied.log {
        Some(last) if Some(position.index) != last.index.checked_add(1) => Err(Error::Gap {
            index: position.index,
            applied: last.index,
        }),
        _ => Ok(position),
    }
}
