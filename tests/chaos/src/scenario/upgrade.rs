//! Replaces the members of the previous release one by one under load, goes back, and upgrades again.
//! The module `full_stop` upgrades older releases, and `frozen` opens the data of each release.

mod archive;
mod backup;
mod content;
mod frozen;
mod full_stop;
mod replicas;
mod standbys;
mod stores;

use std::{path::Path, time::Duration};

use mainstay_harness::{member::Member, process::wait_async};
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::sleep;
use xtask::release::{self, BEFORE_PREVIOUS, FIRST, PREVIOUS};

use super::{
    Case, scenario,
    stores::{create, enable_auth},
};
use crate::{
    cluster::{Cluster, Setup},
    load::LoadConfig,
    options::{Flags, Options},
    recorder::Recorder,
    session::Session,
    stores::ROOT,
    tally::Tally,
};

const LIMIT: Duration = Duration::from_secs(90);
/// The clients write this many revisions in each state of the cluster.
const REVISIONS: i64 = 40;

pub fn cases(_: &Flags) -> Vec<Case> {
    let mut cases = frozen::cases();
    let mut add = |commit, case| cases.push(release::with_server(commit, case));
    for (name, store) in [("rolling", None), ("rolling with a store", Some("a"))] {
        let steps =
            async move |options: &Options, tally: &mut Tally| rolling(store, options, tally).await;
        add(PREVIOUS, scenario(name, steps));
    }
    for commit in [FIRST, BEFORE_PREVIOUS] {
        let steps = async move |options: &Options, tally: &mut Tally| {
            full_stop::run(commit, options, tally).await
        };
        add(commit, scenario(&format!("full stop from {commit}"), steps));
    }
    let name = "an empty majority beside an older member";
    add(BEFORE_PREVIOUS, scenario(name, full_stop::empty_majority));
    cases
}

/// The clients use `store`, which the previous release creates, or else the default store.
async fn rolling(store: Option<&str>, options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let old = release::server(PREVIOUS)?;
    let new = options.bin.clone();
    let old_options = Options {
        bin: old.clone(),
        ..options.clone()
    };
    let setup = Setup {
        // The log is so short that a stopped member soon needs a snapshot.
        flags: vec![
            "--snapshot-count=2".to_owned(),
            "--snapshot-catchup-entries=10".to_owned(),
        ],
        has_certificates: store.is_some(),
        ..Setup::without_mounts(3)
    };
    let config = LoadConfig {
        watchers: 2,
        ..LoadConfig::default()
    };
    let mut random = StdRng::seed_from_u64(options.seed);
    let directory = options.directory.join("run");
    let mut cluster = Cluster::start(&old_options, &setup, &directory).await?;
    if let Some(store) = store {
        enable_auth(&cluster).await?;
        create(&cluster, store).await?;
        // After this, each member knows the store.
        cluster.recover().await?;
        cluster.act_as(store)?;
    }
    let recorder = Recorder::default();
    let mut session = Session::on(cluster, options, directory, recorder, config, &mut random)?;
    if store.is_some() {
        // Only root may move the leader.
        session.cluster.act_as(ROOT)?;
    }
    wait_for_writes(&session).await?;
    for (direction, program) in [
        ("upgrade", &new),
        ("way back", &old),
        ("second upgrade", &new),
    ] {
        let start = session.recorder.now();
        let rolled = roll(&mut session, program).await;
        // Each new leader gives the leases their full time again.
        session.recorder.add_fault(direction, start);
        let name = format!("{direction}: both releases lead, follow and send a snapshot");
        if !tally.outcome(&name, rolled) {
            break;
        }
    }
    if let Some(store) = store {
        session.cluster.act_as(store)?;
    }
    // The checkers find each acknowledged write that is missing in the events of a member.
    session.finish(tally).await?;
    Ok(())
}

/// Restarts each member with `program`.
async fn roll(session: &mut Session, program: &Path) -> anyhow::Result<()> {
    // The first member gets a snapshot from the other release, and then leads that release.
    let installed = |member: &Member| count(member, "installing a snapshot");
    session.cluster.members[0].stop()?;
    let before = installed(&session.cluster.members[0]);
    wait_for_compacted_logs(session).await?;
    restart(session, 0, program).await?;
    let has_snapshot = installed(&session.cluster.members[0]) > before;
    anyhow::ensure!(has_snapshot, "the first member needed no snapshot");
    make_leader(session, 0).await?;

    // The second member has entries that are only in its log.
    session.cluster.members[1].kill()?;
    restart(session, 1, program).await?;

    // The last member leads until it stops.
    make_leader(session, 2).await?;
    session.cluster.members[2].stop()?;
    restart(session, 2, program).await
}

async fn restart(session: &mut Session, index: usize, program: &Path) -> anyhow::Result<()> {
    session.cluster.members[index].program = program.to_owned();
    session.cluster.recover().await?;
    wait_for_writes(session).await?;
    // Each release loses its leader among each mix of followers.
    for leader in [0, 2] {
        make_leader(session, leader).await?;
        session.cluster.members[leader].kill()?;
        wait_for_writes(session).await?;
        session.cluster.recover().await?;
    }
    Ok(())
}

pub(super) async fn wait_for_writes(session: &Session) -> anyhow::Result<()> {
    let goal = session.recorder.revision() + REVISIONS;
    let has_grown = async || Ok(session.recorder.revision() >= goal);
    wait_async("the clients write", LIMIT, sleep, has_grown).await?;
    Ok(())
}

/// Waits until the running members have removed entries that the stopped first member lacks.
async fn wait_for_compacted_logs(session: &Session) -> anyhow::Result<()> {
    wait_for_writes(session).await?;
    let compactions =
        |index: usize| count(&session.cluster.members[index], "compacted the raft log");
    // The first compaction may have begun before the writes.
    let goals = [1, 2].map(|index| (index, compactions(index) + 2));
    let are_compacted = async || {
        Ok(goals
            .iter()
            .all(|(index, goal)| compactions(*index) >= *goal))
    };
    wait_async("the logs are compacted", LIMIT, sleep, are_compacted).await?;
    Ok(())
}

async fn make_leader(session: &Session, index: usize) -> anyhow::Result<()> {
    session.cluster.make_leader(index, LIMIT).await?;
    wait_for_writes(session).await
}

fn count(member: &Member, message: &str) -> usize {
    member.log_lines(|line| line.contains(message)).len()
}
