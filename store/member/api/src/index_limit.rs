//! Refuses writes before the index of keys needs more memory than the member has.
//!
//! The limit is a setting of each member, so apply cannot check it. The member raises the alarm NOSPACE instead. Reads,
//! deletes and compactions continue, and a member whose index is above the limit still starts.

use std::sync::Arc;
use std::time::Duration;

use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};

use crate::context::Context;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The sizing table gives the index this part of the memory. The cache pays for what it needs beyond that.
const PLANNED_DIVISOR: usize = 5;

/// Says how large the index is, if it is above its limit. Operators of 0.3.0 search for the beginning of this text.
pub fn excess(context: &Context) -> Option<String> {
    let (limit, bytes) = (
        context.index_bytes_max?,
        context.applied_state.tenants().needed_index_bytes(),
    );
    (bytes > limit).then(|| {
        format!(
            "the index of keys needs {bytes} bytes of memory, but its limit is {limit}: delete keys and compact, \
             or give the member more memory"
        )
    })
}

/// Raises the alarm whenever the index is above its limit. Returns only if there is no limit.
pub async fn enforce_index_limit(context: Arc<Context>) {
    let alarm = i32::from(AlarmType::Nospace);
    while context.index_bytes_max.is_some() {
        let bytes = context.applied_state.tenants().needed_index_bytes();
        context.response_limits.leave_room_for_index(bytes as usize);
        let planned = context.limits.memory_bytes / PLANNED_DIVISOR;
        context
            .store()
            .reduce_record_cache((bytes as usize).saturating_sub(planned));
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(reason) = excess(&context) else {
            continue;
        };
        if context
            .applied_state
            .alarms()
            .iter()
            .any(|active| active.alarm == alarm)
        {
            continue;
        }
        let request = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: context.node.member_id(),
            alarm,
        };
        // Without a leader this fails, and the next check tries again.
        if context
            .node
            .propose(Body::Alarm(request), context.deadline())
            .await
            .is_ok()
        {
            tracing::error!(reason, "raised the alarm NOSPACE");
        }
    }
}
