//! Decides from measurements whether this member is fit to lead and to serve.
//!
//! Every rule about a disk compares this member with another one. So nothing happens in a cluster
//! of one, or if all disks are slow, or if all members apply the same long command. All times are
//! multiples of the election timeout.

use std::collections::BTreeSet;
use std::time::Duration;

use mainstay_ids::MemberId;
use tokio::time::Instant;

use crate::leadership::successor::{self, Other, SLOW_ELECTION_TIMEOUTS};
use crate::leadership::{WRITABLE_ELECTION_TIMEOUTS, quorum_of_each};
use crate::peer::links::Contacts;
use crate::peer::pace::Pace;

/// Another member is far faster if this member's delay is this many times as long.
const FAR_FASTER: u32 = 5;
/// A leader hands over at once if it has waited this long for a disk.
const HUNG_ELECTION_TIMEOUTS: f32 = 1.0;
/// How long the delays must stay above [`SLOW_ELECTION_TIMEOUTS`].
/// Twice as long as `backlog` remembers a delay, so that a few slow syncs cause no election.
const SLOW_FOR_ELECTION_TIMEOUTS: f32 = 6.0;
/// A member refuses requests if it has waited this long for a disk.
const REFUSE_ELECTION_TIMEOUTS: f32 = 3.0;
/// A link with a longer round trip does not count, because a vote would not arrive in time.
const ROUND_TRIP_ELECTION_TIMEOUTS: f32 = 0.5;
/// A leader that entries have waited for so long without moving does not reach that member. The time is enough for one new
/// connection.
const STALL_MAX: Duration = Duration::from_secs(5);
/// After the first of several hand-overs in a row, a leader that still works stays for this long. Each further one doubles it.
const STAY_ELECTION_TIMEOUTS: f32 = 4.0;
const STAY_DOUBLINGS_MAX: u32 = 6;
/// A hand-over has helped if the new leader is fit for this long. That is more than any rule needs to notice a fault.
const HELPED_ELECTION_TIMEOUTS: f32 = 8.0;

/// The measurements of one moment.
pub struct Situation {
    pub now: Instant,
    pub own_id: MemberId,
    /// See [`mainstay_proto::peer::TransferRequest::hand_overs`].
    pub hand_overs: u32,
    pub voters: Vec<BTreeSet<MemberId>>,
    /// See `Backlog`; the longer one of log and apply.
    pub current_delay: Duration,
    pub recent_delay: Duration,
    /// The other voters.
    pub others: Vec<Other>,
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
    /// The entries of this leader reach a quorum of the members that answer.
    pub replicates: bool,
    /// The last hand-over was long ago, or it has helped.
    pub forgets_hand_overs: bool,
    /// See [`mainstay_proto::peer::Health::has_quorum`].
    pub has_quorum: bool,
    pub is_disk_hung: bool,
    /// The member that must lead instead of this one.
    pub successor: Option<(MemberId, Unfit)>,
}

pub struct Rules {
    election_timeout: Duration,
    /// The last time at which a member that is far faster was not known.
    not_slow_at: Instant,
    /// The last time at which this member had a quorum, or no other member had one.
    not_isolated_at: Instant,
    /// The last known number of hand-overs, and since when it is known.
    hand_overs: (u32, Instant),
    /// The last time at which this member was unfit, or a hand-over became known.
    troubled_at: Instant,
}

impl Rules {
    pub fn new(election_timeout: Duration, now: Instant) -> Rules {
        Rules {
            election_timeout,
            not_slow_at: now,
            not_isolated_at: now,
            hand_overs: (0, now),
            troubled_at: now,
        }
    }

    pub fn judge(&mut self, situation: &Situation) -> Verdict {
        let Situation { now, .. } = *situation;
        let timeout = self.election_timeout;
        let timeouts = |count: f32| timeout.mul_f32(count);
        let stall_max = Pace::new(timeout).stretch(STALL_MAX);
        let moves = |with: &Contacts| {
            with.stalled_since
                .is_none_or(|since| now - since < stall_max)
        };
        let delay_if_fit = |other: &Other| other.delay_if_fit(timeout, now);
        let fastest = situation.others.iter().filter_map(delay_if_fit).min();
        let candidate = successor::choose(&situation.others, timeout, now);
        let candidate = candidate.filter(|other| {
            other.is_up_to_date && moves(&other.contacts) && delay_if_fit(other).is_some()
        });
        let candidate_delay = candidate.and_then(delay_if_fit);
        let is_far_slower = |own: Duration, limit: f32, other: Option<Duration>| {
            own > timeouts(limit) && other.is_some_and(|other| own / FAR_FASTER > other)
        };

        let (current, recent) = (situation.current_delay, situation.recent_delay);
        let window = timeouts(WRITABLE_ELECTION_TIMEOUTS);
        let reaches_quorum = situation.is_quorum(|with| with.has_answered_within(window, now));
        let replicates = !reaches_quorum
            || situation.is_quorum(|with| with.has_answered_within(window, now) && moves(with));
        let has_quorum = situation.is_quorum(|with| self.is_good(with, now) && moves(with));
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
        if self.hand_overs.0 != situation.hand_overs {
            (self.hand_overs, self.troubled_at) = ((situation.hand_overs, now), now);
        }
        if unfit.is_some() {
            self.troubled_at = now;
        }
        let must_stay = now - self.hand_overs.1 < self.stay_time();
        let unfit = unfit.filter(|unfit| *unfit == Unfit::HungDisk || !must_stay);
        Verdict {
            reaches_quorum,
            replicates,
            forgets_hand_overs: now - self.troubled_at > timeouts(HELPED_ELECTION_TIMEOUTS),
            has_quorum,
            is_disk_hung: is_far_slower(current, REFUSE_ELECTION_TIMEOUTS, fastest),
            successor: candidate.map(|other| other.id).zip(unfit),
        }
    }

    fn stay_time(&self) -> Duration {
        let first = self.election_timeout.mul_f32(STAY_ELECTION_TIMEOUTS);
        let doublings = self.hand_overs.0.checked_sub(1);
        doublings.map_or(Duration::ZERO, |doublings| {
            first * (1 << doublings.min(STAY_DOUBLINGS_MAX))
        })
    }

    /// True if the link works in both directions and the other member's disks work.
    fn is_good(&self, contacts: &Contacts, now: Instant) -> bool {
        let timeout = self.election_timeout;
        let is_recent = |at: Instant| now - at < timeout;
        contacts.probe.is_some_and(|probe| {
            is_recent(probe.sent_at)
                && probe.round_trip < timeout.mul_f32(ROUND_TRIP_ELECTION_TIMEOUTS)
                && Duration::from_millis(probe.health.delay_millis) < timeout
                && contacts.request.is_some_and(is_recent)
        })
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
