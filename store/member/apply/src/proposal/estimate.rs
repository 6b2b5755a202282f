//! Estimates the [work](mainstay_mvcc::work) of a command before it is proposed.
//!
//! The estimate covers both branches of a txn, and assumes that no compare ends early. So it is too low only if the store
//! grows before the command is applied.

use std::collections::HashSet;

use mainstay_mvcc::{RangeSize, Store, work};
use mainstay_proto::{
    entry::command::Body,
    etcdserverpb::{
        Compare, PutRequest, RangeRequest, TxnRequest, compare::CompareTarget, request_op::Request,
    },
};

use crate::Tenant;

/// A txn is costly if it compares the values of more keys than this.
const VALUE_COMPARES_MAX: usize = 4;

/// Reads up to these sizes cost about as much as their request.
const LITTLE_KEYS: u64 = 64;
const LITTLE_BYTES: u64 = 64 << 10;

/// A part of a command.
enum Step<'a> {
    Compare(&'a Compare),
    Put(&'a PutRequest),
    Delete(&'a [u8], &'a [u8]),
    Range(Option<&'a RangeRequest>),
    Revoke(i64),
}

impl Step<'_> {
    fn writes_stored_data(&self) -> bool {
        match self {
            Step::Put(put) => put.ignore_value,
            Step::Delete(_, range_end) => !range_end.is_empty(),
            Step::Compare(_) | Step::Range(_) | Step::Revoke(_) => false,
        }
    }
}

/// Whether this is a txn whose writes can be far larger than its text. [`Tenant::estimate_writes`] knows more.
pub fn may_write_much(body: &Body) -> bool {
    let mut found = false;
    if let Body::Txn(txn) = body {
        for_each_step_of_txn(txn, &mut |step| found |= step.writes_stored_data());
    }
    found
}

fn for_each_step<'a>(body: &'a Body, visit: &mut impl FnMut(Step<'a>)) {
    match body {
        Body::Put(put) => visit(Step::Put(put)),
        Body::DeleteRange(delete) => visit(Step::Delete(&delete.key, &delete.range_end)),
        Body::Txn(txn) => for_each_step_of_txn(txn, visit),
        Body::LeaseRevoke(revoke) => visit(Step::Revoke(revoke.id)),
        _ => {}
    }
}

fn for_each_step_of_txn<'a>(txn: &'a TxnRequest, visit: &mut impl FnMut(Step<'a>)) {
    txn.compare
        .iter()
        .for_each(|compare| visit(Step::Compare(compare)));
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            Some(Request::RequestPut(put)) => visit(Step::Put(put)),
            Some(Request::RequestDeleteRange(delete)) => {
                visit(Step::Delete(&delete.key, &delete.range_end))
            }
            Some(Request::RequestTxn(inner)) => for_each_step_of_txn(inner, visit),
            Some(Request::RequestRange(range)) => visit(Step::Range(Some(range))),
            None => visit(Step::Range(None)),
        }
    }
}

fn reads_values(compare: &Compare) -> bool {
    compare.target == CompareTarget::Value as i32
}

/// What a command costs, as far as its text shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    /// Compares and operations.
    pub steps: usize,
    /// Those whose work grows with the data in the store. [`Tenant::estimate`] knows more.
    pub costly_steps: usize,
    /// Whether a step can read much more than the response shows.
    pub has_hidden_reads: bool,
}

impl Shape {
    /// `checks_leases` is true if the caller needs a permission for each key of a lease.
    pub fn of(body: &Body, checks_leases: bool) -> Shape {
        let (mut steps, mut value_compares, mut costly_steps) = (0, 0, 0);
        let mut has_long_range = false;
        for_each_step(body, &mut |step| {
            steps += 1;
            let is_costly = match step {
                Step::Compare(compare) => {
                    value_compares += usize::from(reads_values(compare));
                    !compare.range_end.is_empty() || value_compares > VALUE_COMPARES_MAX
                }
                Step::Put(put) => put.ignore_value || (checks_leases && put.lease != 0),
                Step::Delete(_, range_end) => !range_end.is_empty(),
                Step::Revoke(_) => checks_leases,
                Step::Range(range) => {
                    has_long_range |=
                        range.is_some_and(|it| !it.range_end.is_empty() || it.revision > 0);
                    false
                }
            };
            costly_steps += usize::from(is_costly);
        });
        Shape {
            steps,
            costly_steps,
            has_hidden_reads: has_long_range || value_compares > 0,
        }
    }
}

impl Tenant {
    /// The work that depends on the data. The count ends somewhere above `enough`. This reads the index and waits for apply, so
    /// it can take milliseconds.
    pub fn estimate(&self, body: &Body, checks_leases: bool, enough: u64) -> u64 {
        let (store, mut total) = (self.store(), 0);
        for_each_step(body, &mut |step| {
            if let Some(left) = enough.checked_sub(total) {
                total += self.work_of(&store, step, checks_leases, left);
            }
        });
        total
    }

    /// Like [`Tenant::estimate`], only for the writes. A range counts once, because a key dies only once.
    pub fn estimate_writes(&self, body: &Body, enough: u64) -> u64 {
        let (store, mut total, mut deleted) = (self.store(), 0, HashSet::new());
        for_each_step(body, &mut |step| {
            let is_repeated = matches!(step, Step::Delete(key, end) if !deleted.insert((key, end)));
            if let Some(left) = enough
                .checked_sub(total)
                .filter(|_| step.writes_stored_data() && !is_repeated)
            {
                total += self.work_of(&store, step, false, left);
            }
        });
        total
    }

    fn work_of(&self, store: &Store, step: Step<'_>, checks_leases: bool, enough: u64) -> u64 {
        let measure = |key, range_end, work_of: &dyn Fn(RangeSize) -> u64| {
            work_of(store.measure(key, range_end, |size| work_of(size) > enough))
        };
        let visits = |size: RangeSize| work::of_visits(size.keys, size.key_bytes);
        let of_lease = |id: i64| {
            let mut total = 0;
            let count = |key: &[u8]| {
                total += work::of_visits(1, key.len() as u64);
                if total > enough { Err(()) } else { Ok(()) }
            };
            let is_above =
                checks_leases && id != 0 && self.leases.try_for_each_key(id, count).is_err();
            if is_above { enough + 1 } else { total }
        };
        match step {
            Step::Compare(compare) if reads_values(compare) => {
                measure(&compare.key, &compare.range_end, &|size| {
                    visits(size) + size.value_bytes
                })
            }
            Step::Compare(compare) => measure(&compare.key, &compare.range_end, &visits),
            // The value is read, and written again.
            Step::Put(put) if put.ignore_value => {
                of_lease(put.lease) + measure(&put.key, &[], &|size| 2 * size.value_bytes)
            }
            Step::Put(put) => of_lease(put.lease),
            Step::Delete(key, range_end) => measure(key, range_end, &|size| {
                work::of_writes(size.keys, size.key_bytes)
            }),
            Step::Revoke(id) => of_lease(id),
            Step::Range(_) => 0,
        }
    }

    /// Whether the range now has so little data that no order or filter makes it costly.
    pub fn range_reads_little(&self, range: &RangeRequest) -> bool {
        self.read_little(&[Step::Range(Some(range))])
    }

    /// Like [`Tenant::range_reads_little`], for all compares and ranges together.
    pub fn txn_reads_little(&self, txn: &TxnRequest) -> bool {
        let mut steps = Vec::new();
        for_each_step_of_txn(txn, &mut |step| steps.push(step));
        self.read_little(&steps)
    }

    fn read_little(&self, steps: &[Step<'_>]) -> bool {
        let store = self.store();
        let subtract = |(keys, bytes): (u64, u64), step: &Step<'_>| {
            let size = match step {
                Step::Range(Some(range)) if range.revision > 0 => return None,
                Step::Range(Some(range)) => {
                    store.measure_few(&range.key, &range.range_end, keys)?
                }
                Step::Compare(compare) => {
                    store.measure_few(&compare.key, &compare.range_end, keys)?
                }
                Step::Delete(key, range_end) => store.measure_few(key, range_end, keys)?,
                Step::Put(put) => store.measure_few(&put.key, &[], keys)?,
                Step::Range(None) | Step::Revoke(_) => return None,
            };
            keys.checked_sub(size.keys.max(1))
                .zip(bytes.checked_sub(size.key_bytes + size.value_bytes))
        };
        steps
            .iter()
            .try_fold((LITTLE_KEYS, LITTLE_BYTES), subtract)
            .is_some()
    }

    /// Whether the command can create a key for which `counts` is true.
    pub fn may_create(&self, body: &Body, counts: impl Fn(&[u8]) -> bool) -> bool {
        let (store, mut creates) = (self.store(), false);
        for_each_step(body, &mut |step| {
            creates |= matches!(step, Step::Put(put) if counts(&put.key) && store.key_meta(&put.key).is_none());
        });
        creates
    }
}
