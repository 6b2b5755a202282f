//! A watch that is behind gets 1,000 revisions from etcd every 100 ms, which is less than etcd can write. So several
//! watches read one part each. A part repeats the last revision of the one before.

use futures::future::try_join_all;

use super::{Feed, FeedError, Revision, follow};

const PART_REVISIONS: i64 = 999;
const PARTS_MAX: usize = 64;
/// The parts wait in memory.
const PARTS_BYTES: usize = 64 << 20;
/// The memory of an event, besides its key and value.
const EVENT_BYTES: usize = 300;

impl Feed {
    /// Like [`Feed::next`], but uses several watches while the feed is far behind `newest`, a revision that the cluster has.
    pub async fn next_towards(&mut self, newest: i64) -> Result<Vec<Revision>, FeedError> {
        let missing = newest.saturating_sub(self.last.number) / PART_REVISIONS;
        let revisions = match missing.min(self.parts_max as i64) {
            ..2 => self.next().await?,
            parts => self.read_parts(parts).await?,
        };
        self.parts_max = parts_max(&revisions);
        Ok(revisions)
    }

    async fn read_parts(&mut self, parts: i64) -> Result<Vec<Revision>, FeedError> {
        self.stream = None;
        let reads = (0..parts).map(|part| {
            self.part(self.last.number + part * PART_REVISIONS)
                .read_part()
        });
        let reads = try_join_all(reads);
        let mut last = self.last.clone();
        let mut revisions = Vec::new();
        for part in reads.await? {
            revisions.extend(follow(&mut last, part, true)?);
        }
        self.last = last;
        Ok(revisions)
    }

    fn part(&self, number: i64) -> Feed {
        Feed {
            reconnects: self.reconnects,
            ..self.client.feed(Revision {
                number,
                events: Vec::new(),
            })
        }
    }

    async fn read_part(mut self) -> Result<Vec<Revision>, FeedError> {
        let end = self.last.number + PART_REVISIONS;
        let mut revisions = Vec::new();
        while self.last.number < end {
            revisions.extend(self.next().await?);
        }
        revisions.retain(|revision| revision.number <= end);
        Ok(revisions)
    }
}

fn parts_max(revisions: &[Revision]) -> usize {
    // A watch that etcd serves at once gets the revisions one by one.
    if revisions.len() < 2 {
        return 0;
    }
    let kvs = revisions
        .iter()
        .flat_map(|revision| &revision.events)
        .flat_map(|event| &event.kv);
    let bytes: usize = kvs
        .map(|kv| EVENT_BYTES + kv.key.len() + kv.value.len())
        .sum();
    let part_bytes = bytes.div_ceil(revisions.len()).max(1) * PART_REVISIONS as usize;
    PARTS_MAX.min(PARTS_BYTES / part_bytes)
}
