//! The stories about the loss of a leader.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_model::Request;

use super::{SECOND, bulk, lead, links_of};
use crate::call::is_served;
use crate::load::roles::Kind;
use crate::run::Run;
use crate::trace::now;
use crate::weather::faults::{Fault, HostFault, LinkFault};
use crate::weather::{NewConnections, Power};

/// A put that goes to the lost leader succeeds, and so does every other call of the followers.
pub fn lose_leaders(run: &mut Run, power: Power, limit: Duration) -> Result<()> {
    for _ in 0..6 {
        let leader = run.cluster.leader().context("no leader")?;
        let followers = Vec::from_iter(
            run.cluster
                .hosts()
                .into_iter()
                .filter(|host| *host != leader),
        );
        let since = now();
        run.wait(SECOND / 2)?;
        run.set_faults(vec![Fault::Hosts(HostFault::Power(power), vec![leader])]);
        expect_put(run, followers[0], limit)?;
        run.set_faults(Vec::new());
        run.expect_all_to_serve()?;
        for call in followers
            .iter()
            .flat_map(|host| run.load.calls_on(*host, since))
        {
            ensure!(is_served(&call.outcome), "{call}");
        }
    }
    Ok(())
}

/// The appends never pause, so each leader omits all heartbeats that it may omit. A follower must still learn of a death at once,
/// also after its connections were replaced.
pub fn lose_busy_leaders(run: &mut Run, power: Power, limit: Duration) -> Result<()> {
    // The writers have values of different sizes, so that no two values are equal.
    for writer in 0..6 {
        run.load.add(bulk(writer % 3, u32::MAX, writer, false));
    }
    let term = run.cluster.term();
    for follower in [1, 2] {
        let reset = LinkFault::Firewall(NewConnections::Refused);
        run.set_faults(vec![Fault::Links(reset, vec![(0, follower)])]);
        run.set_faults(Vec::new());
        run.wait(SECOND * 3)?;
    }
    ensure!(run.cluster.term() == term, "the leader was deposed");
    lose_leaders(run, power, limit)?;
    run.load.stop(Kind::Bulk);
    Ok(())
}

/// Each follower takes the leader for dead, but never both at once.
pub fn one_bad_link_at_a_time(run: &mut Run) -> Result<()> {
    let term = run.cluster.term();
    for host in [1, 2, 1, 2] {
        run.set_faults(vec![Fault::Links(
            LinkFault::Firewall(NewConnections::Refused),
            vec![(0, host), (host, 0)],
        )]);
        // The follower's log must be as long as the other's.
        run.load.stop(Kind::LeaseHolder);
        run.wait(SECOND * 3)?;
        run.set_faults(Vec::new());
        run.expect_all_to_serve()?;
        run.wait(SECOND)?;
    }
    ensure!(run.cluster.term() == term, "the leader was deposed");
    Ok(())
}

/// A follower dies at the moment at which the leader chooses its successor.
pub fn dead_successor(run: &mut Run) -> Result<()> {
    for host in 1..5 {
        run.set_faults(vec![Fault::Hosts(
            HostFault::Power(Power::Killed),
            vec![host],
        )]);
        run.admin.resign(&run.cluster);
        run.wait(SECOND / 10)?;
        expect_put(run, 0, SECOND * 3 / 10)?;
        run.set_faults(Vec::new());
        run.expect_all_to_serve()?;
        lead(run, 0)?;
    }
    Ok(())
}

/// The cut outlasts the time limit of a write, so the application's library repeats writes at other members.
pub fn follower_cut_for_long(run: &mut Run) -> Result<()> {
    for seconds in [8, 13, 23] {
        run.set_faults(vec![links_of(1, LinkFault::Cut)]);
        run.wait(SECOND * seconds)?;
        run.set_faults(Vec::new());
        run.expect_all_to_serve()?;
    }
    Ok(())
}

pub fn expect_put(run: &mut Run, host: usize, limit: Duration) -> Result<()> {
    let began = now();
    let response = run.call(host, Request::put("failover", &format!("{began:?}")))?;
    // A call is noticed up to ten ticks late.
    let took = (now() - began).saturating_sub(run.cluster.climate.tick * 10);
    ensure!(
        response.is_some() && took <= limit,
        "a put got {response:?} after {took:?}"
    );
    Ok(())
}
