//! Runs one seed in this process. A process can run only one: the libraries keep their random state in static variables.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, process, thread};

use anyhow::{Result, anyhow};
use rustix::time::{ClockId, clock_gettime};

use crate::{planted, plots, trace};

/// A member that never waits stops the simulated time. So a run also has a limit in real time.
const REAL_TIME_MAX: Duration = Duration::from_secs(600);
const MEMORY_FILE_SYSTEM: &str = "/dev/shm";

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    case: Case,
    /// Prints the weather and every call.
    #[arg(long)]
    trace: bool,
    /// Prints the logs of the members, with a filter such as `mainstay=info`.
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
}

/// All that decides what happens in a run.
#[derive(clap::Args, Default)]
pub struct Case {
    pub seed: u64,
    /// Follows this story instead of random weather.
    #[arg(long, value_name = "NAME")]
    pub story: Option<String>,
    /// Plants a fault in all members.
    #[arg(long, value_name = "NAME")]
    pub plant: Option<String>,
}

impl Case {
    pub fn of(seed: u64) -> Case {
        Case {
            seed,
            ..Case::default()
        }
    }

    pub fn arguments(&self) -> Vec<String> {
        let mut arguments = vec!["seed".to_owned(), self.seed.to_string()];
        arguments.extend(self.story.iter().map(|name| format!("--story={name}")));
        arguments.extend(self.plant.iter().map(|name| format!("--plant={name}")));
        arguments
    }

    pub fn replay_command(&self) -> String {
        let features = self
            .plant
            .as_ref()
            .map_or("", |_| " --features planted-faults");
        let arguments = self.arguments().join(" ");
        format!(
            "cargo run --package mainstay-simulation{features} -- {arguments} --trace --log mainstay=info"
        )
    }
}

/// The last line of the output.
pub struct Summary {
    pub simulated_seconds: f64,
    pub cpu_seconds: f64,
    /// A hash of the trace.
    pub digest: u64,
}

impl Summary {
    pub fn parse(line: &str) -> Option<Summary> {
        let mut values = line
            .split(' ')
            .filter_map(|word| Some(word.split_once('=')?.1));
        Some(Summary {
            simulated_seconds: values.next()?.parse().ok()?,
            cpu_seconds: values.next()?.parse().ok()?,
            digest: values.next()?.parse().ok()?,
        })
    }
}

/// True if the seed passes.
pub fn run(options: &Options) -> Result<bool> {
    let case = &options.case;
    if let Some(name) = &case.plant {
        planted::plant(name)?;
    }
    trace::start(options.log.as_deref())?;
    let dir = match Path::new(MEMORY_FILE_SYSTEM).is_dir() {
        true => tempfile::tempdir_in(MEMORY_FILE_SYSTEM)?,
        false => tempfile::tempdir()?,
    };
    limit_real_time(dir.path().to_owned());
    // Each hash map changes the keys of the later ones on its thread. Those of the options and the log must not.
    let thread = thread::Builder::new().stack_size(mainstay_threads::STACK_BYTES);
    thread::scope(|scope| {
        let run = thread.spawn_scoped(scope, || run_case(case, options.trace, dir.path()))?;
        run.join()
            .map_err(|_| anyhow!("the simulation has panicked"))?
    })
}

fn run_case(case: &Case, is_printed: bool, dir: &Path) -> Result<bool> {
    trace::set_printed(is_printed);
    let result = match &case.story {
        Some(name) => plots::stories::run(name, case.seed, dir),
        None => plots::random::run(case.seed, dir),
    };
    if let Err(error) = &result {
        println!("at {:.3?}: {error:#}", trace::now());
        println!("replay: {}", case.replay_command());
    }
    let cpu_time = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime))?;
    println!(
        "simulated_seconds={:.1} cpu_seconds={:.3} digest={}",
        trace::now().as_secs_f64(),
        cpu_time.as_secs_f64(),
        trace::digest()
    );
    Ok(result.is_ok())
}

fn limit_real_time(dir: PathBuf) {
    thread::spawn(move || {
        thread::sleep(REAL_TIME_MAX);
        println!("the run has not ended after {REAL_TIME_MAX:?} of real time");
        if let Err(error) = fs::remove_dir_all(&dir) {
            println!("cannot remove {}: {error}", dir.display());
        }
        process::exit(1);
    });
}
