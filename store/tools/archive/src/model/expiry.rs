//! `verify` tells a base that has expired from one that is lost.

use std::time::Duration;

use tokio::task::LocalSet;
use tokio::time::sleep;

use super::bucket::Health;
use super::checks::scratch;
use super::{RETENTION, Run, new_run};
use crate::check::Check;

/// A seed that behaves like etcd, so there is only one store.
const SEED: u64 = 1;

impl Run {
    async fn write_for(&mut self, time: Duration) {
        for _ in 0..time.as_secs() {
            self.world.borrow_mut().put();
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn verdict(&self) -> anyhow::Result<()> {
        let check = Check {
            scratch: Some(&scratch()),
            store: None,
            max_age: None,
            now: 0,
        };
        let archive = self.bucket.copy(&self.key);
        check.run(&archive, &mut Default::default()).await
    }

    /// `verify` passes. It fails without the older bases, although the last state does not need them.
    async fn expect_only_true_alarms(&mut self) {
        self.kill_archivers();
        self.verdict().await.unwrap();
        let timelines = self.bucket.copy(&self.key).timelines().await.unwrap();
        let (last, mut files) = (timelines.last().unwrap(), self.bucket.files());
        for base in last.bases.iter().rev().skip(1) {
            files.remove(&base.name(last.number));
        }
        self.bucket.replace(files);
        let verdict = self.verdict().await;
        let alarm = format!("timeline {}: a base of the store", last.number);
        assert!(verdict.unwrap_err().to_string().contains(&alarm));
    }
}

async fn story(events: impl AsyncFnOnce(&mut Run)) {
    let story = async {
        let mut run = new_run(SEED).unwrap();
        run.start_archiver();
        run.write_for(RETENTION * 5 / 2).await;
        events(&mut run).await;
        run.expect_only_true_alarms().await;
    };
    LocalSet::new().run_until(story).await;
}

#[tokio::test(start_paused = true)]
async fn while_the_cluster_is_down() {
    story(async |run| {
        run.world.borrow_mut().health = Health::Down;
        sleep(RETENTION * 4).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn after_a_new_timeline_and_a_longer_retention() {
    story(async |run| {
        run.kill_archivers();
        run.world.borrow_mut().now.id += 1;
        run.start_archiver();
        run.write_for(RETENTION * 7 / 2).await;
        run.kill_archivers();
        let longer = run.archiver_of(run.world.clone(), run.bucket.clone(), RETENTION * 10);
        run.archivers.push(longer);
        run.write_for(RETENTION).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn after_a_full_archive_has_got_room() {
    story(async |run| {
        let files = run.bucket.files();
        run.bucket.set_health(Health::Full);
        run.write_for(RETENTION * 15).await;
        assert!(run.bucket.files().len() < files.len());
        run.bucket.set_health(Health::Good);
        run.write_for(RETENTION * 3).await;
    })
    .await;
}

#[test]
fn in_a_random_history() {
    super::run_seed(45).unwrap();
}
