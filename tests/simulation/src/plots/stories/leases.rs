//! The stories about leases.

use anyhow::{Result, ensure};
use mainstay_model::{Body, Request};

use super::{SECOND, bulk, lead, links_of};
use crate::load::roles::LeaseHolder;
use crate::run::Run;
use crate::weather::faults::{Fault, HostFault, LinkFault};
use crate::weather::{HUNG, Power};

/// The leader is cut off, and its clients go on renewing their leases. Every run checks the results.
pub fn stale_leader(run: &mut Run, interruption: Option<Power>) -> Result<()> {
    (3..30).for_each(|number| run.load.add(LeaseHolder::new(number)));
    run.wait(SECOND * 3)?;
    let cut = links_of(0, LinkFault::Cut);
    if let Some(power) = interruption {
        run.set_faults(vec![
            cut.clone(),
            Fault::Hosts(HostFault::Power(power), vec![0]),
        ]);
        run.wait(SECOND * 9)?;
    }
    run.set_faults(vec![cut]);
    run.wait(SECOND * 25)
}

/// The others elect a leader and revoke a lease within the time for which m0 trusts its own timeout.
pub fn revoked_by_faster_members(run: &mut Run) -> Result<()> {
    for id in 1..6 {
        run.call(0, Request::LeaseGrant { id, ttl: 60 })?;
        run.set_faults(vec![links_of(0, LinkFault::Cut)]);
        run.wait(SECOND / 2)?;
        let is_revoked = run.call(1, Request::LeaseRevoke { id })?.is_some();
        ensure!(
            !(is_revoked && renews(run, 0, id)?),
            "a revoked lease was renewed"
        );
        run.set_faults(Vec::new());
        run.expect_all_to_serve()?;
        lead(run, 0)?;
    }
    Ok(())
}

/// Nobody can renew a lease while there is no quorum. m0 may go on in its term afterwards.
pub fn lease_outlasts_outage(run: &mut Run) -> Result<()> {
    for (id, power) in (1..).zip([Power::Killed, Power::Off, Power::Paused]) {
        run.call(0, Request::LeaseGrant { id, ttl: 5 })?;
        run.set_faults(vec![Fault::Hosts(HostFault::Power(power), vec![1, 2])]);
        run.wait(SECOND * 17 / 2)?;
        run.set_faults(Vec::new());
        ensure!(renews(run, 0, id)?, "the lease has expired in the outage");
        run.expect_all_to_serve()?;
        lead(run, 0)?;
    }
    Ok(())
}

/// m1 wins, but commits nothing until m2 has a large entry.
pub fn lease_outlasts_slow_commit(run: &mut Run) -> Result<()> {
    let slow = Fault::Links(LinkFault::BytesPerSecond(200_000), vec![(0, 2), (1, 2)]);
    run.set_faults(vec![slow.clone()]);
    run.write(bulk(0, 1, 1_450_000, false), SECOND)?;
    run.call(0, Request::LeaseGrant { id: 1, ttl: 2 })?;
    run.set_faults(vec![
        slow,
        Fault::Hosts(HostFault::Power(Power::Killed), vec![0]),
    ]);
    ensure!(renews(run, 1, 1)?, "the lease has expired");
    Ok(())
}

pub fn lease_outlasts_long_apply(run: &mut Run) -> Result<()> {
    run.call(0, Request::LeaseGrant { id: 1, ttl: 2 })?;
    run.set_faults(vec![Fault::Hosts(HostFault::Apply(HUNG), vec![0])]);
    run.wait(SECOND * 6)?;
    run.set_faults(Vec::new());
    ensure!(renews(run, 0, 1)?, "the lease has expired");
    Ok(())
}

/// Each revocation takes long, and another lease is always due.
pub fn lease_ends_during_revocations(run: &mut Run) -> Result<()> {
    for ttl in 2..=10 {
        run.call(0, Request::LeaseGrant { id: ttl, ttl })?;
    }
    run.set_faults(vec![Fault::Hosts(
        HostFault::Sync(SECOND * 2),
        vec![0, 1, 2],
    )]);
    run.wait(SECOND * 12)?;
    ensure!(!renews(run, 0, 10)?, "the lease has outlived its TTL");
    Ok(())
}

fn renews(run: &mut Run, host: usize, id: i64) -> Result<bool> {
    run.load.patience = SECOND * 20;
    let response = run.call(host, Request::LeaseKeepAlive { id })?;
    Ok(matches!(response, Some(Body::LeaseKeepAlive { ttl }) if ttl > 0))
}
