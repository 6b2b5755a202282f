//! The Maintenance service. Its RPCs Snapshot and Downgrade have their own files.

use std::sync::Arc;
use std::time::Instant;

use mainstay_apply::Outcome;
use mainstay_ids::MemberId;
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse,
    HashKvRequest, HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest,
    MoveLeaderResponse, StatusRequest, StatusResponse, alarm_request::AlarmAction,
};
use prost::Message;
use tonic::Status;

use super::{downgrade, kv::wrong_outcome};
use crate::context::{Context, SERVER_VERSION};
use crate::error::Error;
use crate::header;
use crate::metadata::RequestMetadata;

/// Lists, raises or clears alarms. As in etcd, even listing needs a log entry.
pub async fn alarm(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: AlarmRequest,
) -> Result<AlarmResponse, Status> {
    let _ = context
        .permit(&metadata, |check| check.alarm(&request))
        .await?;
    if !AlarmAction::is_valid(request.action) {
        return Err(Error::UnknownAlarmAction.into());
    }
    let named = AlarmMember {
        member_id: request.member_id,
        alarm: request.alarm,
    };
    let is_wanted = |alarm: &AlarmMember| [0, alarm.alarm].contains(&request.alarm);
    match request.action() {
        // `etcdctl endpoint health` asks this, and a stranger must not write to the log.
        AlarmAction::Get if context.has_only_strange_certificate(&metadata.credentials) => {
            context.admin_barrier().await?;
            let alarms = context
                .tenant
                .alarms()
                .into_iter()
                .filter(is_wanted)
                .collect();
            return Ok(AlarmResponse {
                header: Some(context.header()),
                alarms,
            });
        }
        AlarmAction::Deactivate
            if alarms_of_cluster(&context).contains(&named)
                && !context.tenant.alarms().contains(&named) =>
        {
            return Err(Error::AlarmOfCluster.into());
        }
        _ => {}
    }
    let metadata = match request.action() {
        AlarmAction::Get => metadata.repeatable(),
        _ => metadata,
    };
    let encoded_bytes = request.encoded_len();
    match context
        .propose(&metadata, Body::Alarm(request), encoded_bytes)
        .await?
    {
        Outcome::Alarm {
            mut alarms,
            revision,
        } => {
            if request.action() == AlarmAction::Get {
                alarms.extend(alarms_of_cluster(&context).into_iter().filter(is_wanted));
            }
            let header = Some(header::at(&context.node, revision));
            Ok(AlarmResponse { header, alarms })
        }
        _ => Err(wrong_outcome("alarm")),
    }
}

/// The alarms that block a store, and that only the clients of the default store can disarm.
fn alarms_of_cluster(context: &Context) -> Vec<AlarmMember> {
    match context.tenant.is_default() {
        true => Vec::new(),
        false => context.applied_state.alarms(),
    }
}

/// The status of this member. It does not ask other members.
pub async fn status(
    context: Arc<Context>,
    metadata: RequestMetadata,
    _: StatusRequest,
) -> Result<StatusResponse, Status> {
    let status = context.node.status();
    // Tools for etcd compare the size with the quota and with the size in use. So both sizes are the
    // logical bytes, to which the quota applies. They are never 0, because tools divide by them.
    let (size, quota) = context.size_and_quota();
    let is_stranger = context.has_only_strange_certificate(&metadata.credentials);
    let size = if is_stranger { 1 } else { size.max(1) };
    let mut errors = Vec::new();
    if status.leader.is_none() {
        errors.push(Error::NoLeader.text().to_owned());
    }
    let alarms = [context.tenant.alarms(), alarms_of_cluster(&context)];
    errors.extend(alarms.iter().flatten().map(alarm_text));
    let (raft_index, raft_applied_index) = if context.tenant.is_default() && !is_stranger {
        errors.extend(crate::index_limit::excess(&context));
        if context.node.is_volume_full() {
            errors.push(
                "mainstay: the volume of this member is nearly full, so it refuses writes"
                    .to_owned(),
            );
        }
        (context.node.metrics().committed_index, status.applied_index)
    } else {
        // The index of the log would count the writes of all stores.
        let revision = context.store().revision().unsigned_abs();
        (revision, revision)
    };
    Ok(StatusResponse {
        header: Some(context.header()),
        version: SERVER_VERSION.to_owned(),
        db_size: size,
        leader: status.leader.unwrap_or(MemberId::NONE).0,
        raft_index,
        raft_term: status.term,
        raft_applied_index,
        errors,
        db_size_in_use: size,
        is_learner: status.learner,
        storage_version: context.storage_version(),
        db_size_quota: quota,
        downgrade_info: Some(downgrade::info(&context)),
    })
}

/// Formats an alarm as `etcdctl endpoint status` shows it. As in any protobuf text, fields with
/// the value 0 are left out.
fn alarm_text(alarm: &AlarmMember) -> String {
    let member = (alarm.member_id != 0).then(|| format!("memberID:{}", alarm.member_id));
    let kind = (alarm.alarm != 0).then(|| format!("alarm:{}", alarm_name(alarm.alarm)));
    member.into_iter().chain(kind).collect::<Vec<_>>().join(" ")
}

/// Returns the name of an alarm type, or its number if it is unknown.
pub fn alarm_name(alarm: i32) -> String {
    AlarmType::try_from(alarm).map_or_else(
        |_| alarm.to_string(),
        |known| known.as_str_name().to_owned(),
    )
}

/// Waits until the compactions so far have freed their disk space. The store does that by itself, and serves
/// meanwhile. As in etcd, the response has no header.
pub async fn defragment(
    context: Arc<Context>,
    _: DefragmentRequest,
) -> Result<DefragmentResponse, Status> {
    let started = Instant::now();
    let (sender, receiver) = tokio::sync::oneshot::channel();
    context
        .store()
        .when_reclaimed(|result| drop(sender.send(result)));
    // The sender is dropped if the store was closed, or replaced by a snapshot from the leader.
    receiver
        .await
        .map_err(|_| Error::Stopped)?
        .map_err(Error::from)?;
    let durations = &context.metrics.maintenance.defragment;
    durations.observe(started.elapsed());
    Ok(DefragmentResponse { header: None })
}

/// A checksum of the whole store of this member. It differs between members.
pub async fn hash(context: Arc<Context>, _: HashRequest) -> Result<HashResponse, Status> {
    let started = Instant::now();
    let hash = context
        .scan(|store| Ok(store.hash().map_err(Error::from)?))
        .await?;
    context.metrics.maintenance.hash.observe(started.elapsed());
    Ok(HashResponse {
        header: Some(context.header()),
        hash,
    })
}

/// A checksum of the keys up to a revision. It is the same on all members.
pub async fn hash_kv(
    context: Arc<Context>,
    request: HashKvRequest,
) -> Result<HashKvResponse, Status> {
    let started = Instant::now();
    let (found, revision) = context
        .scan(move |store| {
            let found = store.hash_kv(request.revision).map_err(Error::from)?;
            Ok((found, store.revision()))
        })
        .await?;
    let durations = &context.metrics.maintenance.hash_kv;
    durations.observe(started.elapsed());
    Ok(HashKvResponse {
        header: Some(header::at(&context.node, revision)),
        hash: found.hash,
        compact_revision: found.compact_revision,
        hash_revision: found.hash_revision,
    })
}

/// Transfers leadership to another voter. Only the leader can do this. As in etcd, the response has
/// no header.
pub async fn move_leader(
    context: Arc<Context>,
    request: MoveLeaderRequest,
) -> Result<MoveLeaderResponse, Status> {
    let own_id = context.node.member_id();
    if context.node.leader() != Some(own_id) {
        return Err(Error::NotLeader.into());
    }
    let moved = context.node.move_leader(MemberId(request.target_id)).await;
    moved.map_err(Error::from)?;
    Ok(MoveLeaderResponse { header: None })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarms_are_formatted_as_in_etcd() {
        let alarm = AlarmMember {
            member_id: 12,
            alarm: 1,
        };
        assert_eq!(alarm_text(&alarm), "memberID:12 alarm:NOSPACE");
        let without_member = AlarmMember {
            member_id: 0,
            alarm: 2,
        };
        assert_eq!(alarm_text(&without_member), "alarm:CORRUPT");
        assert_eq!(alarm_name(7), "7");
    }
}
