//! One disk is slow, hung, full or failing, or one follower is slow. The other members must go on at
//! their own speed, and nobody's memory or disk may grow without limit.

mod writers;

use std::{fmt, fs::File, path::PathBuf, time::Duration};

use mainstay_harness::process::wait_async;
use rustix::fs::{SeekFrom, seek};
use tokio::time::sleep;

use super::{Case, scenario, side_by_side};
use crate::{
    bounds::{self, Bounds, Limits},
    cluster::{Cluster, FAILOVER_LIMIT, HEAL_TIMEOUT, Setup},
    links::Break,
    options::{Flags, Options},
    progress,
    storage::{Part, walk},
    tally::Tally,
    volume::Trouble,
};
use writers::{Load, Written};

const SEGMENT_BYTES: u64 = 64 << 20;

/// More than the log or any queue of a member may hold.
const HEAVY: Load = Load::Mebibytes(384);
/// With `--long`: more than the memory of a member may hold.
const LONG: Load = Load::Mebibytes(1024);
const LIGHT: Load = Load::Seconds(15);

/// A member's queues, caches and memtables fit into this memory. The writers compact, so the store
/// has little live data, but RocksDB removes the rest only when it merges its files.
const LIMITS: Limits = Limits {
    memory: 640,
    log: bounds::LOG_MIB,
    store: 1024,
};

/// The follower still answers, but gets its entries far slower than they are written.
const SLOW_LINK: Break = Break::Slow {
    delay: Duration::ZERO,
    bytes_per_second: 2_000_000,
};

#[derive(Clone, Copy, Debug)]
enum Fault {
    Leader(Part, Trouble),
    Follower(Part, Trouble),
    FollowerLink,
    /// Both disks of all members, in a cluster of this size.
    AllSlow {
        members: u32,
        sync_millis: u64,
    },
}

#[derive(Clone, Copy, Debug)]
struct Trial(Fault, Load);

/// These need little CPU time, so they run side by side.
const LIGHT_FAULTS: [Fault; 8] = [
    Fault::Leader(Part::Log, Trouble::Hung),
    Fault::Leader(Part::Log, Trouble::SLOW),
    Fault::Leader(Part::Log, Trouble::Failing),
    Fault::Follower(Part::Log, Trouble::Hung),
    all_slow(1, 400),
    all_slow(1, 1500),
    all_slow(3, 400),
    all_slow(3, 1500),
];

const HEAVY_FAULTS: [Fault; 5] = [
    Fault::Leader(Part::Log, Trouble::Hung),
    Fault::Leader(Part::Store, Trouble::Hung),
    Fault::Leader(Part::Log, Trouble::SLOW),
    Fault::Leader(Part::Store, Trouble::SLOW),
    Fault::FollowerLink,
];

/// More faults under heavy load, with `--long`.
const LONG_FAULTS: [Fault; 7] = [
    Fault::Leader(Part::Log, Trouble::Full),
    Fault::Leader(Part::Store, Trouble::Full),
    Fault::Leader(Part::Store, Trouble::Failing),
    Fault::Follower(Part::Log, Trouble::Hung),
    Fault::Follower(Part::Store, Trouble::Hung),
    Fault::Follower(Part::Log, Trouble::SLOW),
    Fault::Follower(Part::Store, Trouble::SLOW),
];

const fn all_slow(members: u32, sync_millis: u64) -> Fault {
    Fault::AllSlow {
        members,
        sync_millis,
    }
}

pub fn cases(flags: &Flags) -> Vec<Case> {
    let case = |name: &str, trials: Vec<Trial>| {
        let steps = async move |options: &Options, tally: &mut Tally| {
            side_by_side::run(options, &trials, tally, run_trial);
            Ok(())
        };
        scenario(name, steps).needs("root and FUSE", flags.has_volumes())
    };
    let light = LIGHT_FAULTS.map(|fault| Trial(fault, LIGHT));
    let heavy = if flags.long { LONG } else { HEAVY };
    let mut cases = vec![case("light load", light.to_vec())];
    for &fault in HEAVY_FAULTS
        .iter()
        .chain(LONG_FAULTS.iter().filter(|_| flags.long))
    {
        cases.push(case(&fault.to_string(), vec![Trial(fault, heavy)]));
    }
    cases
}

async fn run_trial(options: &Options, trial: &Trial, tally: &mut Tally) -> anyhow::Result<String> {
    let Trial(fault, load) = *trial;
    let members = if let Fault::AllSlow { members, .. } = fault {
        members
    } else {
        3
    };
    let setup = Setup {
        uses_relays: matches!(fault, Fault::FollowerLink),
        ..Setup::timed(options, members)
    };
    let mut cluster = Cluster::start(options, &setup, &options.directory).await?;
    wait_for_spare_segments(&cluster, options).await?;
    let (term, leader) = progress::wait_for_leader(&cluster).await?;
    let victim = inject(fault, &cluster, leader);
    tally.note(format!("m{leader} is the leader in term {term}"));
    let mut healthy = cluster.connect()?;
    healthy.retain(|connection| Some(connection.member as usize) != victim);
    let mut bounds = Bounds::new(&cluster, LIMITS);
    if let (Some(victim), Fault::Leader(..) | Fault::Follower(..)) = (victim, fault) {
        // Its purges are late, so it begins one more segment before it refuses entries.
        bounds.raise_log_limit(victim, SEGMENT_BYTES >> 20);
    }
    let written = bounds
        .during(&cluster, writers::write(&healthy, load, options.seed))
        .await;
    let last_leadership = progress::wait_for_leader(&cluster).await;
    bounds.settle(&cluster).await;
    if !options.is_etcd() {
        bounds.check(tally);
    }
    let written = written?;
    let longest = written
        .iter()
        .map(|writer| writer.longest_wait)
        .max()
        .unwrap_or_default();
    if victim.is_some() {
        let in_time = options.flags.check_time("a write", longest, FAILOVER_LIMIT);
        tally.outcome("the other members write in time", in_time);
    }
    let (last_term, last_leader) = last_leadership?;
    let elections = last_term - term;
    if let Fault::Leader(..) = fault {
        let stays = Vec::from_iter((last_leader == leader).then_some("it still leads"));
        tally.check("the leader hands over", &stays);
    } else {
        let churn = Vec::from_iter((elections > 1).then(|| format!("{elections} elections")));
        tally.check("the cluster does not churn through elections", &churn);
    }
    let may_exit = matches!(fault, Fault::Leader(_, trouble) if trouble.gives_errors());
    check_recovery(&mut cluster, victim.filter(|_| may_exit), &written, tally).await?;
    let puts: u64 = written.iter().map(|writer| writer.puts).sum();
    Ok(format!(
        "{puts} puts, longest wait {longest:.1?}, {elections} new terms, {}",
        bounds.peaks()
    ))
}

/// A new member of Mainstay first fills a spare segment with zeros. A slow disk would spend the whole
/// test on that.
async fn wait_for_spare_segments(cluster: &Cluster, options: &Options) -> anyhow::Result<()> {
    let is_filled = |path: PathBuf| {
        let data_at_end = |file: File| seek(file, SeekFrom::Data(SEGMENT_BYTES - 1)).is_ok();
        path.is_file() && File::open(&path).is_ok_and(data_at_end)
    };
    wait_async(
        "each log has a whole segment",
        HEAL_TIMEOUT,
        sleep,
        async || {
            let mut logs = cluster.storage.iter().map(|storage| walk(&storage.log));
            Ok(options.is_etcd() || logs.all(|files| files.into_iter().any(is_filled)))
        },
    )
    .await
    .map(drop)
}

/// Returns the one member that has the fault, if there is one.
fn inject(fault: Fault, cluster: &Cluster, leader: usize) -> Option<usize> {
    let follower = (leader + 1) % cluster.members.len();
    match fault {
        Fault::Leader(part, trouble) => {
            cluster.storage[leader].set(part, trouble);
            Some(leader)
        }
        Fault::Follower(part, trouble) => {
            cluster.storage[follower].set(part, trouble);
            Some(follower)
        }
        Fault::FollowerLink => {
            cluster.links.set(leader, follower, SLOW_LINK);
            Some(follower)
        }
        Fault::AllSlow { sync_millis, .. } => {
            let slow = Trouble::Slow {
                sync: Duration::from_millis(sync_millis),
                bytes_per_second: 8 << 20,
            };
            for storage in &cluster.storage {
                storage.set(Part::Log, slow);
                storage.set(Part::Store, slow);
            }
            None
        }
    }
}

/// After the repair, every member must serve and have all writes.
async fn check_recovery(
    cluster: &mut Cluster,
    may_exit: Option<usize>,
    written: &[Written],
    tally: &mut Tally,
) -> anyhow::Result<()> {
    tally.check(
        "only a member that gets errors from its disk exits",
        &cluster.exits(may_exit.as_slice()),
    );
    cluster.recover_from_errors(may_exit.as_slice()).await?;
    for connection in cluster.connect()? {
        let result = writers::check_no_loss(&connection, written).await;
        tally.outcome("the member has all acknowledged writes", result);
    }
    tally.check("no member panicked or differs", &cluster.fatal_lines());
    Ok(())
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Leader(part, trouble) => write!(formatter, "{trouble} {part} of the leader"),
            Fault::Follower(part, trouble) => write!(formatter, "{trouble} {part} of a follower"),
            Fault::FollowerLink => formatter.write_str("slow link to a follower"),
            Fault::AllSlow {
                members,
                sync_millis,
            } => {
                write!(
                    formatter,
                    "cluster of {members}, each sync takes {sync_millis} ms"
                )
            }
        }
    }
}

impl fmt::Display for Trial {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:", self.0)
    }
}
