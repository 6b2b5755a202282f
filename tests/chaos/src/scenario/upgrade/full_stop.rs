//! Upgrades a cluster that is too old for a rolling upgrade. First an administrator tries it on one member, in several ways.

use std::{fs, process::Command};

use anyhow::ensure;
use mainstay_harness::{command, member::Member, process::wait_async};
use mainstay_intent::reason::OLDER_MEMBER;
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::sleep;
use xtask::release;

use super::{LIMIT, wait_for_writes};
use crate::{
    cluster::{Cluster, Setup},
    load::LoadConfig,
    options::Options,
    recorder::Recorder,
    session::Session,
    tally::Tally,
};

const FORCE: &str = "--force-new-cluster";

pub async fn run(commit: &str, options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let (old, new) = (release::server(commit)?, &options.bin);
    let directory = options.directory.join("run");
    let mut cluster = Cluster::prepare(options, &Setup::without_mounts(3), &directory)?;
    for member in &mut cluster.members {
        member.program.clone_from(&old);
        // The first release does not have this flag.
        member.drop_flag("--client-threads");
    }
    cluster.recover().await?;
    let mut random = StdRng::seed_from_u64(options.seed);
    let (recorder, load) = (Recorder::default(), LoadConfig::default());
    let mut session = Session::on(cluster, options, directory, recorder, load, &mut random)?;
    wait_for_writes(&session).await?;

    let start = session.recorder.now();
    let member = &mut session.cluster.members[0];
    member.stop()?;
    member.program.clone_from(new);
    let content = inspect(member)?;
    let refused = meet_older_members(member).await;
    tally.outcome("one upgraded member names the older ones", refused);
    // The first release does not answer the question of a forced start.
    if commit != release::FIRST {
        member.set_flags([FORCE.to_owned()]);
        let refused = meet_older_members(member).await;
        tally.outcome("it cannot be forced beside them", refused);
        member.drop_flag(FORCE);
    }
    let unchanged = super::frozen::differences(&inspect(member)?, &content);
    tally.check("its log and its store are unchanged", &unchanged);

    member.program = old;
    let recovered = session.cluster.recover().await;
    tally.outcome("it serves again with its release", recovered);
    wait_for_writes(&session).await?;

    // The first member has entries that are only in its log.
    session.cluster.members[0].kill()?;
    for member in &mut session.cluster.members {
        member.stop()?;
        member.program.clone_from(new);
        // The first release may panic while it stops, which says nothing about this build.
        fs::rename(&member.log, member.log.with_extension("old"))?;
    }
    session.cluster.recover().await?;
    wait_for_writes(&session).await?;
    // Each new leader gives the leases their full time again.
    session.recorder.add_fault("full stop", start);
    // The checkers find each acknowledged write that is missing in the events of a member.
    session.finish(tally).await?;
    Ok(())
}

/// Two members lose their data, and come back with this build. The third one has the data, but cannot tell them.
pub async fn empty_majority(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let old = Options {
        bin: release::server(release::BEFORE_PREVIOUS)?,
        ..options.clone()
    };
    let mut cluster = Cluster::start(&old, &Setup::without_mounts(3), &options.directory).await?;
    for member in &mut cluster.members[..2] {
        member.kill()?;
        fs::remove_dir_all(member.data())?;
        member.program.clone_from(&options.bin);
        member.set_flags(["--accept-absent-founders".to_owned()]);
    }
    cluster.heal()?;
    let founder = &cluster.members[1];
    let only_older = format!(r#""absent":"{}="#, cluster.members[2].name);
    let waits = async || Ok(founder.log_since_start()?.contains(&only_older));
    let waited = wait_async("a majority of founders waits", LIMIT, sleep, waits).await;
    tally.outcome("they found no second cluster", waited.map(drop));
    cluster.members[2].kill()?;
    let served = cluster.wait_serving(&[0, 1], LIMIT).await;
    tally.outcome("they found one when the older member has stopped", served);
    Ok(())
}

/// Starts the member, waits for its message, and stops it.
async fn meet_older_members(member: &mut Member) -> anyhow::Result<()> {
    member.start()?;
    let has_message = async || Ok(member.log_since_start()?.contains(OLDER_MEMBER));
    let waited = wait_async(
        "the member reports the older ones",
        LIMIT,
        sleep,
        has_message,
    )
    .await;
    member.stop()?;
    waited?;
    let log = member.log_since_start()?;
    ensure!(
        !log.contains("ready to serve") && !log.contains("panicked"),
        "{log}"
    );
    Ok(())
}

fn inspect(member: &Member) -> anyhow::Result<String> {
    let part = |part: &str| {
        let mut inspect = Command::new(&member.program);
        command::output(
            inspect
                .args(["inspect", part, "--data-dir"])
                .arg(member.data()),
        )
    };
    Ok(part("wal")? + &part("db")?)
}
