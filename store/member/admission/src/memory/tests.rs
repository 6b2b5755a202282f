use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use super::*;
use crate::Rank;

const MIB: usize = 1 << 20;

const IDLE: Usage = Usage {
    limit: 256 * MIB,
    measured: 30 * MIB,
    index: 10 * MIB,
    connections: 10,
    database: 5 * MIB,
    fixed: 50 * MIB,
    caches: 0,
    full_caches: 50 * MIB,
};

fn poll<T>(future: Pin<&mut impl Future<Output = T>>) -> Option<T> {
    match future.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => Some(value),
        Poll::Pending => None,
    }
}

fn start() -> (Memory, Account) {
    let memory = Memory::new(IDLE.limit);
    memory.divide(IDLE);
    let account = Account::new(&memory, Owner::Host);
    (memory, account)
}

fn fill(account: &Account, take: impl Fn(&mut Grant) -> bool) -> Vec<Grant> {
    let next = || {
        let mut grant = account.grant();
        take(&mut grant).then_some(grant)
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn the_parts_add_up_at_any_limit_and_follow_the_measured_memory() {
    let (memory, _) = start();
    for (limit, measured) in [(256, 30), (256, 100), (8192, 30), (200, 30)] {
        let it = memory.divide(Usage {
            limit: limit * MIB,
            measured: measured * MIB,
            ..IDLE
        });
        let sum = it.margin + it.fixed + it.resident + it.unexplained + it.caches + it.transit;
        assert_eq!(sum, limit * MIB, "{it:?}");
        assert!(it.unexplained + it.resident + IDLE.database >= measured * MIB);
    }
}

#[test]
fn a_burst_gets_no_more_at_its_start_than_under_steady_load() {
    let (memory, _) = start();
    let spare_at = |measured: usize| {
        let it = memory.divide(Usage {
            measured: measured * MIB,
            ..IDLE
        });
        it.caches + it.transit
    };
    assert_eq!(spare_at(16), spare_at(46));
    assert_eq!(spare_at(60) - spare_at(70), 10 * MIB);
}

#[test]
fn caches_shrink_before_the_memory_in_transit_is_used_up_and_grow_back() {
    let (memory, account) = start();
    assert_eq!(memory.cache_bytes(100), 100);
    let before = memory.division().transit;
    let mut grant = account.grant();
    assert!(grant.try_resize(before / 4 * 3));
    assert!(memory.divide(IDLE).transit > before);
    assert!(memory.cache_bytes(100) < 50);
    drop(grant);
    for _ in 0..40 {
        memory.divide(IDLE);
    }
    assert_eq!(memory.cache_bytes(100), 100);
}

#[tokio::test]
async fn a_large_waiter_gets_room_and_stops_no_small_one() {
    let (memory, account) = start();
    let slow = fill(&account, |grant| grant.try_resize(MIB));
    let mut large = pin!(account.take(account.grant_max(), Rank::First));
    assert!(poll(large.as_mut()).is_none());
    assert!(account.grant().try_resize(100_000));
    drop(slow);
    memory.divide(IDLE);
    assert!(poll(large).is_some());
    assert_eq!(account.bytes(), 0);
}

#[test]
fn unread_responses_leave_room_for_the_longest_request() {
    let (memory, requests) = start();
    let responses = Account::of_kind(&memory, Owner::Host, Kind::Responses);
    let _unread = fill(&responses, |grant| grant.try_resize(40_000));
    assert!(requests.grant().try_resize(4 * MIB));
}

#[tokio::test]
async fn grants_that_all_must_grow_do_not_block_each_other() {
    let (memory, account) = start();
    let grow = |mut grant: Grant| async move {
        grant.wait_for(20 * MIB, Rank::First, MIB).await;
        tokio::task::yield_now().await;
    };
    let grants = fill(&account, |grant| grant.try_resize(3 * MIB));
    let tasks = tokio::task::JoinSet::from_iter(grants.into_iter().map(grow));
    assert!(tasks.join_all().await.len() > 20);
    assert_eq!(memory.0.in_transit.load(Relaxed) + account.bytes(), 0);
}

#[tokio::test]
async fn requests_that_wait_for_more_let_only_few_new_ones_in() {
    let (memory, other) = start();
    let requests = Account::of_kind(&memory, Owner::Host, Kind::Requests);
    let _held = fill(&other, |grant| grant.try_resize(20 * MIB));
    let mut waiting = Vec::new();
    loop {
        let mut grant = requests.grant();
        if !grant.try_resize(3 * MIB) {
            break;
        }
        let mut grow = Box::pin(async move { grant.wait_for(30 * MIB, Rank::First, MIB).await });
        assert!(poll(grow.as_mut()).is_none());
        waiting.push(grow);
    }
    assert_eq!(waiting.len(), 17);
    assert!(other.grant().try_resize(MIB));
}

#[test]
fn streams_and_the_largest_response_do_not_depend_on_the_calls_that_wait() {
    let (memory, account) = start();
    let before = account.grant_max();
    let _waiting = fill(&account, |grant| grant.try_set_aside(MIB));
    assert_eq!(memory.divide(IDLE).grant_max, before);
    assert!(account.grant().try_keep(MIB));
}

#[test]
fn what_stays_for_ever_leaves_room_for_calls_and_for_other_stores() {
    let (memory, host) = start();
    let [a, b] = [1, 2].map(|id| Account::new(&memory, Owner::Store(id)));
    let _of_a = fill(&a, |grant| grant.try_keep(20_000));
    assert!(a.grant().try_set_aside(MIB) && b.grant().try_keep(20_000));
    let _of_host = fill(&host, |grant| grant.try_keep(20_000));
    let division = memory.divide(IDLE);
    assert!(host.grant().try_set_aside(MIB));
    assert!(division.resident < IDLE.limit / 16 * 9 && division.connections_max > 200);
}

#[tokio::test]
async fn a_loan_is_reclaimed_only_if_it_is_old_and_needed() {
    let (memory, account) = start();
    let lend = |grants: Vec<Grant>| Loan::new(&account, Some(grants));
    let old = lend(fill(&account, |grant| grant.try_resize(MIB)));
    (0..1000).for_each(|_| memory.reclaim());
    let mut waiter = pin!(account.take(20 * MIB, Rank::First));
    assert!(poll(waiter.as_mut()).is_none());
    let young = lend(Vec::new());
    memory.reclaim();
    assert!(poll(waiter).is_some());
    assert!(old.take().flatten().is_none() && young.take().flatten().is_some());
}
