//! Planted faults: deliberate bugs in the server that the checkers must detect.
//!
//! They prove that the tests can fail. A server built with the feature `planted-faults` reads
//! `MAINSTAY_PLANTED_FAULT` and then has one bug. For each bug there is a scenario that exposes it. The
//! scenario runs twice: without the fault it must pass, and with the fault it must fail for the right
//! reason. etcd has no build with planted faults, but the test can cause two of the faults from outside: with
//! a flag that disables fdatasync, and with reads that are sent as serializable.

use std::{sync::Arc, time::Duration};

use anyhow::bail;
use mainstay_model::{Range, Request, Rule, Watcher};
use mainstay_proto::etcdserverpb as pb;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{task::JoinSet, time::sleep};

use super::{Case, application, scenario, stores};
use crate::{
    client::Client,
    cluster::Setup,
    faults::{self, Fault},
    load::LoadConfig,
    options::{Flags, Options},
    session::{Findings, Session},
    tally::Tally,
    watch_load,
};

/// One planted fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Planted {
    /// A write is acknowledged before its log record is on the disk.
    AckBeforeFsync,
    /// A linearizable read returns the member's own applied state.
    ReadWithoutReadIndex,
    /// The store commits the applied index separately from the effects of the log entry.
    AppliedIndexApart,
    /// A progress response is sent before queued events.
    ProgressBeforeEvents,
    /// The writes of all stores go to one of them.
    StoreIdIgnored,
    /// A member without a leader invites the client to repeat a write that it still sends.
    UnknownAsNotApplied,
}

const ALL: [Planted; 6] = [
    Planted::AckBeforeFsync,
    Planted::ReadWithoutReadIndex,
    Planted::AppliedIndexApart,
    Planted::ProgressBeforeEvents,
    Planted::StoreIdIgnored,
    Planted::UnknownAsNotApplied,
];

/// The number of power cuts in [`cut_power`]. [`kill_during_flush`] has twice as many kills.
const ROUNDS: u32 = 5;

/// How long the clients of three stores write.
const STORES_SECONDS: u64 = 5;

/// The number of attempts to get a stale read.
const READ_ROUNDS: u32 = 12;

/// The time limit of a read. It includes the time for which the member is paused.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// Ids of additional clients. There are six readers and six progress watchers, with consecutive ids.
const FIRST_READER: u32 = 100;
const WRITER: u32 = 99;
const FIRST_PROGRESS_WATCHER: u32 = 120;

impl Planted {
    fn name(self) -> &'static str {
        match self {
            Planted::AckBeforeFsync => "ack-before-fsync",
            Planted::ReadWithoutReadIndex => "read-without-read-index",
            Planted::AppliedIndexApart => "applied-index-apart",
            Planted::ProgressBeforeEvents => "progress-before-events",
            Planted::StoreIdIgnored => "store-id-ignored",
            Planted::UnknownAsNotApplied => "unknown-as-not-applied",
        }
    }

    fn needs_mounts(self) -> bool {
        self == Planted::AckBeforeFsync
    }

    /// Whether the scenario can cause this fault in etcd from outside.
    fn works_with_etcd(self) -> bool {
        matches!(
            self,
            Planted::AckBeforeFsync | Planted::ReadWithoutReadIndex
        )
    }

    /// Whether the findings contain a failure that this fault can cause. Failures of other kinds do not count:
    /// they would be a coincidence or an error in the scenario.
    fn explains(self, findings: &Findings) -> bool {
        let violates = |rules: &[Rule]| {
            let mut violations = findings.violations.iter();
            violations.any(|violation| rules.contains(&violation.rule))
        };
        let has_lost_data = violates(&[
            Rule::Timeline,
            Rule::Ownership,
            Rule::UnknownWrite,
            Rule::Orphan,
        ]) || !findings.converged;
        match self {
            Planted::AckBeforeFsync => has_lost_data || violates(&[Rule::RealTime]),
            Planted::ReadWithoutReadIndex => violates(&[Rule::RealTime]),
            // A member may refuse to start because its applied index does not match its data. Then the members do
            // not converge, so `has_lost_data` is true in this case too.
            Planted::AppliedIndexApart => has_lost_data,
            Planted::ProgressBeforeEvents => violates(&[Rule::WatchBookmarkable]),
            Planted::StoreIdIgnored | Planted::UnknownAsNotApplied => {
                violates(&[Rule::Ownership, Rule::UnknownWrite, Rule::Orphan])
            }
        }
    }
}

pub fn cases(flags: &Flags) -> Vec<Case> {
    let cases = ALL.into_iter().map(|planted| {
        let steps = async move |options: &Options, tally: &mut Tally| {
            check_detection(options, planted, tally).await
        };
        scenario(planted.name(), steps).needs("root", flags.can_mount() || !planted.needs_mounts())
    });
    cases.collect()
}

/// Runs the scenario without and with the fault.
async fn check_detection(
    options: &Options,
    planted: Planted,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let name = planted.name();
    if options.is_etcd() && !planted.works_with_etcd() {
        bail!("etcd has no build with planted faults");
    }
    println!("--- {name}: without the fault, must pass");
    let options = Options {
        bin: options.planted_bin.clone(),
        ..options.clone()
    };
    let mut tally_without_fault = Tally::default();
    run_scenario(&options, planted, false, &mut tally_without_fault).await?;
    println!("--- {name}: with the fault, must fail");
    let mut tally_with_fault = Tally {
        expects_failure: true,
        ..Tally::default()
    };
    let findings = run_scenario(&options, planted, true, &mut tally_with_fault).await?;
    println!("---");
    let result = tally_without_fault.result();
    tally.outcome(&format!("{name}: passes without the fault"), result);
    let detection = match planted.explains(&findings) {
        true => Ok(()),
        false => Err(format!(
            "not detected: {} checks failed, but none because of this fault",
            tally_with_fault.failed
        )),
    };
    tally.outcome(&format!("{name}: is detected"), detection);
    Ok(())
}

async fn run_scenario(
    options: &Options,
    planted: Planted,
    with_fault: bool,
    tally: &mut Tally,
) -> anyhow::Result<Findings> {
    let mut random = StdRng::seed_from_u64(options.seed);
    let mut setup = Setup {
        members: options.flags.members,
        ..Setup::default()
    };
    if with_fault {
        let (variable, fault) = ("MAINSTAY_PLANTED_FAULT", planted.name());
        setup.environment.push((variable.into(), fault.into()));
    }
    if planted == Planted::AckBeforeFsync {
        // With only one member, no other member can restore a lost write.
        setup.members = 1;
        if with_fault && options.is_etcd() {
            setup.flags.push("--unsafe-no-fsync".to_owned());
        }
    }
    let config = LoadConfig {
        pause: 3,
        leases: false,
        compaction: false,
        ..LoadConfig::default()
    };
    let name = format!(
        "{}-{}",
        planted.name(),
        if with_fault { "on" } else { "off" }
    );
    if planted == Planted::StoreIdIgnored {
        let config = LoadConfig {
            clients: 2,
            watchers: 0,
            ..config
        };
        let mut findings =
            stores::run(options, &name, setup, config, STORES_SECONDS, tally).await?;
        return Ok(findings.swap_remove(0));
    }
    if planted == Planted::UnknownAsNotApplied {
        return application::with_cut_follower(options, &name, setup, tally).await;
    }
    let mut session = Session::start(options, &name, &setup, config, &mut random).await?;
    let result = match planted {
        Planted::AckBeforeFsync => cut_power(&mut session).await,
        Planted::ReadWithoutReadIndex => {
            let send_serializable = with_fault && options.is_etcd();
            read_after_pauses(&mut session, send_serializable, &mut random).await
        }
        Planted::AppliedIndexApart => kill_during_flush(&mut session, &mut random).await,
        Planted::ProgressBeforeEvents => request_progress(&mut session).await,
        Planted::StoreIdIgnored | Planted::UnknownAsNotApplied => Ok(()),
    };
    // With the fault the cluster may never recover. Then only the history until this point is checked.
    tally.outcome("the scenario was completed", result);
    session.finish(tally).await
}

/// Repeated power cuts of all members under load.
async fn cut_power(session: &mut Session) -> anyhow::Result<()> {
    let all: Vec<usize> = (0..session.cluster.members.len()).collect();
    // Write the first data to the disk, as a kernel normally does after some time. Without this sync, a server
    // that never syncs would lose even its first entry and could not start.
    for disk in &session.cluster.disks {
        disk.sync()?;
    }
    for _ in 0..ROUNDS {
        sleep(Duration::from_millis(1500)).await;
        let start = session.recorder.now();
        faults::power_cut(&mut session.cluster, &all)?;
        session.cluster.recover().await?;
        session.recorder.add_fault(Fault::PowerCutAll.name(), start);
    }
    Ok(())
}

/// Pauses a follower, writes to the leader, sends reads to the paused follower and resumes it. The follower
/// gets the reads before it has caught up. In some rounds the leader is paused instead, until there is a new
/// leader.
async fn read_after_pauses(
    session: &mut Session,
    send_serializable: bool,
    random: &mut StdRng,
) -> anyhow::Result<()> {
    for round in 0..READ_ROUNDS {
        let Some(leader) = session.cluster.leader().await else {
            continue;
        };
        let count = session.cluster.members.len();
        let follower = (leader + 1 + round as usize) % count;
        let start = session.recorder.now();
        if follower == leader {
            faults::inject(Fault::PauseLeader, &mut session.cluster, random).await?;
            session.cluster.recover().await?;
            session.recorder.add_fault(Fault::PauseLeader.name(), start);
            continue;
        }
        session.cluster.members[follower].pause()?;
        let mut writer = session.client(WRITER, Some(leader))?;
        for number in 0..20 {
            let value = format!("w{round}-{number}");
            writer.call_without_pause(Request::put("k0", &value)).await;
        }
        let readers = start_readers(session, follower, send_serializable)?;
        sleep(Duration::from_millis(50)).await;
        session.cluster.members[follower].resume()?;
        readers.join_all().await;
        let name = Fault::PauseFollower.name();
        session.recorder.add_fault(name, start);
        sleep(Duration::from_millis(random.random_range(100..400))).await;
    }
    Ok(())
}

/// Starts several clients that send linearizable reads of the same key to one member. With
/// `send_serializable`, the reads are sent as serializable but recorded as linearizable. In the history this
/// looks like the planted fault.
fn start_readers(
    session: &Session,
    member: usize,
    send_serializable: bool,
) -> anyhow::Result<JoinSet<()>> {
    let request = Request::Range(Range {
        key: "k0".to_owned(),
        serializable: send_serializable,
        ..Range::default()
    });
    let mut readers = JoinSet::new();
    for id in FIRST_READER..FIRST_READER + 6 {
        let connection = session.cluster.connect()?.swap_remove(member);
        let recorder = Arc::clone(&session.recorder);
        let mut reader = Client::new(id, recorder, vec![connection], READ_TIMEOUT);
        let request = request.clone();
        readers.spawn(async move {
            for _ in 0..3 {
                reader.send(&request, Request::get("k0")).await;
            }
        });
    }
    Ok(readers)
}

/// Makes a member flush its store under load, and kills the member. If the store commits the applied index
/// separately from the effects of the log entry, the flushed data can have one without the other.
async fn kill_during_flush(session: &mut Session, random: &mut StdRng) -> anyhow::Result<()> {
    for round in 0..2 * ROUNDS {
        sleep(Duration::from_millis(random.random_range(600..1500))).await;
        let start = session.recorder.now();
        let victim = round as usize % session.cluster.members.len();
        let mut maintenance = session.cluster.probe(victim).maintenance();
        let defragment = maintenance.defragment(pb::DefragmentRequest {});
        // The response does not matter: the request starts the flush.
        let _ = tokio::time::timeout(Duration::from_millis(300), defragment).await;
        sleep(Duration::from_millis(random.random_range(0..30))).await;
        session.cluster.members[victim].kill()?;
        session.cluster.recover().await?;
        session.recorder.add_fault("kill -9 during a flush", start);
    }
    Ok(())
}

/// Watches all keys on all members and requests progress every 2 ms under load.
async fn request_progress(session: &mut Session) -> anyhow::Result<()> {
    let duration = Duration::from_secs(10);
    for id in FIRST_PROGRESS_WATCHER..FIRST_PROGRESS_WATCHER + 6 {
        let mut connections = session.cluster.connect()?;
        let connection = connections.swap_remove(id as usize % connections.len());
        let recorder = Arc::clone(&session.recorder);
        session.spawn(async move {
            let mut watcher = Watcher {
                client: id,
                member: connection.member,
                key: "\0".to_owned(),
                range_end: "\0".to_owned(),
                start_revision: i64::from(id % 2),
                ..Watcher::default()
            };
            let interval = Duration::from_millis(2);
            // An error ends the watch early. The responses until then are still valid.
            let _ =
                watch_load::follow(&connection, &mut watcher, &recorder, duration, interval).await;
            recorder.add_watcher(watcher);
        });
    }
    sleep(duration).await;
    Ok(())
}
