//! Deletes of very many keys, each in its own commit. In a normal batch all tombstones would be in
//! memory together, about a kilobyte each.

use mainstay_proto::{
    entry::command::Body,
    etcdserverpb::{AlarmType, DeleteRangeRequest, DeleteRangeResponse},
};
use mainstay_threads::wake_together;

use crate::{
    Applier, Error, Outcome,
    authorize::PermissionCheck,
    context::header,
    entry::{DecodedCommand, DecodedEntry, Payload},
    request_counts::RequestCounts,
    tenant::TenantWriter,
};

/// A delete of at least this many keys gets its own commit. The events of a smaller delete fit into
/// the buffer of `store/watch`, so watchers need not read the history from disk.
pub const LONG_DELETE_KEYS: u64 = 250_000;

impl Applier {
    /// Whether the entry would be a long delete in the current state of the store. Earlier entries that
    /// are not applied yet can change the answer.
    pub(crate) fn may_be_long_delete(&mut self, entry: &DecodedEntry) -> bool {
        let keys_min = self.long_delete_keys;
        delete_of(entry).is_some_and(|(command, delete)| {
            let target = self.writers.serving(command.store);
            target.is_some_and(|target| {
                target
                    .writer
                    .long_delete(&delete.key, &delete.range_end, keys_min)
                    .is_some()
            })
        })
    }

    /// Applies the entry if it is a long delete. Returns false for all other entries and for a
    /// delete that will be refused. In both cases the caller must apply the entry in a normal batch.
    pub(crate) fn apply_long_delete(
        &mut self,
        entry: &DecodedEntry,
        requests: &mut RequestCounts,
    ) -> Result<bool, Error> {
        let Some((command, delete)) = delete_of(entry) else {
            return Ok(false);
        };
        let (applied, keys_min) = (self.position_after(entry)?, self.long_delete_keys);
        let is_corrupt = self.writers.default.alarms.is_active(AlarmType::Corrupt);
        let target = self.writers.serving(command.store);
        let Some(target) = target.filter(|target| !is_corrupt && target.permits(command)) else {
            return Ok(false);
        };
        let (key, range_end) = (&delete.key, &delete.range_end);
        let Some(long_delete) = target.writer.long_delete(key, range_end, keys_min) else {
            return Ok(false);
        };
        let (tenant, store) = (&target.tenant, target.tenant.store());
        let bytes_before = store.logical_bytes();
        let deleted = long_delete.commit(&applied.encode())?;
        let mut leases = tenant.leases.begin_update();
        for (key, lease) in &deleted.leased {
            leases.attach(key, *lease, 0);
        }
        drop(leases);
        wake_together(|| tenant.hub.publish_deleted(deleted.revision, key, range_end));
        self.writers.bytes += store.logical_bytes() - bytes_before;
        self.applied = applied;
        let reply = Ok(Outcome::DeleteRange(DeleteRangeResponse {
            header: header(deleted.revision),
            deleted: deleted.keys,
            prev_kvs: Vec::new(),
        }));
        requests.add(&command.body, &reply);
        let replies = Vec::from_iter(
            command
                .is_awaited
                .then_some((command.request_number, reply)),
        );
        self.publish(command.store, deleted.revision, Vec::new(), replies);
        Ok(true)
    }
}

impl TenantWriter {
    /// Whether the sender of the command has permission and no alarm forbids the delete.
    fn permits(&self, command: &DecodedCommand) -> bool {
        let registry = self.tenant.auth.registry();
        let check = PermissionCheck {
            registry: &registry,
            caller: &command.caller,
            leases: &self.tenant.leases,
        };
        !self.alarms.is_active(AlarmType::Corrupt) && check.command(&command.body).is_ok()
    }
}

/// Returns the command if it is a delete of a range whose previous values nobody needs.
fn delete_of(entry: &DecodedEntry) -> Option<(&DecodedCommand, &DeleteRangeRequest)> {
    match &entry.payload {
        Payload::Command(command) => match &command.body {
            Body::DeleteRange(delete)
                if !(delete.range_end.is_empty() || delete.prev_kv && command.is_awaited) =>
            {
                Some((command, delete))
            }
            _ => None,
        },
        _ => None,
    }
}
