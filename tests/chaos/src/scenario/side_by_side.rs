//! Runs several clusters at the same time. Most runs only wait, so this costs little CPU time.

use std::{
    fmt::{self, Display},
    fs,
    sync::{Mutex, PoisonError},
    thread,
};

use mainstay_harness::interrupt;

use super::block_on;
use crate::{options::Options, tally::Tally};

/// Runs `steps` for each item, `--jobs` at a time, and returns what the steps have returned.
///
/// Each run has its own directory and prints one line. A failed run also prints all its checks, and
/// keeps its directory. Each run has its own thread, so a step that blocks delays no other cluster.
pub fn run<T: Display + Sync, R: Display + Send>(
    options: &Options,
    items: &[T],
    tally: &mut Tally,
    steps: impl AsyncFn(&Options, &T, &mut Tally) -> anyhow::Result<R> + Sync,
) -> Vec<R> {
    let queue = Mutex::new(items.iter().enumerate());
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
    let finished = Mutex::new(Vec::new());
    let work = || {
        while let Some((number, item)) = next().filter(|_| !interrupt::requested()) {
            let options = Options {
                directory: options.directory.join(number.to_string()),
                ..options.clone()
            };
            let mut own = Tally::quiet();
            let result = block_on(steps(&options, item, &mut own));
            let result = result.map_err(|error| own.check("the run ends", &[error]));
            let passed = report(&options, item, result.as_ref().ok(), &own);
            let mut finished = finished.lock().unwrap_or_else(PoisonError::into_inner);
            finished.push((number, passed, result.ok()));
        }
    };
    println!();
    thread::scope(|scope| {
        for _ in 0..options.flags.jobs {
            scope.spawn(work);
        }
    });
    let mut finished = finished
        .into_inner()
        .unwrap_or_else(PoisonError::into_inner);
    finished.sort_by_key(|(number, ..)| *number);
    let passed = finished.iter().filter(|(_, passed, _)| *passed).count();
    tally.passed += passed as u32;
    tally.failed += (items.len() - passed) as u32;
    Vec::from_iter(finished.into_iter().filter_map(|(.., result)| result))
}

struct Seed(u64);

impl Display for Seed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "seed {}:", self.0)
    }
}

/// Like [`run`], for `--seeds` seeds from `--seed` on. The options of each run have its seed.
pub fn run_seeds<R: Display + Send>(
    options: &Options,
    tally: &mut Tally,
    steps: impl AsyncFn(&Options, &mut Tally) -> anyhow::Result<R> + Sync,
) {
    let seeds = (0..options.flags.seeds).map(|number| Seed(options.seed.wrapping_add(number)));
    let seeds = Vec::from_iter(seeds);
    run(options, &seeds, tally, async |options, seed, tally| {
        let options = Options {
            seed: seed.0,
            ..options.clone()
        };
        steps(&options, tally).await
    });
}

/// Prints the result of one run, and returns whether it has passed.
fn report(
    options: &Options,
    item: impl Display,
    result: Option<impl Display>,
    own: &Tally,
) -> bool {
    let passed = own.failed == 0 && own.passed > 0;
    let result = result.map_or_else(String::new, |result| result.to_string());
    let word = if passed { "ok" } else { "FAILED" };
    let mut text = format!("{word:<7} {item}  {result}");
    if passed && !options.flags.keep {
        // An error here shows again when the scenario removes its whole directory.
        let _ = fs::remove_dir_all(&options.directory);
    } else {
        for line in own
            .held_lines
            .iter()
            .flatten()
            .flat_map(|text| text.lines())
        {
            text += &format!("\n        | {line}");
        }
        text += &format!("\n        | data and logs: {}", options.directory.display());
    }
    println!("{text}");
    passed
}
