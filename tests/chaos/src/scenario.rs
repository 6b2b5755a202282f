//! The scenarios, one in each module.

pub mod abuse;
pub mod application;
pub mod bootstrap;
pub mod disk_full;
pub mod disks;
pub mod faults;
pub mod files;
pub mod half;
pub mod histories;
pub mod leaders;
pub mod malformed;
pub mod members;
pub mod migrate;
pub mod names;
pub mod patterns;
pub mod planted;
pub mod quorum;
pub mod regions;
mod side_by_side;
pub mod snapshot;
pub mod stores;
pub mod upgrade;

use std::{fs, future::Future, io::BufReader, sync::LazyLock, time::Duration};

use anyhow::{Context, bail};
use mainstay_harness::{interrupt, suite};
use mainstay_model::History;
use tokio::{runtime::Runtime, time::sleep};

use crate::{
    checkers, name_server,
    options::{Flags, Options},
    tally::Tally,
};

pub type Case = suite::Case<Options>;
type Suite = suite::Suite<Flags, Options>;

pub const SUITES: &[Suite] = &[
    Suite {
        name: "leaders",
        about: "the leader is killed three times under load; then the history is checked",
        cases: |_| vec![scenario("killed leaders", leaders::run)],
    },
    Suite {
        name: "run",
        about: "members are killed and paused and lose power under load; then the history is checked",
        cases: |_| vec![scenario("faults under load", faults::run)],
    },
    Suite {
        name: "application",
        about: "etcd's Go client with its retries, during cuts, pauses, kills and hung disks of up to 40 s",
        cases: |_| {
            vec![
                scenario("long outages", application::run),
                scenario("late writes of locks", application::late_writes::run),
            ]
        },
    },
    Suite {
        name: "stores",
        about: "the same with three stores, each with its own history; the first store after a rolling upgrade",
        cases: stores::cases,
    },
    Suite {
        name: "migrate",
        about: "clients use both clusters of a live migration, while the command and the leaders are killed",
        cases: migrate::cases,
    },
    Suite {
        name: "patterns",
        about: "some links between the members break; a majority that is still connected must serve",
        cases: |_| vec![scenario("broken links", patterns::run)],
    },
    Suite {
        name: "disks",
        about: "a disk is slow, hung, full or failing, or a follower is slow; the other members must go on",
        cases: disks::cases,
    },
    Suite {
        name: "files",
        about: "each file of a member is missing, empty or older; it must have its writes or refuse to vote",
        cases: |_| vec![scenario("damaged data", files::run)],
    },
    Suite {
        name: "names",
        about: "the name server is slow or silent, and the leader dies",
        cases: |flags| {
            let can_run = !flags.no_mounts && name_server::is_available();
            vec![scenario("broken name server", names::run).needs("root", can_run)]
        },
    },
    Suite {
        name: "half",
        about: "random schedules of broken links, disks, files and name servers, with kills and pauses",
        cases: |_| vec![scenario("random schedules", half::run)],
    },
    Suite {
        name: "planted",
        about: "the checkers must detect each planted fault of the server, and must pass when no fault is planted",
        cases: planted::cases,
    },
    Suite {
        name: "malformed",
        about: "invalid input must give an error or a closed connection, never a panic",
        cases: |_| vec![scenario("invalid input", malformed::run)],
    },
    Suite {
        name: "disk-full",
        about: "a member stops because its disk is full, and recovers when there is space",
        cases: |flags| vec![scenario("full disk", disk_full::run).needs("root", flags.can_mount())],
    },
    Suite {
        name: "snapshot",
        about: "a member that needs deleted log entries gets a snapshot, and is killed during transfer and installation",
        cases: |_| vec![scenario("member that needs a snapshot", snapshot::run)],
    },
    Suite {
        name: "quorum",
        about: "dead followers, lost leaders, and overload without a quorum",
        cases: |_| vec![scenario("lost members", quorum::run)],
    },
    Suite {
        name: "bootstrap",
        about: "new clusters, members that refuse to start, and clean shutdown",
        cases: bootstrap::cases,
    },
    Suite {
        name: "members",
        about: "add, replace and remove members under load, and restart removed ones",
        cases: members::cases,
    },
    Suite {
        name: "histories",
        about: "members are wiped, forced, restored, copied, rehearsed and failed over: one history serves, and watchers miss nothing",
        cases: histories::cases,
    },
    Suite {
        name: "regions",
        about: "voters and replicas in two regions: faults and planned switches under load, and leader priorities",
        cases: regions::cases,
    },
    Suite {
        name: "upgrade",
        about: "data of earlier releases, and a rolling upgrade under load with the way back",
        cases: upgrade::cases,
    },
    Suite {
        name: "replace",
        about: "replace members one by one under load; in half of the clusters, members connect through TCP proxies",
        cases: |_| vec![scenario("replaced members", members::replacing::run)],
    },
    Suite {
        name: "unauthenticated",
        about: "hostile clients that never log in must not disturb an ordinary client",
        cases: |_| abuse::cases(false),
    },
    Suite {
        name: "abuse",
        about: "authenticated clients with very large requests must not disturb an ordinary client",
        cases: |_| abuse::cases(true),
    },
    Suite {
        name: "check",
        about: "check the history of a failed run again",
        cases: |flags| {
            let has_file = flags.history.is_some();
            vec![Case::new("history", check_history).needs("--history FILE", has_file)]
        },
    },
];

/// All scenarios use the same runtime, because some test cases share a cluster.
static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Runtime::new().expect("the runtime needs threads and file descriptors"));

/// Runs `work` until it ends or the user interrupts the program. An interrupt drops `work`, which kills its
/// members and unmounts their disks.
pub(crate) fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let interrupted = async {
        while !interrupt::requested() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    RUNTIME.block_on(async {
        tokio::select! {
            result = work => result,
            () = interrupted => bail!("interrupted"),
        }
    })
}

/// A test case with a directory of its own. It fails if a check in the tally failed, or if the tally has no
/// checks.
fn scenario(
    name: &str,
    steps: impl AsyncFnOnce(&Options, &mut Tally) -> anyhow::Result<()> + Send + 'static,
) -> Case {
    let folder = name.replace(' ', "-");
    Case::new(name, move |options: &Options| {
        let base = &options.directory;
        let directory = base.join(folder);
        fs::create_dir_all(&directory)?;
        let options = Options {
            directory,
            ..options.clone()
        };
        let mut tally = Tally::default();
        block_on(steps(&options, &mut tally))
            .and_then(|()| tally.result())
            .with_context(|| format!("seed {}", options.seed))?;
        if !options.flags.keep {
            fs::remove_dir_all(&options.directory)?;
            // Remove `base` too, unless it still contains the data of a failed case.
            let _ = fs::remove_dir(base);
        }
        Ok(())
    })
}

/// Unlike a [`scenario`], this neither creates nor removes a directory.
fn check_history(options: &Options) -> anyhow::Result<()> {
    let path = options.flags.history.as_ref().context("no --history")?;
    let file = fs::File::open(path).with_context(|| path.display().to_string())?;
    let history = History::read(BufReader::new(file))?;
    let mut tally = Tally::default();
    checkers::report(&history, &options.excused_rules(), &mut tally);
    tally.result()
}
