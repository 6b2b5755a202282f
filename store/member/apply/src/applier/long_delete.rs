//! Deletes and revokes of very many keys, each in its own commit. In a normal batch all tombstones would be in
//! memory together, about a kilobyte each.

use bytes::Bytes;
use mainstay_mvcc::{DEFAULT_STORE, PinnedRead, work};
use mainstay_proto::{
    entry::command::Body,
    etcdserverpb::{AlarmType, DeleteRangeResponse},
};
use mainstay_threads::wake_together;

use crate::{
    Applier, EndedLease, Error, Outcome,
    command::{authorize::PermissionCheck, context::header, response_reads::ResponseReads},
    entry::{DecodedCommand, DecodedEntry, Payload},
    reply::request_counts::RequestCounts,
    state::tenant::TenantWriter,
};

/// A delete of at least this many keys gets its own commit. The events of a smaller delete fit into
/// the buffer of `store/member/watch`, so watchers need not read the history from disk.
pub const LONG_DELETE_KEYS: u64 = 250_000;
/// The same for the other stores, which have less memory.
const LONG_DELETE_KEYS_OF_STORES: u64 = 16_384;

/// A shorter delete needs up to 2 KiB for each key.
const MEMORY_PER_KEY: usize = 2048;

/// The keys that a command deletes: those of a range, or only those of a lease in it.
struct Doomed<'a> {
    command: &'a DecodedCommand,
    key: Bytes,
    range_end: Bytes,
    lease: Option<i64>,
}

impl Applier {
    /// Whether the entry would be a long delete in the current state of the store. Earlier entries that
    /// are not applied yet can change the answer.
    pub(crate) fn may_be_long_delete(&mut self, entry: &DecodedEntry) -> bool {
        self.doomed(entry).is_some()
    }

    fn doomed<'a>(&mut self, entry: &'a DecodedEntry) -> Option<Doomed<'a>> {
        let Payload::Command(command) = &entry.payload else {
            return None;
        };
        let in_memory = self.tenant_options.hub.memory.shares().long_delete() / MEMORY_PER_KEY;
        let of_member = self.long_delete_keys.min(in_memory as u64);
        let keys_min = match command.store {
            DEFAULT_STORE => of_member,
            _ => of_member.min(LONG_DELETE_KEYS_OF_STORES),
        };
        let (key, range_end, lease) = match &command.body {
            Body::DeleteRange(delete) => {
                let writer = &mut self.writers.serving(command.store)?.writer;
                writer.long_delete(&delete.key, &delete.range_end, keys_min)?;
                (delete.key.clone(), delete.range_end.clone(), None)
            }
            Body::LeaseRevoke(revoke) if [0, entry.term].contains(&revoke.expired_in_term) => {
                let leases = &self.tenants.get(command.store)?.leases;
                let (first, last) = leases.span_of_keys(revoke.id, keys_min)?;
                (first, PinnedRead::next_key(&last), Some(revoke.id))
            }
            _ => return None,
        };
        Some(Doomed {
            command,
            key,
            range_end,
            lease,
        })
    }

    /// Applies the entry if it is a long delete. Returns false for all other entries and for a
    /// delete that will be refused. In both cases the caller must apply the entry in a normal batch.
    pub(crate) fn apply_long_delete(
        &mut self,
        entry: &DecodedEntry,
        requests: &mut RequestCounts,
    ) -> Result<bool, Error> {
        let Some(Doomed {
            command,
            key,
            range_end,
            lease,
        }) = self.doomed(entry)
        else {
            return Ok(false);
        };
        let applied = self.position_after(entry)?;
        let is_corrupt = self.writers.default.alarms.is_active(AlarmType::Corrupt);
        let target = self.writers.serving(command.store);
        let Some(target) = target.filter(|target| !is_corrupt && target.permits(command)) else {
            return Ok(false);
        };
        let Some(mut long_delete) = target.writer.long_delete(&key, &range_end, 1) else {
            return Ok(false);
        };
        let (tenant, store) = (&target.tenant, target.tenant.store());
        let bytes_before = store.logical_bytes();
        let mut leases = tenant.leases.begin_update();
        let ended = match &command.body {
            Body::LeaseRevoke(request) => Some(EndedLease::before(
                &leases,
                tenant,
                &command.caller,
                request,
            )),
            _ => None,
        };
        if let Some(lease) = lease {
            leases.forget(lease);
            long_delete = long_delete.of_lease(lease, mainstay_lease::row::key(lease));
        }
        let deleted = long_delete.commit(&applied.encode())?;
        for (key, lease) in &deleted.leased {
            leases.attach(key, *lease, 0);
        }
        drop(leases);
        let revision = deleted.revision;
        if let Some(ended) = ended {
            ended.report(revision);
        }
        wake_together(|| tenant.hub.publish_deleted(revision, &key, &range_end));
        tenant.count_work(work::of_writes(deleted.keys.unsigned_abs(), 0));
        let without_previous = Outcome::DeleteRange(DeleteRangeResponse {
            header: header(revision),
            deleted: deleted.keys,
            prev_kvs: Vec::new(),
        });
        let reply = Ok(match &command.body {
            Body::DeleteRange(delete) if delete.prev_kv => {
                ResponseReads::of_long_delete((&key, &range_end), revision)
                    .attach_to(without_previous, tenant)
            }
            Body::DeleteRange(_) => without_previous,
            _ => Outcome::LeaseRevoke { revision },
        });
        self.writers.bytes += store.logical_bytes() - bytes_before;
        self.applied = applied;
        requests.add(&command.body, &reply);
        let replies = Vec::from_iter(
            command
                .is_awaited
                .then_some((command.request_number, reply)),
        );
        self.publish(command.store, revision, Vec::new(), replies);
        Ok(true)
    }
}

impl TenantWriter {
    /// Whether the sender of the command has permission in a store that serves, and no alarm forbids the delete.
    fn permits(&self, command: &DecodedCommand) -> bool {
        let registry = self.tenant.auth.registry();
        let check = PermissionCheck {
            registry: &registry,
            caller: &command.caller,
            leases: &self.tenant.leases,
        };
        !self.tenant.is_standby()
            && !self.alarms.is_active(AlarmType::Corrupt)
            && check.command(&command.body).is_ok()
    }
}
