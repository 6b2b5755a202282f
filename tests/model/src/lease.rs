//! Checks the guarantees of leases: a lease does not expire while it is renewed in time, it expires
//! soon after the renewals end, and a key is attached only to a lease that exists.
//!
//! All bounds are conservative. To find an early expiry, the check assumes that a renewal happened when
//! its request was sent, and that the expiry happened only when a client first saw it. So each reported
//! violation is real: a slow request or response cannot cause it.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    history::{Fault, History, Operation, seconds},
    ownership::{Owner, Ownership},
    real_time::SeenRevisions,
    request::Request,
    response::{Body, Outcome},
    timeline::Timeline,
    violation::{Rule, Violation},
};

const SECOND: u64 = 1_000_000_000;

/// How late a lease may expire without any fault: etcd looks for expired leases twice a second, and
/// the revoke is a write, which can be slow on a busy test machine.
pub const EXPIRY_BOUND: u64 = 4 * SECOND;

/// The time to elect a new leader, plus the election timeout that the new leader adds to every lease.
/// A fault may delay an expiry by the duration of the fault + one TTL + this time.
pub const ELECTION_BOUND: u64 = 3 * SECOND;

/// Checks every lease of the run.
#[must_use]
pub fn check(
    history: &History,
    timeline: &Timeline,
    ownership: &Ownership,
    seen: &SeenRevisions<'_>,
) -> Vec<Violation> {
    let mut lifetimes = lifetimes(history);
    for (lease, revision) in &ownership.expiries {
        if let Some(lifetime) = lifetimes.get_mut(lease) {
            lifetime.expiry_revision = Some(*revision);
        }
    }
    let evidence = Evidence::new(history, timeline, ownership);
    let mut found = check_attached(history, &lifetimes);
    for (lease, lifetime) in &lifetimes {
        found.extend(check_early_end(*lease, lifetime, seen));
        found.extend(check_late_end(*lease, lifetime, &evidence));
    }
    found
}

/// What the clients know about one lease.
#[derive(Debug, Default)]
struct Lifetime {
    /// The call time of the latest grant that succeeded or has an unknown outcome.
    last_grant_call: Option<u64>,
    /// Each successful grant or renewal: call time, return time, TTL in seconds.
    renewals: Vec<(u64, u64, i64)>,
    /// The latest time at which a renewal ended with an unknown outcome.
    last_unknown_renewal: u64,
    /// The time of the earliest response that said that the lease does not exist.
    first_denial: Option<u64>,
    /// When the first revoke was sent and, if it succeeded, when its response arrived.
    first_revoke: Option<(u64, Option<u64>)>,
    /// The revision at which the lease expired. Set only if the expiry is certain: no request could have
    /// deleted its keys.
    expiry_revision: Option<i64>,
}

fn lifetimes(history: &History) -> BTreeMap<i64, Lifetime> {
    let mut lifetimes: BTreeMap<i64, Lifetime> = BTreeMap::new();
    for operation in &history.operations {
        let lease = match &operation.request {
            Request::LeaseGrant { id, .. }
            | Request::LeaseKeepAlive { id }
            | Request::LeaseRevoke { id } => *id,
            Request::Put(put) if put.lease != 0 => put.lease,
            _ => continue,
        };
        lifetimes.entry(lease).or_default().note(operation);
    }
    lifetimes
}

impl Lifetime {
    /// Adds what an operation shows about the lease.
    fn note(&mut self, operation: &Operation) {
        match (&operation.request, &operation.outcome) {
            (Request::Put(_) | Request::LeaseRevoke { .. }, Outcome::Failed { message, .. })
                if message.contains("lease not found") =>
            {
                self.note_denial(operation.ret);
            }
            (Request::Put(_), _) | (_, Outcome::Failed { .. }) => {}
            (Request::LeaseRevoke { .. }, _) => {
                let response_time = operation.response().map(|_| operation.ret);
                if self
                    .first_revoke
                    .is_none_or(|(call, _)| operation.call < call)
                {
                    self.first_revoke = Some((operation.call, response_time));
                }
            }
            (request, _) => {
                if matches!(request, Request::LeaseGrant { .. }) {
                    self.last_grant_call = Some(operation.call);
                }
                self.note_renewal(operation);
            }
        }
    }

    fn note_renewal(&mut self, operation: &Operation) {
        match operation.response().map(|response| &response.body) {
            None => self.last_unknown_renewal = self.last_unknown_renewal.max(operation.ret),
            Some(Body::LeaseGrant { ttl, .. } | Body::LeaseKeepAlive { ttl }) if *ttl > 0 => {
                self.renewals.push((operation.call, operation.ret, *ttl));
            }
            Some(_) => self.note_denial(operation.ret),
        }
    }

    fn note_denial(&mut self, time: u64) {
        self.first_denial = Some(self.first_denial.map_or(time, |first| first.min(time)));
    }

    /// The granted TTL in seconds.
    fn ttl(&self) -> i64 {
        let ttls = self.renewals.iter().map(|(_, _, ttl)| *ttl);
        ttls.max().unwrap_or(0)
    }
}

/// A lease can end too early in two ways: its keys were deleted, or a response said that it does not
/// exist. Within the TTL, such a response is a violation even if the member that sent it had not applied
/// the grant yet.
fn check_early_end(lease: i64, lifetime: &Lifetime, seen: &SeenRevisions<'_>) -> Vec<Violation> {
    let expired_at = lifetime.expiry_revision.and_then(|at| seen.first_seen(at));
    let denial = "a response said that it does not exist";
    let ways = [
        (Rule::LeaseEarly, expired_at, "its keys were deleted"),
        (Rule::LeaseDenied, lifetime.first_denial, denial),
    ];
    let found = ways.into_iter().filter_map(|(rule, ended_at, how)| {
        let ended_at =
            ended_at.filter(|time| lifetime.first_revoke.is_none_or(|(call, _)| call >= *time))?;
        let mut renewals = lifetime.renewals.iter();
        let (call, _, ttl) = renewals.find(|(call, _, ttl)| ended_at < call + duration(*ttl))?;
        let (ended_at, call) = (seconds(ended_at), seconds(*call));
        let message = format!(
            "lease {lease}: {how} at {ended_at:.3} s or earlier, but a renewal called at {call:.3} s \
             extended the lease by {ttl} s"
        );
        Some(Violation::new(rule, message))
    });
    found.collect()
}

fn check_late_end(lease: i64, lifetime: &Lifetime, evidence: &Evidence<'_>) -> Option<Violation> {
    let last_known_renewal = lifetime.renewals.iter().map(|(_, ret, _)| *ret).max()?;
    let renewed_at = last_known_renewal.max(lifetime.last_unknown_renewal);
    let alive_at = evidence.last_seen_alive(lease)?;
    let ttl = lifetime.ttl();
    let faults = evidence.faults.iter();
    let faults =
        faults.filter(|fault| fault.start < alive_at && renewed_at < fault.end + ELECTION_BOUND);
    let allowed_delay: u64 = faults.map(|fault| delay_allowed_by(fault, ttl)).sum();
    let deadline = renewed_at + duration(ttl) + EXPIRY_BOUND + allowed_delay;
    if alive_at <= deadline {
        return None;
    }
    let [renewed_at, alive_at, deadline] = [renewed_at, alive_at, deadline].map(seconds);
    let message = format!(
        "lease {lease} of {ttl} s was last renewed at {renewed_at:.3} s and still had its keys at \
         {alive_at:.3} s; the deadline was {deadline:.3} s"
    );
    Some(Violation::new(Rule::LeaseLate, message))
}

fn delay_allowed_by(fault: &Fault, ttl: i64) -> u64 {
    fault.end.saturating_sub(fault.start) + duration(ttl) + ELECTION_BOUND
}

/// The facts that show until when each lease certainly had its keys.
struct Evidence<'a> {
    faults: &'a [Fault],
    end: u64,
    /// Pairs `(revision, time)`, sorted by revision. `time` is the latest call time among the requests
    /// that were answered at this revision or an earlier one.
    calls: Vec<(i64, u64)>,
    /// The revision at which each expired lease has lost its keys.
    expiry_revisions: BTreeMap<i64, i64>,
    /// Leases that still have keys at the end of the run.
    leases_with_keys: BTreeSet<i64>,
}

impl<'a> Evidence<'a> {
    fn new(history: &'a History, timeline: &Timeline, ownership: &Ownership) -> Evidence<'a> {
        let mut calls: Vec<(i64, u64)> = history
            .answered()
            .filter(|(operation, _)| !operation.request.may_be_stale())
            .map(|(operation, response)| (response.revision, operation.call))
            .collect();
        calls.sort_unstable();
        let mut latest = 0;
        for (_, call) in &mut calls {
            latest = latest.max(*call);
            *call = latest;
        }
        let owners = ownership.owners.iter();
        let expiries = owners.filter_map(|(revision, owner)| match owner {
            Owner::Expiry(lease) => Some((*lease, *revision)),
            Owner::Operation(_) => None,
        });
        let mut lease_of_key: BTreeMap<&str, i64> = BTreeMap::new();
        for event in timeline.between(0, timeline.last()) {
            lease_of_key.insert(&event.kv.key, event.kv.lease);
        }
        Evidence {
            faults: &history.faults,
            end: history.end,
            calls,
            expiry_revisions: expiries.collect(),
            leases_with_keys: lease_of_key.into_values().collect(),
        }
    }

    /// The latest time at which the lease certainly still had keys.
    fn last_seen_alive(&self, lease: i64) -> Option<u64> {
        match self.expiry_revisions.get(&lease) {
            Some(expiry) => {
                let count = self
                    .calls
                    .partition_point(|(revision, _)| revision < expiry);
                self.calls.get(count.checked_sub(1)?).map(|(_, call)| *call)
            }
            None => self.leases_with_keys.contains(&lease).then_some(self.end),
        }
    }
}

/// Checks that no key is attached before the grant or after the end of a lease.
fn check_attached(history: &History, lifetimes: &BTreeMap<i64, Lifetime>) -> Vec<Violation> {
    let mut found = Vec::new();
    for (operation, response) in history.answered() {
        let lease = match &operation.request {
            Request::Put(put) if put.lease != 0 => put.lease,
            _ => continue,
        };
        let lifetime = &lifetimes[&lease];
        let revoked_at = lifetime.first_revoke.and_then(|(_, ret)| ret);
        let reason = if lifetime
            .last_grant_call
            .is_none_or(|call| call > operation.ret)
        {
            "was not granted before".to_owned()
        } else if let Some(revision) = lifetime
            .expiry_revision
            .filter(|at| *at < response.revision)
        {
            format!("had expired at revision {revision}")
        } else if revoked_at.is_some_and(|time| time < operation.call) {
            "had been revoked".to_owned()
        } else {
            continue;
        };
        let message = format!("lease {lease} {reason}; {operation}");
        found.push(Violation::new(Rule::KeyOnMissingLease, message));
    }
    found
}

fn duration(ttl: i64) -> u64 {
    u64::try_from(ttl).unwrap_or(0).saturating_mul(SECOND)
}

#[cfg(test)]
mod tests;
