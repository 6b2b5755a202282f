//! Asks the leader of a full store what a compaction would free. The leader reads its whole index for that.

use std::collections::BTreeMap;
use std::time::Duration;

use mainstay_ids::MemberId;
use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::recovery::Repair;
use mainstay_operator_member::maintenance::{Usage, UsageOptions};
use mainstay_operator_plan::observed::{AlarmKind, MemberView, Survey};

use crate::members::MemberResponses;

/// The other work on the cluster waits for the answer.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Adds the survey to the status of the leader, if the store is full and the operator may compact it.
pub async fn add(
    spec: &MainstayClusterSpec,
    members: &mut MemberView,
    responses: &BTreeMap<u32, MemberResponses>,
) {
    let MemberView::Known(members) = members else {
        return;
    };
    for (id, status) in &mut members.status {
        let is_full = status.alarms.iter().any(|it| it.kind == AlarmKind::NoSpace);
        if is_full && status.leader == *id && spec.no_space() == Repair::Automatic {
            status.survey = ask(*id, responses).await;
        }
    }
}

async fn ask(id: MemberId, responses: &BTreeMap<u32, MemberResponses>) -> Option<Survey> {
    let has_id = |it: &&MemberResponses| {
        it.status
            .as_ref()
            .is_ok_and(|it| MemberId(it.member_id) == id)
    };
    let member = responses.values().find(has_id)?.member.as_ref().ok()?;
    let mut options = UsageOptions::default();
    (options.depth, options.sample) = (1, Duration::ZERO);
    match tokio::time::timeout(TIMEOUT, member.usage(&options)).await {
        Ok(Ok(usage)) => return Some(of(&usage)),
        Ok(Err(error)) => tracing::warn!(%error, "cannot read the usage of a full store"),
        Err(_) => tracing::warn!("the usage of a full store was not read within {TIMEOUT:?}"),
    }
    None
}

/// The operator compacts only the default store.
fn of(usage: &Usage) -> Survey {
    let stores = || usage.stores.iter().map(|it| &it.store);
    let count = |number: i64| u64::try_from(number).unwrap_or(0);
    Survey {
        remaining_bytes: usage.root.bytes + stores().map(|it| count(it.bytes)).sum::<u64>(),
        remaining_revisions: usage.root.keys + stores().map(|it| count(it.keys)).sum::<u64>(),
        erased_revisions: usage.root.history_revisions,
    }
}
