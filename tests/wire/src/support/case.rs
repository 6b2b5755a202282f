//! Test cases with asynchronous steps.

use std::future::Future;
use std::sync::LazyLock;

use anyhow::{Result, bail};
use mainstay_harness::{interrupt, process, shared, suite};
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::support::options::{Flags, Options};

pub type Case = suite::Case<Options>;
pub type Suite = suite::Suite<Flags, Options>;
/// Cases that share the state `S`, such as a pair of clusters.
pub type SharedCases<S> = shared::SharedCases<Options, S>;

/// All cases use one runtime: the connections of a shared cluster have tasks that outlive a single case.
static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Runtime::new().expect("the runtime needs threads and file descriptors"));

pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    RUNTIME.block_on(work)
}

/// Runs `work` until it ends or the user interrupts the program. An interrupt drops `work`, which kills its
/// processes and removes its mounts, networks and temporary folders.
fn run_until_interrupted<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let interrupted = async {
        while !interrupt::requested() {
            sleep(process::POLL).await;
        }
    };
    block_on(async {
        tokio::select! {
            result = work => result,
            () = interrupted => bail!("interrupted"),
        }
    })
}

pub fn case(
    name: impl Into<String>,
    steps: impl AsyncFnOnce(&Options) -> Result<()> + Send + 'static,
) -> Case {
    Case::new(name, move |options| run_until_interrupted(steps(options)))
}

/// Turns an asynchronous function that creates the state of [`SharedCases`] into a blocking one.
pub fn start<S>(
    start: impl AsyncFnOnce(&Options) -> Result<S> + Send + 'static,
) -> impl FnOnce(&Options) -> Result<S> + Send + 'static {
    move |options| run_until_interrupted(start(options))
}

/// Turns an asynchronous step of [`SharedCases`] into a blocking one.
pub fn step<S>(
    step: impl AsyncFnOnce(&Options, &mut S) -> Result<()> + Send + 'static,
) -> impl FnOnce(&Options, &mut S) -> Result<()> + Send + 'static {
    move |options, state| run_until_interrupted(step(options, state))
}
