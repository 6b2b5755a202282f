//! Kills members, pauses them and cuts their power while clients send requests. The seed determines the schedule.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use mainstay_model::{History, Request};
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::Instant;

use crate::{
    cluster::Setup, faults, load::LoadConfig, options::Options, session::Session, tally::Tally,
};

/// Even a slow machine reaches this rate, on average over the run.
const MIN_RESPONSES_PER_SECOND: usize = 10;

/// Runs of at least this length must contain every kind of fault.
const ALL_KINDS_SECONDS: u64 = 90;

/// # Errors
/// If the scenario cannot run on this machine.
pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    if !options.can_mount {
        println!("skipped: power cuts (mounting a file system needs root)");
    }
    let mut random = StdRng::seed_from_u64(options.seed);
    let setup = Setup {
        members: options.flags.members,
        ..Setup::default()
    };
    let config = LoadConfig::default();
    let mut session = Session::start(options, "run", &setup, config, &mut random).await?;
    let deadline = Instant::now() + Duration::from_secs(options.flags.seconds);
    let recorder = Arc::clone(&session.recorder);
    let injected = faults::run(
        &mut session.cluster,
        &recorder,
        options.can_mount,
        deadline,
        expected_kinds(options) > 0,
        &mut random,
    )
    .await;
    let mut kinds: BTreeMap<&str, usize> = BTreeMap::new();
    for fault in injected.iter().flatten() {
        *kinds.entry(fault.name()).or_default() += 1;
    }
    println!("{kinds:?}");
    let recovered = injected.map(drop);
    tally.outcome("the cluster recovered after every fault", recovered);
    let findings = session.finish(tally).await?;
    let missing = missing_operations(&findings.history, options, kinds.len());
    tally.check("the run contains enough operations and faults", &missing);
    Ok(())
}

/// Describes each count of operations or faults that is too low for the length of the run. This check is
/// necessary because an empty history would pass all checkers.
fn missing_operations(history: &History, options: &Options, kind_count: usize) -> Vec<String> {
    let operations = history.operations.iter();
    let unknown = operations.filter(|op| op.is_unknown()).count();
    let answered = history.answered().map(|(operation, _)| &operation.request);
    let renewals = answered.filter(|request| matches!(request, Request::LeaseKeepAlive { .. }));
    let replies = || history.watchers.iter().flat_map(|watcher| &watcher.replies);
    let events = replies().map(|reply| reply.events.len()).sum();
    let progress = replies().filter(|reply| reply.is_progress()).count();
    let seconds = options.flags.seconds as usize;
    let min_count = seconds * MIN_RESPONSES_PER_SECOND;
    let counts = [
        ("answered operations", history.answered().count(), min_count),
        ("unknown outcomes", unknown, kind_count),
        ("watch events", events, seconds * 20),
        ("progress responses", progress, seconds),
        ("lease renewals", renewals.count(), seconds / 4),
        ("kinds of fault", kind_count, expected_kinds(options)),
    ];
    let too_few = counts.into_iter().filter(|(_, count, min)| count < min);
    too_few
        .map(|(what, count, min)| format!("{count} {what}, expected at least {min}"))
        .collect()
}

/// How many kinds of faults the run must contain: all that are possible on this machine, or 0 for a short
/// run.
fn expected_kinds(options: &Options) -> usize {
    let is_long = options.flags.seconds >= ALL_KINDS_SECONDS && options.flags.members > 1;
    match (is_long, options.can_mount) {
        (false, _) => 0,
        (true, false) => 6,
        (true, true) => 8,
    }
}
