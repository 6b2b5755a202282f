//! Decides from measurements whether this member is fit to lead and to serve.
//!
//! Every rule about a disk compares this member with another one. So nothing happens in a cluster
//! of one, or if all disks are slow, or if all members apply the same long command. All times are
//! multiples of the election timeout.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::leadership::{WRITABLE_ELECTION_TIMEOUTS, quorum_of_each};
use crate::peer::links::Contacts;

/// Another member is far faster if this member's delay is this many times as long.
const FAR_FASTER: u32 = 5;
/// A leader hands over at once if it has waited this long for a disk.
const HUNG_ELECTION_TIMEOUTS: f32 = 1.0;
/// A leader hands over if its delays stay above this time for [`SLOW_FOR_ELECTION_TIMEOUTS`].
const SLOW_ELECTION_TIMEOUTS: f32 = 0.2;
/// Twice as long as `backlog` remembers a delay, so that a few slow syncs cause no election.
const SLOW_FOR_ELECTION_TIMEOUTS: f32 = 6.0;
/// A member refuses requests if it has waited this long for a disk.
const REFUSE_ELECTION_TIMEOUTS: f32 = 3.0;
/// A link with a longer round trip does not count, because a vote would not arrive in time.
const ROUND_TRIP_ELECTION_TIMEOUTS: f32 = 0.5;

/// The measurements of one moment.
pub struct Situation {
    pub now: Instant,
    pub own_id: u64,
    pub voters: Vec<BTreeSet<u64>>,
    /// See `Backlog`; the longer one of log and apply.
    pub current_delay: Duration,
    pub recent_delay: Duration,
    /// The other voters.
    pub others: Vec<Other>,
}

pub struct Other {
    pub id: u64,
    pub contacts: Contacts,
    /// Whether it has the entries that were committed a moment ago. Only a leader knows that.
    pub is_up_to_date: bool,
}

/// Why a leader hands over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    HungDisk,
    SlowDisk,
    Links,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// A quorum answers this member.
    pub reaches_quorum: bool,
    /// See [`mainstay_proto::peer::Health::has_quorum`].
    pub has_quorum: bool,
    pub is_disk_hung: bool,
    /// The member that must lead instead of this one.
    pub successor: Option<(u64, Unfit)>,
}

pub struct Rules {
    election_timeout: Duration,
    /// The last time at which a member that is far faster was not known.
    not_slow_at: Instant,
    /// The last time at which this member had a quorum, or no other member had one.
    not_isolated_at: Instant,
}

impl Rules {
    pub fn new(election_timeout: Duration, now: Instant) -> Rules {
        Rules {
            election_timeout,
            not_slow_at: now,
            not_isolated_at: now,
        }
    }

    pub fn judge(&mut self, situation: &Situation) -> Verdict {
        let Situation { now, .. } = *situation;
        let timeouts = |count: f32| self.election_timeout.mul_f32(count);
        let fit = situation.others.iter();
        let mut fit: Vec<_> = fit
            .filter_map(|other| Some((self.delay_if_fit(other, now)?, other)))
            .collect();
        fit.sort_by_key(|(delay, _)| *delay);
        let fastest = fit.first().map(|(delay, _)| *delay);
        let candidate = fit.iter().find(|(_, other)| other.is_up_to_date);
        let candidate_delay = candidate.map(|(delay, _)| *delay);
        let is_far_slower = |own: Duration, limit: f32, other: Option<Duration>| {
            own > timeouts(limit) && other.is_some_and(|other| own / FAR_FASTER > other)
        };

        let (current, recent) = (situation.current_delay, situation.recent_delay);
        let window = timeouts(WRITABLE_ELECTION_TIMEOUTS);
        let reaches_quorum = situation.is_quorum(|with| with.has_answered_within(window, now));
        let has_quorum = situation.is_quorum(|with| self.is_good(with, now));
        if !is_far_slower(recent, SLOW_ELECTION_TIMEOUTS, fastest) {
            self.not_slow_at = now;
        }
        if has_quorum || fastest.is_none() {
            self.not_isolated_at = now;
        }
        let unfit = if is_far_slower(current, HUNG_ELECTION_TIMEOUTS, candidate_delay) {
            Some(Unfit::HungDisk)
        } else if now - self.not_isolated_at > self.election_timeout {
            Some(Unfit::Links)
        } else if now - self.not_slow_at > timeouts(SLOW_FOR_ELECTION_TIMEOUTS)
            && is_far_slower(recent, SLOW_ELECTION_TIMEOUTS, candidate_delay)
        {
            Some(Unfit::SlowDisk)
        } else {
            None
        };
        Verdict {
            reaches_quorum,
            has_quorum,
            is_disk_hung: is_far_slower(current, REFUSE_ELECTION_TIMEOUTS, fastest),
            successor: candidate.map(|(_, other)| other.id).zip(unfit),
        }
    }

    /// True if the link works in both directions and the other member's disks work. A member of an
    /// older release reports nothing and sends few probes, so its answers are enough.
    fn is_good(&self, contacts: &Contacts, now: Instant) -> bool {
        let timeout = self.election_timeout;
        let is_recent = |at: Instant| now - at < timeout;
        contacts.probe.is_some_and(|probe| {
            is_recent(probe.sent_at)
                && probe.round_trip < timeout.mul_f32(ROUND_TRIP_ELECTION_TIMEOUTS)
                && probe.health.is_none_or(|health| {
                    Duration::from_millis(health.delay_millis) < timeout
                        && contacts.request.is_some_and(is_recent)
                })
        })
    }

    /// The delay of a member that could lead. It may have grown since the member reported it, so a
    /// report that is older than usual counts with its age.
    fn delay_if_fit(&self, other: &Other, now: Instant) -> Option<Duration> {
        let probe = other.contacts.probe?;
        let health = probe.health.filter(|health| health.has_quorum)?;
        let age = now - probe.sent_at - probe.round_trip;
        let delay = Duration::from_millis(health.delay_millis);
        let delay = if age > self.election_timeout / 2 {
            delay.saturating_add(age)
        } else {
            delay
        };
        (delay < self.election_timeout).then_some(delay)
    }
}

impl Situation {
    /// True if this member and those that pass the test are a quorum.
    fn is_quorum(&self, test: impl Fn(&Contacts) -> bool) -> bool {
        let passes = |id| {
            let mut others = self.others.iter();
            others.any(|other| other.id == id && test(&other.contacts))
        };
        quorum_of_each(&self.voters, |id| id == self.own_id || passes(id))
    }
}

#[cfg(test)]
mod tests;
