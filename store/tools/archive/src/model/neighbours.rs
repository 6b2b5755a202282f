//! After the faults, another cluster comes near the archive: by a rehearsal, or because the place changes.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use rand::RngExt;
use tokio::task::LocalSet;
use tokio::time::sleep;

use super::bucket::Bucket;
use super::cluster::World;
use super::{RETENTION, Run, checks, new_run};
use crate::Target;
use crate::archiver::Progress;
use crate::check::Check;
use crate::delete::{Guard, delete};

impl Run {
    fn progress(&self) -> Progress {
        self.archivers[0].progress.borrow().clone()
    }

    /// In half of the calls, production is idle.
    async fn work_beside(&mut self, other: &RefCell<World>, seconds: u64) {
        let is_idle: bool = self.random.random();
        for _ in 0..seconds / 5 {
            other.borrow_mut().change(&mut self.random);
            if !is_idle {
                self.world.borrow_mut().change(&mut self.random);
            }
            sleep(Duration::from_secs(5)).await;
        }
    }

    async fn expect_health(&self) -> Result<()> {
        sleep(RETENTION * 3).await;
        checks::healed(&self.bucket, &self.world, &self.key, &self.progress()).await
    }

    pub(super) async fn rehearse(&mut self) -> Result<()> {
        let own = self.progress().timeline;
        // A new timeline of etcd cannot be told from another cluster, so there production stays idle and connected.
        let is_etcd = self.world.borrow().is_etcd;
        let drill = Rc::new(RefCell::new(self.world.borrow().restored()));
        for _ in 0..3 {
            self.checks
                .restore(&self.bucket, &self.world, &self.key, &mut self.random)
                .await?;
        }
        let mut rival = None;
        for _ in 0..self.random.random_range(1..3) {
            let restarts = !is_etcd && self.random.random();
            if restarts {
                self.kill_archivers();
            }
            let next = self.archiver_of(drill.clone(), self.bucket.clone(), RETENTION / 9);
            rival.replace(next).inspect(|old| old.task.abort());
            sleep(Duration::from_secs(20)).await;
            if restarts {
                self.start_archiver();
            }
            self.work_beside(&drill, if is_etcd { 0 } else { 20 }).await;
            self.checks.keep_promises(&self.bucket, &self.world).await?;
        }
        let progress = self.progress();
        ensure!(
            progress.timeline == own && progress.overlaps > 0,
            "{progress:?}"
        );
        let plain = checks::restore(&self.bucket.copy(&self.key), &Target::default(), true).await;
        ensure!(
            plain
                .as_ref()
                .is_err_and(|error| error.to_string().contains("side by side")),
            "{plain:?}"
        );
        let other = rival
            .inspect(|rival| rival.task.abort())
            .map(|rival| rival.progress.borrow().timeline.clone());
        self.expect_health().await?;

        let archive = self.bucket.copy(&self.key);
        let guard = Guard {
            scratch: &checks::scratch(),
            now: self.world.borrow().clock(),
        };
        ensure!(
            delete(&archive, &own, None, Some(&guard)).await.is_err(),
            "production was deleted"
        );
        delete(&archive, &other.unwrap_or_default(), None, Some(&guard))
            .await
            .map(drop)
    }

    /// The new place is empty, or has the archive of another cluster, whose first segments may have expired.
    pub(super) async fn swap_place(&mut self) -> Result<()> {
        let stranger = Rc::new(RefCell::new(self.world.borrow().restored()));
        let volume = Arc::new(Bucket::new(self.random.random()));
        let archiver = self.archiver_of(stranger.clone(), volume.clone(), RETENTION / 3);
        let seconds = 50 * self.random.random_range(0..3);
        self.work_beside(&stranger, seconds).await;
        archiver.task.abort();
        // No check can cover a swap between itself and its write.
        sleep(Duration::from_secs(10)).await;
        while self.progress().unsaved_bytes > 0 {
            sleep(Duration::from_millis(100)).await;
        }
        let before = self.progress().place_changes;
        self.bucket.replace(volume.files());
        sleep(Duration::from_secs(30)).await;
        ensure!(
            self.progress().place_changes == before + 1,
            "{:?}",
            self.progress()
        );
        self.work_beside(&stranger, 20).await;
        self.expect_health().await?;
        let mut files = self.bucket.files();
        files.retain(|name, _| seconds > 0 && name.starts_with("1/"));
        ensure!(
            files == volume.files(),
            "the other archive now has {:?}",
            files.keys()
        );
        Ok(())
    }
}

/// What happens to an idle cluster's archive when a second archiver starts, `age` after a copy of the volumes was taken.
/// Both clusters are lost soon after. Returns whether a plain restore succeeds, and whether `verify` does.
async fn second_archiver(is_of_copy: bool, age: u64, keeps_first: bool) -> Result<(bool, bool)> {
    const SEED_OF_MAINSTAY: u64 = 2;
    let mut run = new_run(SEED_OF_MAINSTAY)?;
    run.world.borrow_mut().change(&mut run.random);
    run.start_archiver();
    sleep(Duration::from_secs(8)).await;
    let second = match is_of_copy {
        true => Rc::new(RefCell::new(run.world.borrow().copied())),
        false => run.world.clone(),
    };
    sleep(Duration::from_secs(age)).await;
    if !keeps_first {
        run.kill_archivers();
    }
    let archiver = run.archiver_of(second.clone(), run.bucket.clone(), RETENTION);
    run.archivers.push(archiver);
    sleep(Duration::from_secs(2)).await;
    second.borrow_mut().change(&mut run.random);
    sleep(Duration::from_secs(5)).await;
    run.kill_archivers();

    let archive = run.bucket.copy(&run.key);
    let verify = Check {
        scratch: Some(&checks::scratch()),
        store: None,
        max_age: None,
        now: 0,
    };
    let is_verified = verify.run(&archive, &mut Default::default()).await.is_ok();
    match checks::restore(&archive, &Target::default(), true).await {
        Ok(_) => Ok((true, is_verified)),
        Err(error) if error.to_string().contains("--timeline") => Ok((false, is_verified)),
        Err(error) => Err(error),
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_never_passes_for_an_idle_cluster() {
    let story = async |is_of_copy, age, keeps_first| {
        let story = second_archiver(is_of_copy, age, keeps_first);
        LocalSet::new().run_until(story).await.unwrap()
    };
    for age in 0..11 {
        assert_eq!(story(true, age, true).await, (false, false), "{age} s");
    }
    for (age, keeps_first) in [(61, true), (61, false), (3600, false)] {
        let (is_restored, _) = story(true, age, keeps_first).await;
        assert!(!is_restored, "{age} s, {keeps_first}");
    }
    for (age, keeps_first) in [(0, true), (0, false), (61, true), (61, false)] {
        let lawful = story(false, age, keeps_first).await;
        assert_eq!(lawful, (true, true), "{age} s, {keeps_first}");
    }
}
