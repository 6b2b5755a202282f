//! Chooses the member that leads after this one, for every kind of transfer without a given target.

use std::cmp::Reverse;
use std::time::Duration;

use mainstay_ids::MemberId;
use tokio::time::Instant;

use crate::peer::links::Contacts;

/// A leader hands over if its delays stay above this time, and another member is far faster (`monitor/rules.rs`).
pub const SLOW_ELECTION_TIMEOUTS: f32 = 0.2;

/// Another voter, as this member sees it.
pub struct Other {
    pub id: MemberId,
    pub contacts: Contacts,
    /// The last entry that it has confirmed. Only a leader knows that.
    pub matched: Option<u64>,
    /// Whether it has the entries that were committed a moment ago.
    pub is_up_to_date: bool,
    pub has_all_entries: bool,
}

impl Other {
    /// The delay of a member that could lead. It may have grown since the member reported it, so a
    /// report that is older than usual counts with its age.
    pub fn delay_if_fit(&self, election_timeout: Duration, now: Instant) -> Option<Duration> {
        let probe = self
            .contacts
            .probe
            .filter(|probe| probe.health.has_quorum)?;
        // The answer may have arrived after the caller has read the clock.
        let age = now.saturating_duration_since(probe.sent_at + probe.round_trip);
        let delay = Duration::from_millis(probe.health.delay_millis);
        let delay = if age > election_timeout / 2 {
            delay.saturating_add(age)
        } else {
            delay
        };
        (delay < election_timeout).then_some(delay)
    }

    /// Whether the member could lead, and would not soon hand over because of its disk.
    pub fn is_quick(&self, election_timeout: Duration, now: Instant) -> bool {
        let delay = self.delay_if_fit(election_timeout, now);
        delay.is_some_and(|delay| delay <= election_timeout.mul_f32(SLOW_ELECTION_TIMEOUTS))
    }

    /// The greater is the better place for a leader: a higher priority, and then a shorter round trip to this member.
    /// Differences below a millisecond are noise.
    pub fn place(&self) -> Option<(u32, Reverse<u128>)> {
        let probe = self.contacts.probe?;
        Some((probe.health.priority, Reverse(probe.distance.as_millis())))
    }
}

/// For a healthy leader that gives way: the members that are fit, by their place, and then the others.
pub fn best_first(mut others: Vec<Other>, election_timeout: Duration, now: Instant) -> Vec<Other> {
    others.retain(|other| other.matched.is_some());
    others.sort_by_key(|other| {
        let delay = other.delay_if_fit(election_timeout, now);
        Reverse((
            delay.is_some(),
            other.is_quick(election_timeout, now),
            other.place(),
            other.is_up_to_date,
            Reverse(delay),
            other.matched,
            Reverse(other.id),
        ))
    });
    others
}

/// For a leader that is unfit. Prefers a member that is fit, then one that answers, then one that is up to date, and then the fastest.
pub fn choose(others: &[Other], election_timeout: Duration, now: Instant) -> Option<&Other> {
    let known = others.iter().filter(|other| other.matched.is_some());
    known.max_by_key(|other| {
        let delay = other.delay_if_fit(election_timeout, now);
        let answers = other.contacts.probe.is_some();
        (
            delay.is_some(),
            answers,
            other.is_up_to_date,
            Reverse(delay),
            other.matched,
            Reverse(other.id),
        )
    })
}
