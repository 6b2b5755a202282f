//! The checkers must find each planted fault of a switch, and nothing in the same scenario without a fault.

use std::{fmt, path::Path, time::Duration};

use anyhow::{Context, Result};
use mainstay_harness::process::wait_async;
use mainstay_model::{Outcome, Request, Rule};
use tokio::time::sleep;

use super::{LIMIT, command::STOP_WAITS, find_etcd, follow, pair::Pair, plan::Move, side::Side};
use crate::{
    cluster::DEFAULT_ELECTION_TIMEOUT, lock::Lock, options::Options, scenario::side_by_side,
    session::Findings, tally::Tally,
};

/// An early expiry is proved only if a client sees it within this time after the last renewal.
const TTL: Duration = Duration::from_secs(7);

struct Planted {
    /// Empty for the run without a fault.
    name: &'static str,
    is_in_members: bool,
    /// The history must break one of them.
    rules: &'static [Rule],
}

const ALL: [Planted; 4] = [
    Planted {
        name: "",
        is_in_members: true,
        rules: &[],
    },
    Planted {
        name: "lease-expires-in-standby",
        is_in_members: true,
        rules: &[Rule::LeaseEarly],
    },
    Planted {
        name: "no-fence",
        is_in_members: false,
        rules: &[Rule::Timeline, Rule::Ownership],
    },
    Planted {
        name: "open-while-etcd-runs",
        is_in_members: false,
        rules: &[Rule::RealTime],
    },
];

impl fmt::Display for Planted {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if self.name.is_empty() {
            "no fault"
        } else {
            self.name
        })
    }
}

pub async fn run(options: &Options, tally: &mut Tally) -> Result<()> {
    let etcd = find_etcd()?;
    let options = Options {
        bin: options.planted_bin.clone(),
        ..options.clone()
    };
    side_by_side::run(&options, &ALL, tally, async |options, planted, tally| {
        if planted.rules.is_empty() {
            let findings = expose(options, &etcd, planted, tally).await?;
            return Ok(format!("{} violations", findings.violations.len()));
        }
        let violations = expose(options, &etcd, planted, &mut Tally::quiet())
            .await?
            .violations;
        let found = violations
            .iter()
            .find(|violation| planted.rules.contains(&violation.rule));
        let found = found.with_context(|| {
            format!("the checkers have missed the fault, and found {violations:?}")
        })?;
        tally.check::<&str>("the checkers find the fault", &[]);
        Ok(format!("found: {:.130}", found.to_string()))
    });
    Ok(())
}

async fn expose(
    options: &Options,
    etcd: &Path,
    planted: &Planted,
    tally: &mut Tally,
) -> Result<Findings> {
    // A single member has no elections, which would give the leases their full time.
    let mut pair = Pair::start(options, etcd, Move::EtcdToCluster, 1).await?;
    let environment = match planted.is_in_members {
        true => &mut pair.target.cluster.members[0].environment,
        false => &mut pair.environment,
    };
    environment.push(("MAINSTAY_PLANTED_FAULT".to_owned(), planted.name.to_owned()));
    let mut lock = Lock::take(&mut pair.session, TTL).await?;
    let mut run = follow::copy(&mut pair, &[]).await?;
    if planted.is_in_members {
        // The standby sees no renewal, so its timer of the lock runs out. A new leader has added an election timeout.
        sleep(TTL + DEFAULT_ELECTION_TIMEOUT).await;
    }
    // It would copy the writes that a missing fence lets through.
    run.kill().await?;

    let mut switch = pair.command("switch", None).await?;
    if switch.reaches(STOP_WAITS).await? {
        send(&pair, &pair.source, |value| Request::put("probe", value)).await?;
        lock.stop_renewals().await?;
        pair.source.stop_etcd()?;
        switch.confirm_stop()?;
    }
    switch.succeed().await?;
    pair.client(&pair.target)?
        .insist(|value| Request::put("probe", value))
        .await?;
    send(&pair, &pair.source, |_| Request::get("probe")).await?;
    pair.source.stop_etcd()?;
    pair.turn();
    lock.pass_on(!planted.is_in_members).await?;
    pair.finish(tally).await
}

/// Records a request that has certainly succeeded or failed. Only the checkers decide which is right.
async fn send(pair: &Pair, side: &Side, request: fn(&str) -> Request) -> Result<()> {
    let mut client = pair.client(side)?;
    let is_certain = async || {
        let outcome = client.call(request(&client.next_value())).await;
        Ok(!matches!(outcome, Outcome::Unknown { .. }))
    };
    wait_async("a request has a certain outcome", LIMIT, sleep, is_certain)
        .await
        .map(drop)
}
