//! The corruption checks that etcd's flags turn on. If a member finds at its start that its data differs
//! from that of the others, the member does not serve clients. If the leader finds a difference later, it raises
//! the CORRUPT alarm, which blocks writes until an administrator disarms it.

use std::time::Duration;

use anyhow::{Result, bail};
use mainstay_ids::MemberId;
use mainstay_raft::{HashError, Node, OnDifference};
use tokio::time::{Instant, sleep};

use crate::settings::CorruptionChecks;

/// The member id in the alarm if it is unknown which member has the wrong data.
const UNKNOWN_MEMBER: MemberId = MemberId::NONE;
/// After a check, the members rest at least this many times as long as the check took. The hash of a large store takes
/// minutes, so it would otherwise occupy a core and the disk of every member all the time.
const REST_FACTOR: u32 = 4;

/// Compares this member with the others that can be reached. Fails if this member has wrong data, or if
/// the data differs and it is unknown which member is wrong.
pub async fn check_at_start(node: &Node) -> Result<()> {
    let found = node.corruption().check_at_start().await;
    for (member, skip) in found.skipped() {
        if member == node.member_id() && matches!(skip, HashError::Failed(_)) {
            bail!("cannot compare the data of this member: {skip}");
        }
    }
    let (corrupt, hashes, revision) = (found.corrupt_members(), &found.hashes, found.revision);
    if corrupt.contains(&node.member_id()) || corrupt.contains(&UNKNOWN_MEMBER) {
        bail!("found data inconsistency with peers at revision {revision}: {hashes:x?}");
    }
    if !corrupt.is_empty() {
        tracing::error!(
            revision,
            hashes = format!("{hashes:x?}"),
            "other members have different data"
        );
    }
    if found.has_run()
        && found
            .skipped()
            .all(|(member, _)| member != node.member_id())
    {
        tracing::info!(
            revision,
            members = found.compared(),
            "found no wrong data in this member"
        );
    }
    Ok(())
}

/// Who has asked for etcd's regular checks gets etcd's alarm from the continuous check too.
pub fn on_difference(checks: CorruptionChecks) -> OnDifference {
    match checks
        .all_keys_interval
        .or(checks.compaction_hashes_interval)
    {
        Some(_) => OnDifference::Alarm,
        None => OnDifference::Stop,
    }
}

/// Compares the members regularly while this member is the leader. Never returns.
pub async fn compare_regularly(node: Node, checks: CorruptionChecks) {
    tokio::join!(
        compare_latest(&node, checks.all_keys_interval),
        compare_compactions(&node, checks.compaction_hashes_interval)
    );
}

async fn compare_latest(node: &Node, period: Option<Duration>) {
    let Some(period) = period else { return };
    repeat(period, || async {
        if node.is_leader() {
            let found = node.corruption().check_periodically().await;
            node.raise_corrupt(&found.corrupt_members(), &found).await;
        }
    })
    .await;
}

async fn compare_compactions(node: &Node, period: Option<Duration>) {
    let Some(period) = period else { return };
    repeat(period, || async {
        if node.is_leader()
            && let Some(found) = node.corruption().check_compaction().await
        {
            node.raise_corrupt(&found.corrupt_members(), &found).await;
        }
    })
    .await;
}

/// Begins a check once in each period, but less often if the checks take long. Never returns.
async fn repeat<F: Future<Output = ()>>(period: Duration, check: impl Fn() -> F) {
    let mut took = Duration::ZERO;
    loop {
        sleep(period.saturating_sub(took).max(took * REST_FACTOR)).await;
        let began = Instant::now();
        check().await;
        took = began.elapsed();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tokio::time::timeout;

    use super::*;

    /// The seconds at which checks of this length begin in the first hour, with a period of a minute.
    async fn beginnings(check_seconds: u64) -> Vec<u64> {
        let (start, seconds) = (Instant::now(), RefCell::new(Vec::new()));
        let checks = repeat(Duration::from_secs(60), || {
            seconds.borrow_mut().push(start.elapsed().as_secs());
            sleep(Duration::from_secs(check_seconds))
        });
        timeout(Duration::from_secs(3600), checks)
            .await
            .unwrap_err();
        seconds.take()
    }

    #[tokio::test(start_paused = true)]
    async fn short_checks_keep_their_period_and_long_checks_rest() {
        assert_eq!(beginnings(5).await[..3], [60, 120, 180]);
        assert_eq!(beginnings(300).await, [60, 1560, 3060]);
    }
}
