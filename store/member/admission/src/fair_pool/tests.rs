use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use mainstay_ids::StoreId;

use super::*;

const A: Owner = Owner::Store(StoreId(1));
const B: Owner = Owner::Store(StoreId(2));

fn poll(future: Pin<&mut impl Future<Output = Permit>>) -> Option<Permit> {
    match future.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(permit) => Some(permit),
        Poll::Pending => None,
    }
}

fn take_all(pool: &FairPool, owner: Owner) -> Vec<Permit> {
    std::iter::from_fn(|| poll(pin!(pool.take(owner, 1)))).collect()
}

#[test]
fn each_store_leaves_half_and_all_leave_the_reserve_of_the_host() {
    let pool = FairPool::new(64);
    let held = Vec::from_iter((1..=7).map(|id| take_all(&pool, Owner::Store(StoreId(id)))));
    assert_eq!(
        Vec::from_iter(held.iter().map(Vec::len)),
        [24, 12, 6, 3, 2, 1, 0]
    );
    assert_eq!(take_all(&pool, Owner::Host).len(), 16);
    drop(held);
    assert_eq!(take_all(&pool, Owner::Host).len(), 64);
    assert_eq!(pool.used(), 0);
    assert_eq!(take_all(&FairPool::with_store_max(64, 5), A).len(), 5);
}

#[test]
fn the_host_gets_one_item_of_a_full_pool() {
    let pool = FairPool::new(1);
    let of_store = take_all(&pool, A);
    assert_eq!((of_store.len(), take_all(&pool, Owner::Host).len()), (1, 1));
    assert!(!pool.empty_permit(Owner::Host).try_resize(9));
    assert!(!pool.empty_permit(B).try_resize(1));
}

#[test]
fn a_store_that_holds_least_is_next_however_long_another_queue_is() {
    let pool = FairPool::new(4);
    let (mut of_a, _of_c) = (
        take_all(&pool, A),
        take_all(&pool, Owner::Store(StoreId(3))),
    );
    let (mut more_of_a, mut of_b) = (pin!(pool.take(A, 1)), pin!(pool.take(B, 1)));
    assert!(poll(more_of_a.as_mut()).is_none() && poll(of_b.as_mut()).is_none());
    of_a.pop();
    let _of_b = poll(of_b).expect("the turn of B");
    assert!(poll(more_of_a).is_none());
}

#[test]
fn a_waiter_that_gives_up_keeps_nothing() {
    for is_granted in [false, true] {
        let pool = FairPool::with_store_max(100, 10);
        let mut first = poll(pin!(pool.take(A, 5))).unwrap();
        let (mut large, mut small) = (Box::pin(pool.take(A, 10)), pin!(pool.take(A, 1)));
        assert!(poll(large.as_mut()).is_none());
        assert!(poll(small.as_mut()).is_none(), "it must not overtake");
        assert!(first.try_resize(if is_granted { 0 } else { 5 }));
        drop(large);
        drop((poll(small).unwrap(), first));
        assert_eq!(pool.used(), 0);
    }
}

#[test]
fn a_large_waiter_lets_small_ones_pass_and_then_collects() {
    let pool = FairPool::new(10);
    let mut held = take_all(&pool, Owner::Host);
    let mut large = pin!(pool.enqueue(Owner::Host, 8, Rank::After(8)));
    let mut passed = 0;
    while poll(large.as_mut()).is_none() {
        let small = pin!(pool.enqueue(Owner::Host, 1, Rank::After(1)));
        held.pop();
        if let Some(permit) = poll(small) {
            held.push(permit);
            passed += 1;
        }
    }
    assert_eq!(passed, 7);
}

#[test]
fn a_busy_host_does_not_starve_a_store() {
    let pool = FairPool::new(16);
    let mut held = take_all(&pool, Owner::Host);
    let (mut of_host, mut of_a) = (pin!(pool.take(Owner::Host, 1)), pin!(pool.take(A, 4)));
    assert!(poll(of_host.as_mut()).is_none() && poll(of_a.as_mut()).is_none());
    held.truncate(12);
    let _of_a = poll(of_a).expect("the turn of A");
    assert!(poll(of_host.as_mut()).is_none());
    pool.resize(17);
    assert!(poll(of_host).is_some());
}
