use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use mainstay_ids::StoreId;

use super::*;
use crate::Rank;

const MIB: usize = 1 << 20;

const LIMIT: usize = 256 * MIB;

fn divide_at(memory: &Memory, measured: usize, index: usize) -> Plan {
    divide_with_sockets(memory, measured, 0, index)
}

fn divide_with_sockets(memory: &Memory, measured: usize, sockets: usize, index: usize) -> Plan {
    let sizes = CacheSizes {
        records: 24 * MIB,
        blocks: 8 * MIB,
        write_buffer: 8 * MIB,
        index_max: None,
    };
    let observed = Observed {
        limit: LIMIT,
        measured,
        sockets,
        sizes,
    };
    let counted = Counted {
        index,
        full_event_caches: 24 * MIB,
        ..Counted::default()
    };
    memory.divide(observed, counted)
}

fn divide(memory: &Memory) -> Plan {
    divide_at(memory, 30 * MIB, 10 * MIB)
}

fn poll<T>(future: Pin<&mut impl Future<Output = T>>) -> Option<T> {
    match future.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => Some(value),
        Poll::Pending => None,
    }
}

fn start() -> (Memory, Account) {
    let memory = Memory::new(LIMIT);
    divide(&memory);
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
fn a_burst_gets_no_more_at_its_start_than_under_steady_load() {
    let (memory, _) = start();
    let transit_at = |measured: usize| divide_at(&memory, measured * MIB, 0).transit;
    assert_eq!(transit_at(5), transit_at(30));
    assert!(transit_at(60) < transit_at(30));
}

#[test]
fn only_unexplained_memory_that_lasts_causes_refusals() {
    let (memory, account) = start();
    let before = account.grant_max();
    assert_eq!(divide_at(&memory, 110 * MIB, 10 * MIB).grant_max, before);
    (0..100).for_each(|_| _ = divide_at(&memory, 110 * MIB, 10 * MIB));
    assert!(account.grant_max() < before / 2);
    assert_eq!(divide(&memory).grant_max, before);
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_no_longer_fits_does_not_wait_for_ever() {
    let (memory, account) = start();
    let mut large = pin!(account.take(account.grant_max(), Rank::First));
    assert!(poll(large.as_mut()).is_none());
    divide_at(&memory, 0, 80 * MIB);
    assert!(tokio::time::timeout(INTERVAL, &mut large).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_stream_waits_for_the_memory_that_transit_has_borrowed() {
    let (memory, account) = start();
    let mut large = pin!(account.take(account.grant_max(), Rank::First));
    assert!(poll(large.as_mut()).is_none());
    divide(&memory);
    let large = large.await;
    let streams = fill(&account, |grant| grant.try_keep(20_000));
    assert!(account.bytes() < LIMIT / 8 * 5 && streams.len() > 200);
    assert!(!memory.book_connection().fits);
    let mut room = pin!(memory.wait_for_room(Duration::from_secs(60)));
    assert!(tokio::time::timeout(INTERVAL, &mut room).await.is_err());
    drop(large);
    assert!(tokio::time::timeout(INTERVAL, &mut room).await.is_ok());
    assert!(account.grant().try_keep(MIB) && memory.book_connection().fits);
}

#[test]
fn connections_close_when_the_index_or_their_sockets_take_their_memory() {
    let (memory, _) = start();
    let _connections = Vec::from_iter((0..2000).map(|_| memory.book_connection()));
    assert_eq!(divide_at(&memory, 200 * MIB, 10 * MIB).excess, 0);
    assert!(divide_at(&memory, 0, 65 * MIB).excess > 10 * MIB);
    let excess =
        [(); 8].map(|()| divide_with_sockets(&memory, 150 * MIB, 55 * MIB, 10 * MIB).excess);
    assert!(excess[6] == 0 && excess[7] > 10 * MIB, "{excess:?}");
    assert!(divide_at(&memory, 245 * MIB, 10 * MIB).excess > 10 * MIB);
}

#[test]
fn the_sockets_of_other_programs_close_no_connection() {
    let (memory, _) = start();
    let _connections = Vec::from_iter((0..500).map(|_| memory.book_connection()));
    assert_eq!(
        divide_with_sockets(&memory, 200 * MIB, 150 * MIB, 10 * MIB).excess,
        0
    );
}

#[test]
fn streams_fill_their_sockets_no_faster_than_these_are_measured() {
    let (memory, _) = start();
    let (backlog, mut fast) = (Backlog::new(&memory, Owner::Host), Sent::default());
    backlog.record_sent(&mut fast, 1000 * MIB);
    let mut streams = 0;
    while backlog.allows_more(&Sent::default(), false) {
        backlog.record_sent(&mut Sent::default(), SOCKET_BYTES);
        streams += 1;
    }
    assert_eq!(streams, memory.plan().backlog_max / SOCKET_BYTES);
    assert!(backlog.allows_more(&fast, false));
    divide(&memory);
    assert!(backlog.allows_more(&Sent::default(), false));
}

#[test]
fn a_full_backlog_stops_only_the_streams_whose_clients_are_behind() {
    let (memory, _) = start();
    let (backlog, new) = (Backlog::new(&memory, Owner::Host), Sent::default());
    backlog.add(Unsent::Responses, LIMIT);
    assert!(backlog.is_full(Unsent::Responses) && backlog.allows_more(&new, true));
    assert!(backlog.is_needed());
    backlog.remove(Unsent::Responses, LIMIT);
    backlog.add(Unsent::Streamed, memory.plan().backlog_max);
    assert!(!backlog.allows_more(&new, true) && !backlog.is_needed());
    for _ in 0..3 {
        let send = || backlog.record_sent(&mut Sent::default(), 16 << 10);
        let parts = std::iter::from_fn(|| backlog.allows_more(&new, false).then(send));
        assert_eq!(parts.count(), MIB / (16 << 10));
        divide(&memory);
        assert!(backlog.is_needed());
    }
    (0..8).for_each(|_| _ = divide(&memory));
    assert!(!backlog.is_needed());
}

#[test]
fn stalled_readers_are_needed_when_a_new_client_finds_no_room() {
    let (memory, _) = start();
    let backlog = Backlog::new(&memory, Owner::Host);
    backlog.add(Unsent::Streamed, memory.plan().backlog_max * 3 / 2);
    let mut connections = Vec::new();
    while connections
        .last()
        .is_none_or(|it: &BookedConnection| it.fits)
    {
        assert!(!backlog.is_needed());
        connections.push(memory.book_connection());
    }
    assert!(connections.len() > 100 && backlog.is_needed());
}

#[test]
fn the_largest_grant_of_each_owner_is_served_by_an_idle_member() {
    for index in (0..116).map(|mebibytes| mebibytes * MIB) {
        for owner in [Owner::Host, Owner::Store(StoreId(1))] {
            let (memory, _) = start();
            divide_at(&memory, 0, index);
            let account = Account::new(&memory, owner);
            let mut large = pin!(
                memory
                    .0
                    .queue
                    .enqueue(owner, account.grant_max(), Rank::First)
            );
            divide_at(&memory, 0, index);
            assert!(poll(large.as_mut()).is_some(), "{owner:?} beside {index}");
        }
    }
}

#[test]
fn nobody_waits_for_room_that_streams_have_taken() {
    for index in [0, 70 * MIB, 116 * MIB] {
        let (memory, account) = start();
        divide_at(&memory, 0, index);
        let _streams = fill(&account, |grant| grant.try_keep(20_000));
        assert_eq!(divide_at(&memory, 0, index).excess, 0);
        assert!(poll(pin!(memory.wait_for_room(Duration::MAX))).is_some());
    }
}

#[test]
fn the_backlog_of_a_store_leaves_room_for_others() {
    let (memory, _) = start();
    let [a, b, host] = [
        Owner::Store(StoreId(1)),
        Owner::Store(StoreId(2)),
        Owner::Host,
    ]
    .map(|it| Backlog::new(&memory, it));
    while !a.is_full(Unsent::Streamed) {
        a.add(Unsent::Streamed, 100_000);
    }
    assert!(!b.is_full(Unsent::Streamed) && !host.is_full(Unsent::Streamed));
    while !host.is_full(Unsent::Streamed) {
        host.add(Unsent::Streamed, 100_000);
    }
    assert!(b.is_full(Unsent::Streamed) && a.bytes() + host.bytes() < LIMIT / 4);
    assert!(
        Account::new(&memory, Owner::Host)
            .grant()
            .try_set_aside(8 * MIB)
    );
    a.remove(Unsent::Streamed, a.bytes());
    assert!(!a.is_full(Unsent::Streamed));
}

#[test]
fn caches_shrink_before_the_memory_in_transit_is_used_up_and_grow_back() {
    let (memory, account) = start();
    let divide = || divide_at(&memory, 0, 55 * MIB);
    let (before, percent) = (divide().transit, memory.cache_bytes(100));
    let mut grant = account.grant();
    assert!(grant.try_resize(before / 3));
    assert!(divide().transit > before && memory.cache_bytes(100) < percent - 20);
    drop(grant);
    divide();
    assert!(memory.cache_bytes(100) < percent - 10);
    (0..40).for_each(|_| _ = divide());
    assert_eq!(memory.cache_bytes(100), percent);
}

#[tokio::test]
async fn a_large_waiter_gets_room_and_stops_no_small_one() {
    let (memory, account) = start();
    let slow = fill(&account, |grant| grant.try_resize(MIB));
    let mut large = pin!(account.take(account.grant_max(), Rank::First));
    assert!(poll(large.as_mut()).is_none());
    assert!(account.grant().try_resize(100_000));
    drop(slow);
    divide(&memory);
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
    assert_eq!(divide(&memory).grant_max, before);
    assert!(account.grant().try_keep(MIB));
}

#[test]
fn what_stays_for_ever_leaves_room_for_calls_and_for_other_stores() {
    let (memory, host) = start();
    let [a, b] = [1, 2].map(|id| Account::new(&memory, Owner::Store(StoreId(id))));
    let _of_a = fill(&a, |grant| grant.try_keep(20_000));
    assert!(a.grant().try_set_aside(MIB) && b.grant().try_keep(20_000));
    let _of_host = fill(&host, |grant| grant.try_keep(20_000));
    let division = divide(&memory);
    assert!(host.grant().try_set_aside(MIB));
    assert!(
        division.resident <= LIMIT / 16 * 9 && division.connections_max > 100 * CONNECTION_BYTES
    );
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
