//! Runs real archivers on paused time, with a cluster that remembers every state and a bucket in memory. A seed chooses the
//! writes, the forks and the faults. Even seeds behave like Mainstay, and odd ones like etcd.
//!
//! `ARCHIVE_SEEDS=1..2001 cargo test -p mainstay-archive model::seeds` runs more seeds, or one again.

mod bucket;
mod checks;
mod cluster;
mod expiry;
mod image;
mod neighbours;
mod source;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::archiver::{Archiver, Progress, Settings};
use crate::planted::{Fault, PLANTED};
use crate::{Archive, Key};
use bucket::{Bucket, Health};
use checks::Checks;
use cluster::World;
use source::ModelSource;

const STEPS: usize = 300;
const RETENTION: Duration = Duration::from_secs(90);

struct Running {
    task: JoinHandle<Result<()>>,
    stop: CancellationToken,
    progress: watch::Receiver<Progress>,
}

struct Run {
    random: StdRng,
    world: Rc<RefCell<World>>,
    bucket: Arc<Bucket>,
    key: Option<Key>,
    archivers: Vec<Running>,
    checks: Checks,
    /// Some seeds damage no file, so that `verify` must pass.
    damages: bool,
}

impl Run {
    fn start_archiver(&mut self) {
        let archiver = self.archiver_of(self.world.clone(), self.bucket.clone(), RETENTION);
        self.archivers.push(archiver);
    }

    fn archiver_of(
        &mut self,
        world: Rc<RefCell<World>>,
        bucket: Arc<Bucket>,
        retention: Duration,
    ) -> Running {
        let archive = Archive::in_place(bucket, self.key.clone());
        let (source, stop) = (
            ModelSource::new(world.clone(), self.random.random()),
            CancellationToken::new(),
        );
        let ((sender, progress), stopped) = (watch::channel(Progress::default()), stop.clone());
        let settings = Settings {
            retention,
            interval: Duration::from_secs(5),
            scratch_dir: checks::scratch(),
            listen: None,
        };
        let task = spawn_local(async move {
            let clock = || world.borrow().clock();
            Archiver::new(&archive, &source, &settings, &sender, &clock)
                .run(stopped.cancelled())
                .await
        });
        Running {
            task,
            stop,
            progress,
        }
    }

    fn kill_archivers(&mut self) {
        self.archivers
            .drain(..)
            .for_each(|archiver| archiver.task.abort());
    }

    async fn step(&mut self) -> Result<()> {
        let (choice, random) = (self.random.random_range(0..300), &mut self.random);
        match choice {
            0..225 => self.world.borrow_mut().change(random),
            225..228 => self.world.borrow_mut().fork(random),
            228..230 => self.world.borrow_mut().jump_clock(random),
            230..238 => self.world.borrow_mut().health = Health::choose(random),
            238..246 => self.bucket.set_health(Health::choose(random)),
            246..249 => self.kill_archivers(),
            249..251 => self
                .archivers
                .iter()
                .for_each(|archiver| archiver.stop.cancel()),
            251..254 if self.archivers.len() < 2 => self.start_archiver(),
            254 if random.random_ratio(1, 3) => {
                self.key = Some(Key::new(&[random.random_range(b'a'..=b'z'); 32])?);
                self.kill_archivers();
            }
            255..261 if self.damages => {
                self.checks.keep_promises(&self.bucket, &self.world).await?;
                self.bucket.damage(random);
                self.checks.forget_broken_promises(&self.bucket).await;
            }
            261..265 => sleep(RETENTION.mul_f64(random.random_range(0.1..1.3))).await,
            265..280 => {
                self.checks
                    .restore(&self.bucket, &self.world, &self.key, random)
                    .await?
            }
            280..282 => self.checks.verify(&self.bucket, &self.key).await?,
            282..285 => self.checks.keep_promises(&self.bucket, &self.world).await?,
            _ => {}
        }
        for ended in self
            .archivers
            .extract_if(.., |archiver| archiver.task.is_finished())
        {
            let outcome = ended.task.await?;
            anyhow::ensure!(
                ended.stop.is_cancelled(),
                "an archiver has ended: {outcome:?}"
            );
        }
        for archiver in &self.archivers {
            checks::buffer(&archiver.progress.borrow())?;
        }
        if self.archivers.is_empty() && self.random.random_ratio(1, 3) {
            self.start_archiver();
        }
        sleep(Duration::from_millis(
            self.random.random_range(0..4) * self.random.random_range(0..700),
        ))
        .await;
        Ok(())
    }

    /// While each upload is spoiled, nothing can repair a deletion that has trusted a new base.
    async fn spoil_new_bases(&mut self) -> Result<()> {
        self.world.borrow_mut().change(&mut self.random);
        sleep(Duration::from_secs(15)).await;
        let target = checks::newest_of(&self.archivers[0].progress.borrow().timeline);
        let before = checks::restore(&self.bucket.copy(&self.key), &target, false).await;
        self.bucket.spoil_uploads();
        sleep(RETENTION * 5).await;
        let after = checks::restore(&self.bucket.copy(&self.key), &target, false).await;
        before.map_or(Ok(()), |_| after.map(drop))
    }

    /// Ends the faults, and lets the upkeep run.
    async fn heal(&mut self) -> Result<()> {
        self.bucket.set_health(Health::Good);
        self.world.borrow_mut().health = Health::Good;
        if self.archivers.len() != 1 || self.archivers[0].stop.is_cancelled() {
            self.kill_archivers();
            self.start_archiver();
        }
        sleep(RETENTION * 5).await;
        self.checks.keep_promises(&self.bucket, &self.world).await?;
        self.checks.verify(&self.bucket, &self.key).await?;
        let progress = self.archivers[0].progress.borrow().clone();
        checks::healed(&self.bucket, &self.world, &self.key, &progress).await
    }
}

fn new_run(seed: u64) -> Result<Run> {
    let mut random = StdRng::seed_from_u64(seed);
    Ok(Run {
        world: Rc::new(RefCell::new(World::new(seed % 2 == 1))),
        bucket: Arc::new(Bucket::new(random.random())),
        key: random
            .random_ratio(1, 4)
            .then(|| Key::new(&[b'k'; 32]))
            .transpose()?,
        archivers: Vec::new(),
        checks: Checks::default(),
        damages: random.random_ratio(2, 3),
        random,
    })
}

async fn run(seed: u64) -> Result<usize> {
    let mut run = new_run(seed)?;
    run.start_archiver();
    for step in 0..STEPS {
        run.step().await.with_context(|| format!("step {step}"))?;
        if let Some(name) = run.bucket.rewritten() {
            anyhow::bail!("step {step}: {name} was replaced");
        }
    }
    run.heal().await.context("after the faults")?;
    match run.random.random() {
        true => run.rehearse().await.context("in a rehearsal")?,
        false => run.swap_place().await.context("in another place")?,
    }
    run.spoil_new_bases().await.context("with spoiled bases")?;
    Ok(run.checks.exact_restores)
}

/// Returns the number of restores that were exact.
fn run_seed(seed: u64) -> Result<usize> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build()?;
    LocalSet::new().block_on(&runtime, run(seed))
}

#[test]
fn seeds() {
    let range = std::env::var("ARCHIVE_SEEDS").unwrap_or("1..31".to_owned());
    let (first, end) = range.split_once("..").expect("FIRST..END");
    let (seeds, mut restores, mut failed) =
        (first.parse::<u64>().unwrap()..end.parse().unwrap(), 0, 0);
    for seed in seeds.clone() {
        match run_seed(seed) {
            Ok(exact) => restores += exact,
            Err(error) => {
                println!("ARCHIVE_SEEDS={seed}..{}: {error:#}", seed + 1);
                failed += 1;
            }
        }
    }
    let count = seeds.count();
    println!(
        "{} seeds passed, {failed} failed; {restores} restores were exact",
        count - failed
    );
    assert_eq!(failed, 0);
    // An archive that always refuses would pass all other checks.
    assert!(restores >= count);
}

#[tokio::test(start_paused = true)]
async fn segments_expire_only_while_the_bases_are_listed() {
    let story = async |hides_bases: bool| {
        let mut run = new_run(2).unwrap();
        run.start_archiver();
        for second in 0..4 * RETENTION.as_secs() {
            if hides_bases && second == 30 {
                run.bucket.hide_bases();
            }
            run.world.borrow_mut().change(&mut run.random);
            sleep(Duration::from_secs(1)).await;
        }
        run.bucket
            .files()
            .contains_key(&crate::timeline::segment_name(1, 1))
    };
    for hides_bases in [false, true] {
        let has_first = LocalSet::new().run_until(story(hides_bases)).await;
        assert_eq!(has_first, hides_bases);
    }
}

/// In this seed, a store gets its first write after the segment of its creation has expired.
#[test]
fn an_old_empty_store_needs_no_base_for_its_first_writes() {
    run_seed(1350).unwrap();
}

#[test]
fn a_fault_against_each_rule_is_found() {
    // The search begins at a seed that has found the fault.
    for (fault, first) in [
        (Fault::TimelineGrowsWithoutProof, 6),
        (Fault::OlderStoreCountsAsExact, 19),
        (Fault::DeletedStoreStays, 2),
        (Fault::SegmentIsOverwritten, 2),
        (Fault::BaseIsNotReadBack, 1),
        (Fault::UnknownUsersAreUnchanged, 11),
        (Fault::PlaceIsNotProved, 1),
        (Fault::OverlapIsNotMarked, 10),
    ] {
        PLANTED.set(Some(fault));
        let found = (first..300).find_map(|seed| Some((seed, run_seed(seed).err()?)));
        let (seed, error) = found.unwrap_or_else(|| panic!("{fault:?} was not found"));
        println!("{fault:?}: seed {seed}: {:.100}", format!("{error:#}"));
        PLANTED.set(None);
        run_seed(seed).expect("the seed fails without the fault too");
    }
}
