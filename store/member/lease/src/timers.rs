//! Deadlines of leases, on a monotonic clock. Every member keeps them, but only the leader uses
//! them.

use std::{
    collections::{BTreeSet, HashMap},
    fmt,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;

use crate::Totals;

/// [`Timers::expired`] returns an id again after this time if its revoke was not applied (as in
/// etcd).
const RETRY: Duration = Duration::from_secs(3);

/// Maximum number of leases that one call of [`Timers::expired`] checks. This takes some
/// milliseconds, during which the calling thread is busy.
const CHECKS_MAX: usize = 10_000;

/// Returns monotonic time since an arbitrary fixed start.
pub type Now = Arc<dyn Fn() -> Duration + Send + Sync>;

/// The deadlines of all leases, behind one lock.
pub struct Timers {
    now: Now,
    /// Extra time for each lease when this member becomes leader, because clients could not renew
    /// during the election.
    grace: Duration,
    totals: Totals,
    state: Mutex<State>,
}

/// Result of a keep-alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Renewal {
    /// The lease has its full TTL again. The value is this TTL in seconds.
    Renewed(i64),
    /// The lease expired and is being revoked. Wait until it no longer exists, then reply with TTL
    /// 0.
    Expired,
    Unknown,
    /// Only the leader renews leases.
    NotLeader,
}

#[derive(Default)]
struct State {
    leading: bool,
    /// Number of times that this member became leader, or restarted the leases.
    promotion: u64,
    /// When it last did.
    leader_since: Duration,
    /// The time of the leases does not go beyond this one. See [`Timers::run_for`].
    time_max: Option<Duration>,
    /// How long it has stood still so far.
    time_missed: Duration,
    table: Table,
}

#[derive(Default)]
struct Table {
    leases: HashMap<i64, LeaseTimer>,
    /// The time of the next check of each lease. It is at or before the deadline of the lease. For an expired
    /// lease, it is the time of the next attempt to revoke the lease.
    due: BTreeSet<(Duration, i64)>,
}

struct LeaseTimer {
    granted_seconds: i64,
    /// Valid only if `self.promotion` equals `State::promotion`. Otherwise this member has become leader since
    /// the deadline was set, and the real deadline is computed from `State::leader_since`. A new leader
    /// does not update this field in all leases, because that would take too long with a million leases.
    deadline: Duration,
    promotion: u64,
    /// The time of this lease's entry in `Table::due`.
    due: Duration,
}

impl Timers {
    pub fn new(now: Now, grace: Duration) -> Timers {
        Timers {
            now,
            grace,
            totals: Totals::default(),
            state: Mutex::default(),
        }
    }

    /// Call this when the member becomes leader. Every lease gets its full TTL plus the grace time.
    pub fn promote(&self) {
        let mut state = self.state.lock();
        let now = self.time(&state);
        state.leading = true;
        state.promotion += 1;
        state.leader_since = now;
    }

    /// Gives every lease its full TTL plus the grace time.
    pub fn restart(&self) {
        let mut state = self.state.lock();
        state.leader_since = self.time(&state);
        state.promotion += 1;
    }

    /// Call this when the member is no longer leader. The member then stops expiring leases.
    pub fn demote(&self) {
        self.state.lock().leading = false;
    }

    /// Lets the time of the leases run for `span` from now on. Then it stands still until the next call. A leader calls
    /// this as long as it can renew leases, so none expires because its holder got no response.
    pub fn run_for(&self, span: Duration) {
        let mut state = self.state.lock();
        let real = (self.now)();
        let time = state.time_at(real);
        (state.time_missed, state.time_max) = (real - time, Some(time + span));
    }

    pub fn is_leading(&self) -> bool {
        self.state.lock().leading
    }

    /// Gives the lease its full TTL again, unless it has expired.
    pub fn renew(&self, id: i64) -> Renewal {
        let mut state = self.state.lock();
        // Read the clock under the lock. A time from before the lock was taken could be too old: this
        // call could then renew a lease that `expired` has just returned on another thread.
        let now = self.time(&state);
        if !state.leading {
            return Renewal::NotLeader;
        }
        match state.table.leases.get(&id) {
            None => Renewal::Unknown,
            Some(lease) if self.deadline(&state, lease) <= now => Renewal::Expired,
            Some(lease) => {
                let granted_seconds = lease.granted_seconds;
                state.set(id, granted_seconds, now + to_duration(granted_seconds));
                self.totals.renewed.fetch_add(1, Relaxed);
                Renewal::Renewed(granted_seconds)
            }
        }
    }

    /// Remaining seconds, rounded down, and granted seconds. `None` if the lease does not exist or
    /// this member is not the leader.
    pub fn times(&self, id: i64) -> Option<(i64, i64)> {
        let state = self.state.lock();
        let now = self.time(&state);
        let lease = state.table.leases.get(&id).filter(|_| state.leading)?;
        let left = self.deadline(&state, lease).saturating_sub(now).as_secs();
        Some((
            i64::try_from(left).unwrap_or(i64::MAX),
            lease.granted_seconds,
        ))
    }

    pub fn remaining(&self, id: i64) -> Option<i64> {
        self.times(id).map(|(left, _)| left)
    }

    /// All leases in the order of their expiry. With a million leases this takes almost
    /// a second, but holds the lock only for the copy, not for the sort.
    pub fn ids_by_remaining(&self) -> Vec<i64> {
        let mut ids: Vec<_> = {
            let state = self.state.lock();
            let leases = state.table.leases.iter();
            leases
                .map(|(id, lease)| (self.deadline(&state, lease), *id))
                .collect()
        };
        ids.sort_unstable();
        ids.into_iter().map(|(_, id)| id).collect()
    }

    /// Returns expired leases until their weights reach `left`. The leader must now propose to revoke them.
    pub(crate) fn expired(&self, mut left: usize, weight: impl Fn(i64) -> usize) -> Vec<i64> {
        let mut state = self.state.lock();
        let now = self.time(&state);
        let mut ids = Vec::new();
        if !state.leading {
            return ids;
        }
        for _ in 0..CHECKS_MAX {
            let due = state.table.due.first().filter(|(due, _)| *due <= now);
            let Some(&(_, id)) = due.filter(|_| left > 0) else {
                break;
            };
            let lease = state.table.leases.get(&id);
            let deadline = lease.map(|lease| self.deadline(&state, lease));
            match deadline {
                Some(deadline) if deadline > now => state.table.postpone(id, deadline),
                _ => {
                    ids.push(id);
                    left = left.saturating_sub(weight(id));
                    state.table.postpone(id, now + RETRY);
                }
            }
        }
        ids
    }

    /// Whether [`Timers::expired`] has leases to check now.
    pub fn has_due(&self) -> bool {
        let due = self.next_deadline();
        due.is_some_and(|due| due <= self.time(&self.state.lock()))
    }

    /// When to call [`Timers::expired`] next, or `None` if this member is not the leader. That call
    /// may return nothing.
    pub fn next_deadline(&self) -> Option<Duration> {
        let state = self.state.lock();
        state
            .table
            .due
            .first()
            .filter(|_| state.leading)
            .map(|(due, _)| *due)
    }

    /// Call this when the grant of a lease is applied.
    pub fn add(&self, id: i64, granted_seconds: i64) {
        let ttl = to_duration(granted_seconds);
        self.totals.count_grant(ttl.as_secs());
        let mut state = self.state.lock();
        let deadline = self.time(&state) + ttl;
        state.set(id, granted_seconds, deadline);
    }

    /// Call this when the revoke of a lease is applied.
    pub fn remove(&self, id: i64) {
        let mut state = self.state.lock();
        let now = self.time(&state);
        let lease = state.table.leases.get(&id).filter(|_| state.leading);
        let expired = lease.is_some_and(|lease| self.deadline(&state, lease) <= now);
        state.table.remove(id);
        drop(state);
        self.totals.revoked.fetch_add(1, Relaxed);
        self.totals.expired.fetch_add(u64::from(expired), Relaxed);
    }

    /// Number of leases.
    pub(crate) fn count(&self) -> usize {
        self.state.lock().table.leases.len()
    }

    /// Counters for metrics.
    pub fn totals(&self) -> &Totals {
        &self.totals
    }

    /// Replaces all leases with those of a newly opened store. Each item is a lease id and its granted seconds.
    pub fn load(&self, leases: impl Iterator<Item = (i64, i64)>) {
        let (now, promotion) = {
            let state = self.state.lock();
            (self.time(&state), state.promotion)
        };
        let mut table = Table::default();
        for (id, granted_seconds) in leases {
            let deadline = now + to_duration(granted_seconds) + self.grace;
            table.set(id, granted_seconds, deadline, promotion);
        }
        // Drop the old table outside the lock, because that can take long.
        let old = std::mem::replace(&mut self.state.lock().table, table);
        drop(old);
    }

    fn time(&self, state: &State) -> Duration {
        state.time_at((self.now)())
    }

    fn deadline(&self, state: &State, lease: &LeaseTimer) -> Duration {
        match lease.promotion == state.promotion {
            true => lease.deadline,
            false => state.leader_since + to_duration(lease.granted_seconds) + self.grace,
        }
    }
}

impl fmt::Debug for Timers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.lock();
        let (leases, leading) = (state.table.leases.len(), state.leading);
        f.debug_struct("Timers")
            .field("leases", &leases)
            .field("leading", &leading)
            .finish()
    }
}

impl State {
    /// The time of the leases when the clock shows `real`.
    fn time_at(&self, real: Duration) -> Duration {
        let time = real.saturating_sub(self.time_missed);
        self.time_max.map_or(time, |max| time.min(max))
    }

    fn set(&mut self, id: i64, granted_seconds: i64, deadline: Duration) {
        self.table
            .set(id, granted_seconds, deadline, self.promotion);
    }
}

impl Table {
    fn set(&mut self, id: i64, granted_seconds: i64, deadline: Duration, promotion: u64) {
        let timer = LeaseTimer {
            granted_seconds,
            deadline,
            promotion,
            due: deadline,
        };
        if let Some(old) = self.leases.insert(id, timer) {
            self.due.remove(&(old.due, id));
        }
        self.due.insert((deadline, id));
    }

    fn postpone(&mut self, id: i64, due: Duration) {
        if let Some(lease) = self.leases.get_mut(&id) {
            self.due.remove(&(lease.due, id));
            lease.due = due;
            self.due.insert((due, id));
        }
    }

    fn remove(&mut self, id: i64) {
        if let Some(lease) = self.leases.remove(&id) {
            self.due.remove(&(lease.due, id));
        }
    }
}

/// Granted TTLs are between 1 and [`crate::TTL_MAX_SECONDS`]. A negative value counts as 0.
fn to_duration(granted_seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(granted_seconds).unwrap_or(0))
}

#[cfg(test)]
mod tests;
