//! What an archive promises: restores are exact, nothing is lost, it heals, and `verify` is honest.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};

use super::RETENTION;
use super::bucket::Bucket;
use super::cluster::{Cluster, World};
use super::image::{self, Image};
use crate::archiver::Progress;
use crate::check::Check;
use crate::locate::CUT_AGE_MAX;
use crate::{Archive, Key, Millis, Restore, Restored, Target, millis, timestamp};

/// The slowest call of the model's cluster.
const CALL_TIME_MAX: Millis = 12_000;

pub fn scratch() -> PathBuf {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() {
        memory.to_owned()
    } else {
        std::env::temp_dir()
    }
}

/// A restore that has worked, and must go on working.
struct Promise {
    target: Target,
    key: Option<Key>,
    image: Image,
    /// When it may expire, since the start.
    until: Millis,
    /// For the last state of a timeline, its number and its last segment. Its cluster can come back.
    end: Option<(u64, u64)>,
}

#[derive(Default)]
pub struct Checks {
    promises: Vec<Promise>,
    pub exact_restores: usize,
}

pub async fn restore(
    archive: &Archive,
    target: &Target,
    accepts: bool,
) -> Result<(Image, Restored)> {
    let restore = Restore {
        target: target.clone(),
        accept_older_stores: accepts,
        accept_older_users: accepts,
        keep_revision: true,
        ..Restore::default()
    };
    let (file, restored) = restore.build(archive, &scratch()).await?;
    Ok((image::read(file).expect("a valid backup"), restored))
}

async fn ends(archive: &Archive) -> Result<Vec<(u64, u64)>> {
    Ok(archive
        .timelines()
        .await?
        .iter()
        .map(|timeline| (timeline.number, timeline.last_segment()))
        .collect())
}

/// Restores both ends and the middle of each span of time that the report of `verify` offers.
async fn restore_offers(archive: &Archive, report: &str) -> Result<()> {
    for part in format!("\n{report}")
        .split("\ntimeline ")
        .filter(|part| !part.contains("own key"))
    {
        let lines = part
            .lines()
            .filter(|line| line.starts_with("  times") || line.contains("no whole state"));
        let mut ends = Vec::from_iter(
            lines
                .flat_map(|line| line.split(' '))
                .filter_map(|word| word.parse::<jiff::Timestamp>().ok())
                .map(|time| time.as_millisecond()),
        );
        ends.sort();
        for time in ends
            .chunks(2)
            .flat_map(|span| [span[0], span[0].midpoint(span[1]), span[1]])
        {
            let target = Target {
                time: Some(timestamp(time)),
                ..newest_of(part.lines().next().unwrap_or_default())
            };
            restore(archive, &target, false)
                .await
                .with_context(|| format!("verify has offered {target:?}: {part}"))?;
        }
    }
    Ok(())
}

pub fn newest_of(timeline: impl ToString) -> Target {
    Target {
        timeline: Some(timeline.to_string()),
        ..Target::default()
    }
}

/// The latest time since the start at which the cluster had this image, at most `before` the clock showed `time`.
fn when(world: &World, image: &Image, time: Millis, before: Millis) -> Option<Millis> {
    when_it(
        world,
        |cluster| image::of_cluster(cluster) == *image,
        time,
        before,
    )
}

fn when_it(
    world: &World,
    fits: impl Fn(&Cluster) -> bool,
    time: Millis,
    before: Millis,
) -> Option<Millis> {
    let ends = world
        .offsets
        .iter()
        .skip(1)
        .map(|(since, _)| *since)
        .chain([Millis::MAX]);
    let instants = world
        .offsets
        .iter()
        .zip(ends)
        .filter_map(|((since, offset), end)| {
            Some(time - offset).filter(|at| (*since..=end).contains(at))
        });
    let has_image = |at: &Millis| {
        let ends = world
            .states
            .iter()
            .skip(1)
            .map(|(since, _)| *since)
            .chain([Millis::MAX]);
        let mut states = world
            .states
            .iter()
            .zip(ends)
            .filter(|((since, _), end)| since <= at && at - before <= *end);
        states.any(|((_, cluster), _)| fits(cluster))
    };
    instants.filter(has_image).min()
}

/// Whether the store of this name has had these keys at this revision, and with `has_users` these users.
fn has_existed(world: &World, name: &str, found: &image::StoreImage, has_users: bool) -> bool {
    let stores = world
        .states
        .iter()
        .flat_map(|(_, cluster)| cluster.stores.values());
    let mut stores =
        stores.filter(|store| store.settings.name == name && store.revision == found.revision);
    stores.any(|store| {
        image::of_store(0, store).keys == found.keys && (!has_users || store.users == found.users)
    })
}

impl Checks {
    /// A restore of a random target refuses, or equals the model.
    pub async fn restore(
        &mut self,
        bucket: &Bucket,
        world: &RefCell<World>,
        key: &Option<Key>,
        random: &mut StdRng,
    ) -> Result<()> {
        let archive = bucket.copy(key);
        let numbers = Vec::from_iter(
            archive
                .timelines()
                .await?
                .iter()
                .map(|timeline| timeline.number),
        );
        let mut target = Target::default();
        if random.random() {
            target.timeline = numbers.choose(random).map(u64::to_string);
        }
        let mut name = String::new();
        match random.random_range(0..6) {
            0 => {}
            1 => {
                let world = world.borrow();
                let recent = &world.states[world
                    .states
                    .len()
                    .saturating_sub(random.random_range(1..60))]
                .1;
                let store = recent.stores.values().choose(random).context("no store")?;
                name.clone_from(&store.settings.name);
                target.store = Some(if name.is_empty() {
                    "default".to_owned()
                } else {
                    name.clone()
                });
                target.revision = Some(store.revision);
            }
            _ => {
                target.time = Some(timestamp(
                    world.borrow().clock() - random.random_range(0..millis(RETENTION)),
                ))
            }
        }
        let accepts = random.random_ratio(1, 5);
        let Ok((image, restored)) = restore(&archive, &target, accepts).await else {
            return Ok(());
        };
        let is_exact = !accepts || restored.notes.is_empty();
        let wrong =
            || format!("{target:?} gave a state that never existed: {restored:?} {image:?}");
        if target.revision.is_some() || !is_exact {
            ensure!(
                !is_exact || target.revision == Some(restored.revision),
                wrong()
            );
            for (own, store) in &image {
                let name = if own.is_empty() { &name } else { own };
                ensure!(has_existed(&world.borrow(), name, store, is_exact), wrong());
            }
            if let (None, Some(time)) = (target.revision, restored.time) {
                let has_revision =
                    |cluster: &Cluster| cluster.stores[&0].revision == restored.revision;
                let at = when_it(
                    &world.borrow(),
                    has_revision,
                    time.as_millisecond(),
                    CALL_TIME_MAX,
                );
                at.with_context(|| format!("the time is not that of the data: {restored:?}"))?;
            }
            return Ok(());
        }
        let time = restored.time.context("no time")?.as_millisecond();
        let before = target.time.map_or(CALL_TIME_MAX, |wanted| {
            CUT_AGE_MAX - (wanted.as_millisecond() - time)
        });
        ensure!(
            target
                .time
                .is_none_or(|wanted| restored.time <= Some(wanted))
                && before >= 0,
            wrong()
        );
        let at = when(&world.borrow(), &image, time, before).with_context(wrong)?;
        self.exact_restores += 1;
        let timeline = Some(restored.timeline.clone());
        let (target, key) = (Target { timeline, ..target }, key.clone());
        let has_ended = numbers.last().map(u64::to_string) != target.timeline;
        match target.time {
            Some(_) => self.promises.push(Promise {
                target,
                key,
                image,
                until: at + millis(RETENTION),
                end: None,
            }),
            None if has_ended => self.promises.push(Promise {
                target,
                key,
                image,
                until: Millis::MAX,
                end: ends(&archive)
                    .await?
                    .into_iter()
                    .find(|(number, _)| number.to_string() == restored.timeline),
            }),
            None => {}
        }
        Ok(())
    }

    /// No deletion of an archiver takes a state within the retention, or the last state of a timeline.
    pub async fn keep_promises(&mut self, bucket: &Bucket, world: &RefCell<World>) -> Result<()> {
        let now = world.borrow().elapsed();
        let ends = ends(&bucket.copy(&None)).await?;
        let has_grown =
            |(number, last): (u64, u64)| ends.iter().any(|now| now.0 == number && now.1 > last);
        self.promises
            .retain(|promise| now < promise.until && !promise.end.is_some_and(has_grown));
        for Promise {
            target, key, image, ..
        } in &self.promises
        {
            match restore(&bucket.copy(key), target, false).await {
                // A later segment can have a cut that is nearer to the time.
                Ok((found, restored)) => {
                    let is_right = found == *image
                        || when(
                            &world.borrow(),
                            &found,
                            restored.time.context("no time")?.as_millisecond(),
                            CALL_TIME_MAX,
                        )
                        .is_some();
                    ensure!(is_right, "{target:?} now gives {restored:?} {found:?}");
                }
                Err(error) => ensure!(
                    error.to_string().contains("clock went back"),
                    "{target:?} is lost: {error:#}"
                ),
            }
        }
        Ok(())
    }

    pub async fn forget_broken_promises(&mut self, bucket: &Bucket) {
        for promise in std::mem::take(&mut self.promises) {
            let restored = restore(&bucket.copy(&promise.key), &promise.target, false).await;
            self.promises.extend(restored.ok().map(|_| promise));
        }
    }

    /// `verify` fails if a last state cannot be restored or a file is damaged, and only then.
    pub async fn verify(&self, bucket: &Bucket, key: &Option<Key>) -> Result<()> {
        let (archive, scratch) = (bucket.copy(key), scratch());
        let check = Check {
            scratch: Some(&scratch),
            store: None,
            max_age: None,
            now: 0,
        };
        let mut report = Default::default();
        let verdict = check.run(&archive, &mut report).await;
        let report = report.to_string();
        restore_offers(&archive, &report).await?;
        let verdict = verdict.and(
            report
                .find("  damage ")
                .map_or(Ok(()), |_| Err(anyhow::anyhow!("{report}"))),
        );
        let timelines = archive.timelines().await?;
        let mut is_whole = !bucket.was_damaged()
            && !timelines.is_empty()
            && crate::segment::overlaps(&crate::timeline::headers(&timelines)).is_empty();
        for timeline in &timelines {
            let (has_key, folder) = (
                timeline.check_key().is_ok(),
                format!("{}/", timeline.number),
            );
            let is_seen =
                |name: &&String| name.starts_with(&folder) && (has_key || name.ends_with(".seg"));
            let spoiled = bucket.spoiled().iter().find(is_seen).cloned();
            ensure!(
                verdict.is_err() || spoiled.is_none(),
                "verify has missed {spoiled:?}"
            );
            let restored = restore(&archive, &newest_of(timeline.number), false)
                .await
                .map(drop);
            ensure!(
                verdict.is_err() || restored.is_ok() || !has_key,
                "verify has missed {restored:?}"
            );
            is_whole &= restored.is_ok();
        }
        ensure!(
            verdict.is_ok() || !is_whole,
            "verify fails for a whole archive: {verdict:?}"
        );
        let status = Check {
            scratch: None,
            ..check
        }
        .run(&archive, &mut Default::default())
        .await;
        ensure!(
            verdict.is_err() || status.is_ok(),
            "only status fails: {status:?}"
        );
        Ok(())
    }
}

pub fn buffer(progress: &Progress) -> Result<()> {
    ensure!(
        progress.unsaved_bytes <= 32 << 10,
        "{} bytes wait",
        progress.unsaved_bytes
    );
    Ok(())
}

/// The newest state is that of the cluster, the numbers say so, and old files have expired.
pub async fn healed(
    bucket: &Bucket,
    world: &RefCell<World>,
    key: &Option<Key>,
    progress: &Progress,
) -> Result<()> {
    let archive = bucket.copy(key);
    let timeline = archive
        .timelines()
        .await?
        .into_iter()
        .find(|it| it.number.to_string() == progress.timeline);
    let timeline = timeline.with_context(|| format!("the timeline is gone: {progress:?}"))?;
    let (image, restored) = restore(&archive, &newest_of(timeline.number), false)
        .await
        .with_context(|| format!("{progress:?}"))?;
    let (expected, clock) = (
        image::of_cluster(&world.borrow().now),
        world.borrow().clock(),
    );
    ensure!(
        image == expected,
        "the newest state is {image:?}, not {expected:?}"
    );
    ensure!(
        (0..70_000).contains(&(clock - restored.time.context("no time")?.as_millisecond())),
        "the newest state is old: {restored:?}"
    );
    let is_healthy = progress.errors.is_empty()
        && progress.unrestorable_stores == 0
        && progress.unsaved_bytes == 0;
    ensure!(
        is_healthy && progress.until == restored.time && progress.from.is_some(),
        "{progress:?}"
    );
    ensure!(
        progress.damaged_files == 0 || bucket.was_damaged(),
        "{progress:?}"
    );
    let (segments, bases) = (timeline.segments.len(), timeline.bases.len());
    ensure!(
        bucket.was_damaged() || (segments <= 120 && bases <= 3 * expected.len()),
        "{segments} segments and {bases} bases remain"
    );
    Ok(())
}
