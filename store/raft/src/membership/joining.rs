//! A member that was added as a voter starts to vote once it has caught up with the log.
//!
//! In etcd an added voter counts in the quorum immediately. So if a cluster of one adds a member with a
//! wrong address, the cluster loses its quorum permanently. In Mainstay, clients see the new member as a
//! voter from the start, but raft does not count it yet. When the new member has started and has the log,
//! the current leader promotes it, even if it was added under an earlier leader.

use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{MissedTickBehavior, interval};

use super::change::MembershipChanger;

/// How often the leader checks joining members.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A joining member can be promoted if it lacks at most this many entries. It receives them a moment later.
const LAG_MAX: u64 = 1000;

/// Runs until the member stops. Promotes only members that this leader has heard from within
/// `silence_max`.
pub async fn promote_when_ready(changer: Arc<MembershipChanger>, silence_max: Duration) {
    let mut ticks = interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        if changer.leadership.leading_term().is_none() {
            continue;
        }
        for (id, node) in changer.members.others() {
            if !node.joining || changer.members.is_voter(id) {
                continue;
            }
            let (matched, last_index) = changer.progress(id);
            // A member that has confirmed no entry is not running, even if the log is short.
            let has_caught_up = matched > 0 && last_index.saturating_sub(matched) <= LAG_MAX;
            if has_caught_up && was_heard(&changer, id, silence_max) {
                changer.promote_joining(id).await;
            }
        }
    }
}

/// True if the member has responded within `silence_max`.
fn was_heard(changer: &MembershipChanger, id: u64, silence_max: Duration) -> bool {
    let data = changer.raft.data_metrics();
    let data = data.borrow_watched();
    let last_ack = data.heartbeat.as_ref().and_then(|acks| acks.get(&id));
    let last_ack = last_ack.and_then(|at| at.as_ref());
    last_ack.is_some_and(|at| (**at).elapsed() < silence_max)
}
