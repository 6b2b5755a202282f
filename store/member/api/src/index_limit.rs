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

/// Says how large the index is, if it is above its limit.
pub fn excess(context: &Context) -> Option<String> {
    let (limit, bytes) = (
        context.observed().sizes.index_max?,
        context.applied_state.tenants().needed_index_bytes(),
    );
    (bytes > limit).then(|| {
        format!(
            "the index of keys needs {bytes} bytes of memory, but its limit is {limit}: delete keys and compact, \
             or give the member more memory"
        )
    })
}

/// Raises the alarm whenever the index is above its limit.
pub async fn enforce_index_limit(context: Arc<Context>) {
    let alarm = i32::from(AlarmType::Nospace);
    loop {
        mainstay_threads::tick(CHECK_INTERVAL).await;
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
            member_id: context.node.member_id().0,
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
