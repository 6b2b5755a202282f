//! Hostile and heavy clients must not disturb an ordinary client.
//!
//! The members restart before each case. A case passes if no request of the ordinary client failed, the
//! leader did not change, no heartbeat was late, and no member's memory grew by more than the case's budget.

mod cases;
mod heartbeat_metrics;
mod heavy;
mod memory;
mod observer;
mod ordinary;
pub(super) mod pages;
mod raft_health;
mod report;
mod test_cluster;
mod unauthenticated;
pub(super) mod wire;

use std::time::Duration;

use anyhow::{Context, ensure};
use mainstay_harness::shared::SharedCases;
use rustix::process::{Resource, getrlimit, nice, setrlimit};
use tokio::{runtime, time::timeout};

use self::{
    cases::Case,
    observer::Observer,
    test_cluster::{Target, TestCluster},
};
use super::block_on;
use crate::{options::Options, tally::Tally};

/// The time limit of a case.
const CASE_TIMEOUT: Duration = Duration::from_secs(60);
const LONG_CASE_TIMEOUT: Duration = Duration::from_secs(600);

/// Threads of hostile clients have a lower priority than the members, because real clients run on other
/// machines.
const NICENESS: i32 = 5;

const THREADS: usize = 2;

/// If `authenticated` is true, returns the cases whose clients log in. Otherwise returns the cases whose
/// clients never log in. The returned cases share a cluster.
pub fn cases(authenticated: bool) -> Vec<super::Case> {
    // One run can contain the suites `abuse` and `unauthenticated`. If the first suite fails, its
    // directory stays, so the second one needs another directory.
    let folder = match authenticated {
        true => "abuse",
        false => "unauthenticated",
    };
    let mut cases = SharedCases::new(move |options: &Options| {
        raise_open_file_limit();
        block_on(TestCluster::start(options, folder))
    });
    let mut suite_cases = cases::all();
    suite_cases.retain(|case| case.is_authenticated == authenticated);
    for case in suite_cases {
        cases.add(case.name, move |_, test_cluster: &mut TestCluster| {
            test_cluster.run_check(|test_cluster| {
                let (line, problems) = block_on(run_case(test_cluster, &case))?;
                let passed = Tally::default().check(&line, &problems);
                ensure!(passed, "{} problems", problems.len());
                Ok(())
            })
        });
    }
    cases.add_dependent(
        "no member panicked or differs",
        |_, test_cluster: &mut TestCluster| {
            test_cluster.run_check(|test_cluster| {
                let panics = test_cluster.cluster.fatal_lines();
                ensure!(panics.is_empty(), "{}", panics.join("\n"));
                Ok(())
            })
        },
    );
    cases.into_cases()
}

/// Runs one case. Returns the report line of the case, and the problems that were found.
async fn run_case(
    test_cluster: &mut TestCluster,
    case: &Case,
) -> anyhow::Result<(String, Vec<String>)> {
    if let Some(prepare) = &case.prepare {
        let target = test_cluster.restart(false).await?;
        let prepared = prepare(target).await;
        prepared.context("cannot write the data of the case")?;
    }
    // The members must read prepared data from disk, not from the page cache.
    let drop_cache = case.prepare.is_some();
    let target = test_cluster.restart(drop_cache).await?;
    let observer = Observer::start(target.clone(), test_cluster.pids()?).await?;
    let result = run_clients(case, target).await;
    let observed = observer.finish().await?;
    let max_gap = test_cluster.heartbeats.max_gap;
    Ok(report::evaluate(case, &result, &observed, max_gap))
}

/// Runs the clients of a case on separate threads. All their connections are closed afterwards.
async fn run_clients(case: &Case, target: Target) -> anyhow::Result<usize> {
    let limit = match target.is_long {
        true => LONG_CASE_TIMEOUT,
        false => CASE_TIMEOUT,
    };
    let threads = ClientThreads::start()?;
    let runtime = threads.0.as_ref().context("the threads have ended")?;
    let result = timeout(limit, runtime.spawn((case.run)(target))).await;
    result.with_context(|| format!("the clients did not finish within {limit:?}"))??
}

/// The threads of the hostile clients. Dropping this value ends the clients.
struct ClientThreads(Option<runtime::Runtime>);

impl ClientThreads {
    fn start() -> anyhow::Result<ClientThreads> {
        let threads = runtime::Builder::new_multi_thread()
            .worker_threads(THREADS)
            .on_thread_start(|| {
                if let Err(error) = nice(NICENESS) {
                    eprintln!("cannot lower the priority of the clients: {error}");
                }
            })
            .enable_all()
            .build()?;
        Ok(ClientThreads(Some(threads)))
    }
}

impl Drop for ClientThreads {
    fn drop(&mut self) {
        // Dropping a runtime waits for its threads, and tokio panics if that happens in an async
        // function.
        if let Some(threads) = self.0.take() {
            threads.shutdown_background();
        }
    }
}

/// Allows thousands of connections. The members inherit the limit.
fn raise_open_file_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        eprintln!("cannot raise the limit of open files: {error}");
    }
}
