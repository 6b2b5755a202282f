//! Random schedules that mix broken links, disks, files and name servers with kills and pauses. Three
//! checkers judge each run: linearizability, progress and bounds.

mod plan;

use std::time::Duration;

use anyhow::Context;
use mainstay_harness::process::POLL;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep};

use super::side_by_side;
use crate::{
    bounds::{self, Bounds, Limits},
    cluster::{Cluster, Setup},
    damage::{self, Damage, Damaged},
    links::has_connected_majority,
    load::LoadConfig,
    name_server::{self, Names},
    options::Options,
    progress,
    session::Session,
    storage::{Layout, walk},
    tally::Tally,
};
use plan::{Fault, Phase};

/// The faults stay until a healthy, connected majority has served. The limit is generous, because the
/// machine may be busy. The suites `patterns` and `disks` check how fast a majority serves.
const PROGRESS_LIMIT: Duration = Duration::from_secs(20);

/// A member with a damaged path must serve or exit within this time.
const DECISION_LIMIT: Duration = Duration::from_secs(20);

/// The load writes less than one MiB.
const LIMITS: Limits = Limits {
    memory: 256,
    log: bounds::LOG_MIB,
    store: 64,
};

/// # Errors
/// Never: the failures are in `tally`.
pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let is_root = options.flags.has_volumes() && name_server::is_available();
    if !is_root {
        println!("skipped: faults of disks and of the name server (they need root and FUSE)");
    }
    side_by_side::run_seeds(options, tally, async |options, tally| {
        run_schedule(options, is_root, tally).await
    });
    Ok(())
}

async fn run_schedule(
    options: &Options,
    is_root: bool,
    tally: &mut Tally,
) -> anyhow::Result<String> {
    let mut random = StdRng::seed_from_u64(options.seed);
    let members = if random.random_bool(0.25) { 5 } else { 3 };
    let mut setup = Setup {
        uses_relays: true,
        has_own_ports: true,
        layout: if is_root {
            Layout::Volumes
        } else {
            Layout::LogApart
        },
        names: is_root.then_some(Names::InHostsFile),
        ..Setup::without_mounts(members)
    };
    if random.random_bool(0.5) {
        // The store is flushed often, and a member that is behind needs a snapshot.
        setup.flags = vec![
            "--snapshot-count=50".into(),
            "--snapshot-catchup-entries=20".into(),
        ];
    }
    let load = LoadConfig {
        leases: true,
        watchers: 1,
        ..LoadConfig::light()
    };
    let mut session = Session::start(options, "run", &setup, load, &mut random).await?;
    save_older_copies(&mut session.cluster)?;
    let mut bounds = Bounds::new(&session.cluster, LIMITS);
    let deadline = Instant::now() + Duration::from_secs(options.flags.seconds);
    let mut phases = 0;
    while Instant::now() < deadline && tally.failed == 0 {
        let phase = Phase::draw(members as usize, is_root, &mut random);
        let start = session.recorder.now();
        let result = run_phase(&mut session, &phase, &mut bounds, tally).await;
        session.recorder.add_fault(&phase.to_string(), start);
        tally.outcome("all members serve after the repair", result);
        phases += 1;
    }
    bounds.settle(&session.cluster).await;
    if !options.is_etcd() {
        bounds.check(tally);
    }
    let answered = session.finish(tally).await?.history.answered().count();
    Ok(format!(
        "{members} members, {phases} phases, {answered} answered requests, {}",
        bounds.peaks()
    ))
}

async fn run_phase(
    session: &mut Session,
    phase: &Phase,
    bounds: &mut Bounds,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let cluster = &mut session.cluster;
    let (count, leader) = (cluster.members.len(), cluster.leader().await.unwrap_or(0));
    let member = |position: usize| (leader + position) % count;
    let seconds = session.recorder.now() as f64 / 1e9;
    tally.note(format!("{seconds:5.1} s, A is m{leader}: {phase}"));
    let (mut unhealthy, mut may_exit, mut refused) = (Vec::new(), Vec::new(), None);
    for &(position, fault) in &phase.members {
        let victim = member(position);
        match fault {
            Fault::Kill => cluster.members[victim].kill()?,
            Fault::Pause => cluster.members[victim].pause()?,
            Fault::Disk(part, trouble) => {
                cluster.storage[victim].set(part, trouble);
                may_exit.extend(trouble.gives_errors().then_some(victim));
            }
            Fault::File(damage, choice) => {
                refused = start_damaged(cluster, victim, damage, choice, tally).await?;
                if refused.is_none() {
                    continue;
                }
            }
        }
        unhealthy.push(victim);
    }
    if let Some((pattern, kind)) = &phase.links {
        for &(from, to) in &pattern.broken {
            cluster.links.set(member(from), member(to), *kind);
        }
    }
    if let Some((server, answers)) = cluster.name_server.as_ref().zip(phase.name_server) {
        server.set(answers);
    }
    bounds.during(cluster, sleep(phase.time)).await;
    if has_connected_majority(count, |a, b| {
        !unhealthy.contains(&a) && cluster.links.is_whole(a, b)
    }) {
        let served = progress::wait_for_majority(session, PROGRESS_LIMIT);
        let served = bounds.during(&session.cluster, served).await;
        tally.outcome("a healthy, connected majority serves", served.map(drop));
    }
    let exits = session.cluster.exits(&may_exit);
    tally.check("only a member that gets errors from its disk exits", &exits);
    refused.map(Damaged::undo).transpose()?;
    session.cluster.recover_from_errors(&may_exit).await
}

/// Copies the data directory of each member, without the log.
fn save_older_copies(cluster: &mut Cluster) -> anyhow::Result<()> {
    for (member, storage) in cluster.members.iter_mut().zip(&cluster.storage) {
        member.pause()?;
        damage::copy(&storage.data, &storage.data.with_extension("older"))?;
        member.resume()?;
    }
    Ok(())
}

/// Kills the member, damages one path and starts it. Returns the damage if the member refuses it.
///
/// The log is never replaced by an older copy: a member cannot always notice that by itself.
async fn start_damaged(
    cluster: &mut Cluster,
    victim: usize,
    damage: Damage,
    choice: u32,
    tally: &mut Tally,
) -> anyhow::Result<Option<Damaged>> {
    let (member, storage) = (&mut cluster.members[victim], &cluster.storage[victim]);
    member.kill()?;
    let older = |path: &std::path::Path| {
        let name = path.strip_prefix(&storage.data).ok()?;
        Some(storage.data.with_extension("older").join(name)).filter(|older| older.exists())
    };
    let mut paths = Vec::from_iter(storage.roots().into_iter().flat_map(walk));
    paths.retain(|path| damage != Damage::Older || older(path).is_some());
    let path = paths.get(choice as usize % paths.len().max(1));
    let path = path.context("the member has no files")?;
    let aside = storage.data.with_extension("aside");
    let damaged = damage.apply(path, &older(path).unwrap_or_default(), &aside)?;
    member.start()?;
    let deadline = Instant::now() + DECISION_LIMIT;
    while member.exit_status().is_none() && Instant::now() < deadline {
        if member.is_serving()? {
            tally.note(format!(
                "m{victim} serves although {} is {damage}",
                path.display()
            ));
            return Ok(None);
        }
        sleep(POLL).await;
    }
    member.kill()?;
    let check = format!(
        "m{victim} says what to do when {} is {damage}",
        path.display()
    );
    tally.outcome(&check, damage::check_advice(member));
    Ok(Some(damaged))
}
