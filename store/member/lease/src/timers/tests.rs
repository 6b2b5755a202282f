//! The timers with a clock that the test sets.

use std::sync::atomic::{AtomicU64, Ordering};

use super::*;

const GRACE: Duration = Duration::from_secs(1);

/// Timers with a time that the test sets, in milliseconds.
fn timers() -> (Timers, Arc<AtomicU64>) {
    let time = Arc::new(AtomicU64::new(50_000));
    let clock = time.clone();
    let now = Arc::new(move || Duration::from_millis(clock.load(Ordering::Relaxed)));
    (Timers::new(now, GRACE), time)
}

#[test]
fn the_time_of_a_lease_stands_still_while_nobody_can_renew_it() {
    let (timers, time) = timers();
    timers.promote();
    timers.add(7, 3);
    for remaining in [2, 1] {
        timers.run_for(Duration::from_secs(1));
        time.fetch_add(60_000, Ordering::Relaxed);
        assert_eq!(
            (timers.remaining(7), timers.expired(10, |_| 1)),
            (Some(remaining), vec![])
        );
    }
    timers.add(8, 3);
    timers.run_for(Duration::from_secs(1));
    assert_eq!(timers.remaining(8), Some(3), "a late grant gains nothing");
    time.fetch_add(1000, Ordering::Relaxed);
    assert_eq!(timers.expired(10, |_| 1), vec![7]);
}

#[test]
fn only_a_leader_renews_and_expires_leases() {
    let (timers, time) = timers();
    timers.add(7, 2);
    time.fetch_add(60_000, Ordering::Relaxed);
    assert_eq!(timers.renew(7), Renewal::NotLeader);
    assert_eq!(timers.expired(10, |_| 1), vec![]);
    assert_eq!((timers.times(7), timers.next_deadline()), (None, None));

    timers.promote();
    assert_eq!(
        timers.times(7),
        Some((3, 2)),
        "the full TTL plus the grace time"
    );
    time.fetch_add(2_999, Ordering::Relaxed);
    assert_eq!(timers.expired(10, |_| 1), vec![]);
    time.fetch_add(1, Ordering::Relaxed);
    assert_eq!(timers.expired(10, |_| 1), vec![7]);
    timers.demote();
    time.fetch_add(60_000, Ordering::Relaxed);
    assert_eq!(timers.expired(10, |_| 1), vec![]);
}

#[test]
fn an_expired_lease_cannot_be_renewed_and_is_returned_again_later() {
    let (timers, time) = timers();
    timers.promote();
    timers.add(1, 5);
    time.fetch_add(4_999, Ordering::Relaxed);
    assert_eq!(timers.renew(1), Renewal::Renewed(5));
    time.fetch_add(5_000, Ordering::Relaxed);
    assert_eq!(timers.renew(1), Renewal::Expired);
    assert_eq!(timers.expired(10, |_| 1), vec![1]);
    assert_eq!(
        timers.expired(10, |_| 1),
        vec![],
        "the lease is being revoked"
    );
    time.fetch_add(3_000, Ordering::Relaxed);
    assert_eq!(timers.expired(10, |_| 1), vec![1]);
    timers.remove(1);
    assert_eq!(timers.renew(1), Renewal::Unknown);
    time.fetch_add(10_000, Ordering::Relaxed);
    assert_eq!(timers.expired(10, |_| 1), vec![]);
}

#[test]
fn expired_leases_are_returned_in_order_and_up_to_the_maximum() {
    let (timers, time) = timers();
    timers.promote();
    for (id, ttl) in [(1, 30), (2, 10), (3, 20)] {
        timers.add(id, ttl);
    }
    assert_eq!(timers.ids_by_remaining(), vec![2, 3, 1]);
    time.fetch_add(30_000, Ordering::Relaxed);
    assert_eq!(timers.expired(2, |_| 1), vec![2, 3]);
    assert_eq!(timers.expired(2, |_| 1), vec![1]);
}

#[test]
fn a_new_leader_extends_leases_that_expired_meanwhile() {
    let (timers, time) = timers();
    timers.promote();
    timers.add(1, 10);
    timers.add(2, 5);
    timers.demote();
    time.fetch_add(100_000, Ordering::Relaxed);
    timers.promote();
    assert_eq!(timers.expired(10, |_| 1), vec![]);
    assert_eq!(timers.ids_by_remaining(), vec![2, 1]);
    assert_eq!(timers.renew(2), Renewal::Renewed(5));
    time.fetch_add(11_000, Ordering::Relaxed);
    assert_eq!(timers.expired(10, |_| 1), vec![2, 1]);
}

#[test]
fn many_leases_do_not_delay_a_new_leader() {
    const LEASES: usize = 3 * CHECKS_MAX;
    let (timers, time) = timers();
    timers.load((0..LEASES as i64).map(|id| (id, 60)));
    time.fetch_add(600_000, Ordering::Relaxed);
    let updated = || {
        let state = timers.state.lock();
        let leases = state.table.leases.values();
        leases
            .filter(|lease| lease.deadline.max(lease.due) > (timers.now)())
            .count()
    };
    timers.promote();
    assert_eq!(updated(), 0);
    assert_eq!(timers.expired(10, |_| 1), vec![]);
    assert_eq!(updated(), CHECKS_MAX);
    assert_eq!(timers.times(LEASES as i64 - 1), Some((61, 60)));
}

#[test]
fn a_renewal_reads_the_clock_under_the_lock() {
    let was_locked = Arc::new(AtomicU64::new(0));
    let timers = Arc::new_cyclic(|timers: &std::sync::Weak<Timers>| {
        let (timers, was_locked) = (timers.clone(), was_locked.clone());
        let now = move || {
            let is_locked = timers.upgrade().unwrap().state.try_lock().is_none();
            was_locked.store(u64::from(is_locked), Ordering::Relaxed);
            Duration::ZERO
        };
        Timers::new(Arc::new(now), Duration::ZERO)
    });
    timers.promote();
    assert_eq!(timers.renew(1), Renewal::Unknown);
    assert_eq!(was_locked.load(Ordering::Relaxed), 1);
}

#[test]
fn a_heavy_lease_ends_a_round_but_is_never_left_out() {
    let (timers, time) = timers();
    timers.promote();
    for id in [1, 2, 50, 60] {
        timers.add(id, id);
    }
    time.fetch_add(60_000, Ordering::Relaxed);
    assert_eq!(timers.expired(10, |id| id as usize), [1, 2, 50]);
    assert_eq!(timers.expired(10, |id| id as usize), [60]);
}
