//! The members know each other by host names. The name server becomes slow or silent, and then the
//! leader dies. The others must elect a new leader, and the old one must be able to come back.

use std::{fmt, time::Duration};

use anyhow::Context;
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::sleep;

use super::side_by_side;
use crate::{
    cluster::{FAILOVER_LIMIT, HEAL_TIMEOUT, Setup},
    load::LoadConfig,
    name_server::{Answers, Names},
    options::Options,
    progress,
    session::Session,
    tally::Tally,
};

/// After this time, the records that the members got before the fault have expired.
const CACHE_TIME: Duration = Duration::from_millis(1500);

struct Variant(Names, Answers);

const VARIANTS: [Variant; 3] = [
    Variant(Names::InHostsFile, Answers::Never),
    Variant(Names::InHostsFile, Answers::After(Duration::from_secs(3))),
    Variant(
        Names::InNameServer,
        Answers::After(Duration::from_millis(300)),
    ),
];

/// # Errors
/// Never: the failures are in `tally`.
pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    side_by_side::run(options, &VARIANTS, tally, run_variant);
    Ok(())
}

async fn run_variant(
    options: &Options,
    variant: &Variant,
    tally: &mut Tally,
) -> anyhow::Result<String> {
    let setup = Setup {
        names: Some(variant.0),
        ..Setup::timed(options, 3)
    };
    let mut random = StdRng::seed_from_u64(options.seed);
    let mut session =
        Session::start(options, "run", &setup, LoadConfig::light(), &mut random).await?;
    let name_server = session.cluster.name_server.as_ref();
    name_server.context("no name server")?.set(variant.1);
    sleep(CACHE_TIME).await;
    let (_, leader) = progress::wait_for_leader(&session.cluster).await?;
    session.cluster.members[leader].kill()?;
    let failover = progress::wait_for_majority(&session, HEAL_TIMEOUT).await;
    let summary = failover
        .as_ref()
        .map_or_else(|_| String::new(), |time| format!("failover in {time:.1?}"));
    let flags = &options.flags;
    let in_time = failover.and_then(|took| flags.check_time("the failover", took, FAILOVER_LIMIT));
    if tally.outcome("the other members elect a leader", in_time) {
        session.cluster.members[leader].start()?;
        let serving = session.cluster.wait_healthy(HEAL_TIMEOUT).await;
        tally.outcome("the old leader starts and serves", serving);
    }
    session.finish(tally).await?;
    Ok(summary)
}

impl fmt::Display for Variant {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = match self.0 {
            Names::InHostsFile => "/etc/hosts",
            Names::InNameServer => "DNS",
        };
        write!(formatter, "names in {place}, {}:", self.1)
    }
}
