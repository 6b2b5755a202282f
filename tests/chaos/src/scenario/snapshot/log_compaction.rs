//! Finds out which log entries the members have deleted, and kills all members right after a log
//! compaction.

use std::time::Duration;

use mainstay_harness::{member::Member, process::wait_async};
use tokio::time::{Instant, sleep};

use super::{POLL, Run, check_progress};
use crate::{bulk::SteadyWriters, cluster::HEAL_TIMEOUT};

const KILLS: u32 = 3;
/// A compaction needs thousands of writes, and each of the steady writers waits for one sync after the other.
const COMPACTION_LIMIT: Duration = Duration::from_secs(120);

/// After a leader has sent a snapshot, it does not compact its log for this long, so that the receiver can catch up. etcd
/// does the same (`releaseDelayAfterSnapshot`).
const LOG_KEPT_AFTER_SNAPSHOT: Duration = Duration::from_secs(30);

impl Run {
    /// Kills all members right after one of them has compacted its log.
    pub(super) async fn kill_after_compaction(
        &mut self,
        mut steady_writers: SteadyWriters,
    ) -> anyhow::Result<()> {
        for _ in 0..KILLS {
            let before = steady_writers.put_count();
            self.wait_next_compaction().await?;
            check_progress(before, steady_writers.put_count())?;
            let mut members = self.cluster.members.iter_mut();
            members.try_for_each(Member::kill)?;
            self.cluster.heal()?;
            self.cluster.wait_healthy(self.timeout).await?;
            self.check_no_loss(&steady_writers).await?;
        }
        steady_writers.stop().await?;
        self.check_no_loss(&steady_writers).await
    }

    /// For each member, the index of the last entry that it has deleted from its raft log. The index is read
    /// from the messages that the member has logged.
    fn last_deleted_indexes(&self, members: &[usize]) -> Vec<u64> {
        let index_of = |member: &usize| {
            let member = &self.cluster.members[*member];
            let lines = member.log_lines(|line| line.contains("compacted the raft log"));
            let (_, index) = lines.last()?.split_once("\"upto\":")?;
            let end = index.find(|c: char| !c.is_ascii_digit());
            index[..end.unwrap_or(index.len())].parse().ok()
        };
        let members = members.iter();
        members
            .map(|member| index_of(member).unwrap_or(0))
            .collect()
    }

    /// Waits until any member compacts its log.
    async fn wait_next_compaction(&self) -> anyhow::Result<()> {
        let before = self.last_deleted_indexes(&[0, 1, 2]);
        let pause = |_| sleep(POLL);
        wait_async("a log compaction", COMPACTION_LIMIT, pause, async || {
            Ok(self.last_deleted_indexes(&[0, 1, 2]) != before)
        })
        .await
        .map(drop)
    }

    /// Waits until the two members other than the snapshot receiver have deleted the log entry `index`.
    pub(super) async fn wait_log_compacted(&self, index: u64) -> anyhow::Result<()> {
        let what = format!("the other two members delete log entry {index}");
        let limit = LOG_KEPT_AFTER_SNAPSHOT + HEAL_TIMEOUT;
        let started = Instant::now();
        wait_async(&what, limit, sleep, async || {
            let deleted = self.last_deleted_indexes(&self.others);
            Ok(deleted.iter().all(|upto| *upto >= index))
        })
        .await?;
        println!("{what} after {:.1?}", started.elapsed());
        Ok(())
    }
}
