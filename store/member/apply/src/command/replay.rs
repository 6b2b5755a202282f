//! Replay: gives a standby the revisions, the leases and the compaction of its source.
//!
//! Each revision is applied whole or not at all. One that does not fit ends the command, and the earlier ones stay.

use std::iter::Peekable;

use mainstay_mvcc::Mutation;
use mainstay_proto::admin::ReplayRequest;
use mainstay_proto::entry::Replay;
use mainstay_proto::etcdserverpb::AlarmType;
use mainstay_proto::mvccpb::{Event, KeyValue, event::EventType};

use super::context::{Attachment, Context, attach_all};
use crate::{ApplyError, Outcome, StoreRefusal, Tenant, error::Failure};

/// For a lease that ended before its TTL was read. A later revision deletes its keys.
const UNKNOWN_TTL: i64 = 1;

pub(crate) fn apply(
    context: &mut Context<'_, '_, '_>,
    tenant: &Tenant,
    fits: &dyn Fn(i64) -> bool,
    replay: &Replay,
) -> Result<Outcome, Failure> {
    let request = replay.request.as_ref().ok_or(StoreRefusal::Diverged)?;
    let events: Result<Vec<Event>, _> =
        ReplayRequest::decode_events(request.events.clone()).collect();
    let known = context.batch.revision();
    let events = events.map_err(|_| StoreRefusal::Diverged)?.into_iter();
    let mut events = events
        .skip_while(|event| revision_of(event) <= known)
        .peekable();
    for lease in &request.leases {
        context.leases.set(context.batch, lease.id, lease.ttl)?;
    }
    while events.peek().is_some() {
        let is_full =
            !fits(context.batch.logical_bytes()) || context.alarms.is_active(AlarmType::Nospace);
        apply_revision(context, is_full, &mut events)?;
    }
    for &id in &request.ended_leases {
        let has_keys = context.leases.try_for_each_key(id, |_| Err(())).is_err();
        if context.leases.exists(id) && !has_keys {
            context.leases.revoke(context.batch, id)?;
        }
    }
    let compact = request.compact_revision.min(context.batch.revision());
    if compact > context.batch.compact_revision().max(0) {
        context.batch.compact(compact)?;
    }
    tenant.note_current_at(replay.current_at);
    Ok(Outcome::Done)
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(i64::MAX, |kv| kv.mod_revision)
}

fn apply_revision(
    context: &mut Context<'_, '_, '_>,
    is_full: bool,
    events: &mut Peekable<impl Iterator<Item = Event>>,
) -> Result<(), Failure> {
    let revision = context.batch.revision() + 1;
    let mut attachments = Vec::new();
    let mut mutation = context.batch.mutate();
    while let Some(event) = events.next_if(|event| revision_of(event) == revision) {
        // As in the source, a delete needs no space. Without an alarm, the standby continues when it has space again.
        if is_full && event.r#type() == EventType::Put {
            return Err(ApplyError::NoSpace.into());
        }
        attachments.extend(apply_event(&mut mutation, event)?);
    }
    if mutation.finish() != revision {
        return Err(StoreRefusal::Diverged.into());
    }
    for &Attachment { to, .. } in &attachments {
        if to != 0 && !context.leases.exists(to) {
            context.leases.grant(context.batch, to, UNKNOWN_TTL)?;
        }
    }
    attach_all(context.leases, attachments);
    Ok(())
}

/// Fails unless the write has the same result as in the source.
fn apply_event(mutation: &mut Mutation<'_>, event: Event) -> Result<Option<Attachment>, Failure> {
    let kind = EventType::try_from(event.r#type).map_err(|_| StoreRefusal::Diverged)?;
    let kv: KeyValue = event
        .kv
        .filter(|kv| !kv.key.is_empty())
        .ok_or(StoreRefusal::Diverged)?;
    let (from, to) = match kind {
        EventType::Delete => {
            let deleted = mutation.delete_range(&kv.key, b"", false)?;
            (deleted.first().ok_or(StoreRefusal::Diverged)?.lease, 0)
        }
        EventType::Put => {
            let old = mutation.put(&kv.key, kv.value, kv.lease, false)?;
            let written = old.as_ref().map_or((kv.mod_revision, 1), |old| {
                (old.create_revision, old.version.saturating_add(1))
            });
            if written != (kv.create_revision, kv.version) {
                return Err(StoreRefusal::Diverged.into());
            }
            (old.map_or(0, |old| old.lease), kv.lease)
        }
    };
    Ok((from != to).then_some(Attachment {
        key: kv.key,
        from,
        to,
    }))
}
