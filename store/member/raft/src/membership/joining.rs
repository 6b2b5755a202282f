//! A member that was added as a voter starts to vote once it has caught up with the log.
//!
//! In etcd an added voter counts in the quorum immediately. So if a cluster of one adds a member with a
//! wrong address, the cluster loses its quorum permanently. In Mainstay, clients see the new member as a
//! voter from the start, but raft does not count it yet. When the new member has started and has the log,
//! the current leader promotes it, even if it was added under an earlier leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mainstay_ids::MemberId;
use tokio::time::Instant;

use super::change::MembershipChanger;
use crate::health::Health;

/// How often the leader checks joining members.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The member must reach the entry that was the last one when the round began. If that is quick, it lacks only the entries
/// of a moment, whatever their size (section 4.2.1 of Ongaro's dissertation).
#[derive(Clone, Copy)]
struct Round {
    began: Instant,
    last_index: u64,
}

/// Runs until the member stops.
pub async fn promote_when_ready(changer: Arc<MembershipChanger>, health: Arc<Health>) {
    let mut rounds: BTreeMap<MemberId, Round> = BTreeMap::new();
    // The first round of a member is usually slow, so only a further one is logged.
    let (mut logged_at, mut slow_before): (Option<Instant>, Option<MemberId>) = (None, None);
    loop {
        changer.leadership.tick_while_leading(CHECK_INTERVAL).await;
        let previous_rounds = std::mem::take(&mut rounds);
        let Some(term) = changer.leadership.leading_term() else {
            continue;
        };
        for (id, node) in changer.members.others() {
            if !node.joining || changer.members.is_voter(id) {
                continue;
            }
            let (began, (matched, last_index)) = (Instant::now(), changer.progress(id));
            let round = previous_rounds.get(&id).copied();
            if let Some(round) = round.filter(|round| matched < round.last_index) {
                rounds.insert(id, round);
                continue;
            }
            rounds.insert(id, Round { began, last_index });
            let timeout = health.election_timeout;
            // The member need not be faster than the leader's own disk.
            let round_max = timeout + CHECK_INTERVAL + health.log.recent_delay(began) * 2;
            if round.is_some_and(|round| began - round.began < round_max)
                && changer
                    .peers
                    .link(id)
                    .contacts()
                    .has_answered_within(timeout, began)
            {
                changer.promote_joining(term, id).await;
            } else if let Some(round) = round
                && logged_at.is_none_or(|at| began - at > LOG_INTERVAL)
                && slow_before.replace(id) == Some(id)
            {
                logged_at = Some(began);
                tracing::warn!(
                    member = format_args!("{id}"),
                    behind_by = ?(began - round.began),
                    "a new member does not vote yet, because it is too far behind; check its disk and its link"
                );
            }
        }
    }
}
