//! The memory of responses, from their first key until their last byte is sent. All stores share one pool of it.

use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use mainstay_mvcc::{Error as StoreError, ListFormat, Store, work::ReadMemory};
use mainstay_threads::{FairPool, Owner, Permit};
use tonic::Status;

use crate::error::Error;
use crate::limits::INLINE_RESPONSE_BYTES;

/// A response is in memory twice while it is encoded, and twice as often for JSON.
const COPIES: usize = 2;
/// Up to this memory, a response needs nothing of the pool.
const FREE_BYTES_OF_HOST: usize = 256 << 10;
const FREE_BYTES_OF_STORE: usize = 32 << 10;
/// Thousands of such responses can be in transit.
const FREE_DIVISOR: usize = 2048;
/// A piece of a long list has this part of the memory that is left, so many slow readers fit.
const SPARE_DIVISOR: usize = 32;
const SMALL_DIVISOR: usize = 8;
const MARGIN_DIVISOR: usize = 8;
/// Each part costs a read of the whole record.
const PARTS_OF_RECORD_MAX: usize = 32;
const PIECE_BYTES_MIN: usize = 8 << 10;
const PIECE_BYTES_MAX: usize = 2 << 20;
/// The ranges of a store's request may read this many allowances in addition to four times the store.
const READ_ALLOWANCES: usize = 16;

/// What the responses of one owner may take.
#[derive(Clone)]
pub struct ResponseLimits {
    pool: FairPool,
    owner: Owner,
    free_bytes: usize,
    bytes_max: Arc<AtomicUsize>,
    /// Allowed above `bytes_max`, outside the pool.
    margin_bytes: usize,
    copies: usize,
}

/// Half of the part that the stores share. So what one store holds leaves room for the largest response of another.
fn store_max(pool_bytes: usize) -> usize {
    pool_bytes / 8 * 3
}

impl ResponseLimits {
    pub fn new_pool(bytes: usize) -> FairPool {
        FairPool::with_store_max(bytes, store_max(bytes))
    }

    /// The most memory of one request.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max.load(Relaxed)
    }

    /// The largest response that is built whole.
    pub fn response_bytes_max(&self) -> usize {
        self.bytes_max() / self.copies
    }

    /// Only for the host, whose largest response is above the pool. The index needs room to grow too.
    pub fn leave_room_for_index(&self, bytes: usize) {
        let pool = self.pool.size();
        let left = pool.saturating_mul(2).saturating_sub(bytes + bytes / 2);
        self.bytes_max.store(left.max(store_max(pool)), Relaxed);
    }

    pub fn new(pool: FairPool, owner: Owner) -> ResponseLimits {
        let (free_bytes, bytes_max) = match owner {
            Owner::Host => (
                (pool.size() / FREE_DIVISOR).clamp(FREE_BYTES_OF_STORE, FREE_BYTES_OF_HOST),
                pool.size().saturating_mul(2),
            ),
            Owner::Store(_) => (FREE_BYTES_OF_STORE, store_max(pool.size())),
        };
        ResponseLimits {
            pool,
            owner,
            free_bytes,
            bytes_max: Arc::new(bytes_max.into()),
            margin_bytes: 0,
            copies: COPIES,
        }
    }

    /// What a response may take if it can choose. Half of the memory is left to those that cannot.
    pub fn spare_bytes(&self) -> usize {
        let of_pool = (self.pool.size() / 2).saturating_sub(self.pool.used());
        let of_owner = (self.bytes_max() / 2).saturating_sub(self.pool.held_by(self.owner));
        (of_pool.min(of_owner) / SPARE_DIVISOR).max(PIECE_BYTES_MIN)
    }

    /// The gateway converts only whole records.
    pub fn piece_bytes(&self, longest_record_bytes: usize) -> usize {
        let divisor = if self.copies > COPIES {
            1
        } else {
            PARTS_OF_RECORD_MAX
        };
        self.spare_bytes()
            .min(PIECE_BYTES_MAX)
            .max(longest_record_bytes / divisor)
    }

    /// The longest response that needs at most two fifths of this owner's part of the pool. Two of them leave room for short ones.
    pub fn whole_bytes_max(&self) -> usize {
        self.bytes_max().min(self.pool.size()) / 5 * 2 / self.copies
    }

    pub fn list_format(&self, field: u32) -> ListFormat {
        // A key without its value costs far less from the index than from its record.
        ListFormat {
            field,
            key_bytes_max: 8 * self.spare_bytes(),
        }
    }

    pub fn for_json(self) -> ResponseLimits {
        ResponseLimits {
            copies: 2 * COPIES,
            ..self
        }
    }

    /// A write is checked before it is proposed. Its ranges can grow after that, when a refusal would come too late.
    pub fn after_write(self) -> ResponseLimits {
        ResponseLimits {
            margin_bytes: self.pool.size() / MARGIN_DIVISOR,
            ..self
        }
    }

    pub fn memory(&self, permit: Option<Permit>) -> ResponseMemory<'_> {
        ResponseMemory {
            limits: self,
            covered: Cell::new(permit.as_ref().map_or(self.free_bytes, Permit::amount)),
            permit: RefCell::new(permit),
            taken: Cell::new(0),
            read_bytes_left: Cell::new(usize::MAX),
            caller: None,
            takes_only_spare: false,
            shortage: Cell::new(None),
        }
    }

    /// For a response that could also go in pieces.
    pub fn spare_memory(&self) -> ResponseMemory<'_> {
        ResponseMemory {
            takes_only_spare: true,
            ..self.memory(None)
        }
    }

    /// A small response does not wait behind large ones, which can wait for slow clients.
    async fn take(&self, bytes: usize) -> Permit {
        if bytes <= self.pool.size() / SMALL_DIVISOR
            && let Some(permit) = self.pool.try_take(self.owner, bytes)
        {
            return permit;
        }
        self.pool.take(self.owner, bytes).await
    }

    /// Waits for a little more than an attempt has needed. Takes twice as much if it can, so that few attempts are enough.
    pub async fn wait_for(&self, bytes: usize) -> Permit {
        let least = bytes.saturating_add(bytes / 8).min(self.bytes_max());
        let mut permit = self.take(least).await;
        permit.try_resize(bytes.saturating_mul(2).min(self.bytes_max()));
        permit
    }

    /// For a response whose size is known to be at most `bytes`.
    pub async fn reserve(&self, bytes: usize) -> Reserved<()> {
        let bytes = bytes.saturating_mul(self.copies).min(self.bytes_max());
        let permit = match bytes > self.free_bytes {
            true => Some(self.take(bytes).await),
            false => None,
        };
        Reserved {
            value: (),
            permit,
            is_json: self.copies > COPIES,
        }
    }
}

/// The memory of one attempt to read a response.
pub struct ResponseMemory<'a> {
    limits: &'a ResponseLimits,
    permit: RefCell<Option<Permit>>,
    /// The memory up to which the permit need not grow.
    covered: Cell<usize>,
    taken: Cell<usize>,
    read_bytes_left: Cell<usize>,
    caller: Option<Weak<()>>,
    takes_only_spare: bool,
    shortage: Cell<Option<Shortage>>,
}

#[derive(Clone, Copy)]
enum Shortage {
    PoolIsBusy(usize),
    Final(Error),
}

pub enum Attempt<T> {
    Done(Result<Reserved<T>, Status>),
    /// The pool did not have this much memory at once.
    Needs(usize),
}

impl ResponseMemory<'_> {
    /// The read ends when `caller` is gone.
    pub fn for_scan(mut self, store: &Store, allowance: usize, caller: Weak<()>) -> Self {
        if self.limits.owner != Owner::Host {
            let of_store = store
                .list_bytes()
                .max(store.logical_bytes().unsigned_abs() as usize);
            self.read_bytes_left.set(
                allowance
                    .saturating_mul(READ_ALLOWANCES)
                    .saturating_add(4 * of_store),
            );
        }
        self.caller = Some(caller);
        self
    }

    pub fn finish<T>(self, result: Result<T, Status>) -> Attempt<T> {
        let (bytes, is_json) = (
            self.taken.get() * self.limits.copies,
            self.limits.copies > COPIES,
        );
        match self.shortage.get() {
            Some(Shortage::PoolIsBusy(bytes)) => Attempt::Needs(bytes),
            Some(Shortage::Final(error)) => Attempt::Done(Err(error.into())),
            None => {
                let mut permit = self.permit.into_inner();
                permit.iter_mut().for_each(|permit| shrink(permit, bytes));
                Attempt::Done(result.map(|value| Reserved {
                    value,
                    permit,
                    is_json,
                }))
            }
        }
    }

    fn try_visit(&self, bytes: usize) -> Result<(), Shortage> {
        if self
            .caller
            .as_ref()
            .is_some_and(|caller| caller.strong_count() == 0)
        {
            return Err(Shortage::Final(Error::ContextCanceled));
        }
        let left = self.read_bytes_left.get().checked_sub(bytes);
        self.read_bytes_left
            .set(left.ok_or(Shortage::Final(Error::TooMuchWork))?);
        Ok(())
    }

    fn end_with(&self, shortage: Shortage) -> StoreError {
        self.shortage.set(Some(shortage));
        StoreError::NoMemory
    }

    fn try_take(&self, bytes: usize) -> Result<(), Shortage> {
        self.try_visit(bytes)?;
        self.taken.set(self.taken.get() + bytes);
        let (needed, limits) = (self.taken.get() * self.limits.copies, self.limits);
        if needed <= self.covered.get() {
            return Ok(());
        }
        if needed.saturating_sub(limits.margin_bytes) > limits.bytes_max() {
            return Err(Shortage::Final(Error::ResponseTooLarge));
        }
        if self.takes_only_spare
            && self.taken.get() > (4 * limits.spare_bytes()).max(INLINE_RESPONSE_BYTES)
        {
            return Err(Shortage::PoolIsBusy(needed));
        }
        // With some more, the next keys need no lock of the pool.
        let wanted = (needed + needed / 8).min(limits.bytes_max());
        let mut permit = self.permit.borrow_mut();
        if !permit
            .get_or_insert_with(|| limits.pool.empty_permit(limits.owner))
            .try_resize(wanted)
        {
            return Err(Shortage::PoolIsBusy(needed));
        }
        self.covered.set(wanted);
        Ok(())
    }
}

impl ReadMemory for ResponseMemory<'_> {
    fn take(&self, bytes: usize) -> Result<(), StoreError> {
        self.try_take(bytes)
            .map_err(|shortage| self.end_with(shortage))
    }

    fn visit(&self, work: u64) -> Result<(), StoreError> {
        self.try_visit(work as usize)
            .map_err(|shortage| self.end_with(shortage))
    }

    fn taken(&self) -> usize {
        self.taken.get()
    }

    fn keep(&self, bytes: usize) {
        self.taken.set(bytes);
    }
}

fn shrink(permit: &mut Permit, bytes: usize) {
    permit.try_resize(bytes.min(permit.amount()));
}

/// A response with its memory.
pub struct Reserved<T> {
    pub value: T,
    permit: Option<Permit>,
    is_json: bool,
}

impl<T> From<T> for Reserved<T> {
    fn from(value: T) -> Reserved<T> {
        Reserved {
            value,
            permit: None,
            is_json: false,
        }
    }
}

impl<T> Reserved<T> {
    /// Separates the value from its memory, so that [`Reserved::with`] can give the memory to another value.
    pub fn split(self) -> (T, Reserved<()>) {
        let Reserved {
            value,
            permit,
            is_json,
        } = self;
        (
            value,
            Reserved {
                value: (),
                permit,
                is_json,
            },
        )
    }

    pub fn with<U>(self, value: U) -> Reserved<U> {
        Reserved {
            value,
            permit: self.permit,
            is_json: self.is_json,
        }
    }
}

impl Reserved<Bytes> {
    /// Like [`Reserved::into_bytes`], for the result of a conversion.
    pub fn into_json(self) -> Bytes {
        Reserved {
            is_json: false,
            ..self
        }
        .into_bytes()
    }

    /// The memory stays taken until the bytes are dropped.
    pub fn into_bytes(mut self) -> Bytes {
        match &mut self.permit {
            None => return self.value,
            Some(permit) if !self.is_json => shrink(permit, self.value.len()),
            Some(_) => {}
        }
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Reserved<Bytes> {
    fn as_ref(&self) -> &[u8] {
        &self.value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn read(limits: &ResponseLimits, bytes: usize) -> Attempt<Bytes> {
        let memory = limits.memory(None);
        let taken = memory.take(bytes).map_err(Error::from);
        memory.finish(taken.map(|()| vec![0; bytes].into()).map_err(Status::from))
    }

    fn sent(attempt: Attempt<Bytes>) -> Result<Bytes, String> {
        match attempt {
            Attempt::Done(result) => result
                .map(Reserved::into_bytes)
                .map_err(|status| status.message().to_owned()),
            Attempt::Needs(_) => Err("waits".to_owned()),
        }
    }

    #[test]
    fn unread_responses_delay_only_their_own_store() {
        let pool = ResponseLimits::new_pool(80 * MIB);
        let [a, b, host] = [Owner::Store(1), Owner::Store(2), Owner::Host]
            .map(|owner| ResponseLimits::new(pool.clone(), owner));
        assert_eq!(
            sent(read(&a, 16 * MIB)),
            Err(Error::ResponseTooLarge.to_string())
        );
        assert_eq!(
            sent(read(&a.clone().for_json(), 8 * MIB)),
            Err(Error::ResponseTooLarge.to_string())
        );
        let unread = Vec::from_iter(std::iter::from_fn(|| sent(read(&a, 5 * MIB)).ok()));
        assert_eq!(pool.used(), unread.len() * 5 * MIB);
        assert!(matches!(read(&a, 5 * MIB), Attempt::Needs(_)));
        for (limits, bytes) in [(&a, 1000), (&b, 15 * MIB), (&host, 60 * MIB)] {
            assert!(sent(read(limits, bytes)).is_ok());
        }
        drop(unread);
        assert_eq!(pool.used(), 0);
    }

    #[tokio::test]
    async fn a_slow_reader_and_a_waiting_response_stop_no_other() {
        let limits = ResponseLimits::new(ResponseLimits::new_pool(80 * MIB), Owner::Host);
        let at_once = |mib| futures::FutureExt::now_or_never(limits.take(mib * MIB));
        let _slow = at_once(3).unwrap();
        assert!(at_once(90).is_some());
        let _large = at_once(50).unwrap();
        let mut waiting = std::pin::pin!(limits.take(50 * MIB));
        assert!(futures::poll!(&mut waiting).is_pending());
        assert!(at_once(1).is_some());
    }

    #[test]
    fn the_largest_response_shrinks_as_the_index_grows() {
        let limits = ResponseLimits::new(ResponseLimits::new_pool(80 * MIB), Owner::Host);
        let of_json = limits.clone().for_json();
        for (index, expected) in [(40, 100), (120, 30), (0, 160)] {
            limits.leave_room_for_index(index * MIB);
            assert_eq!(of_json.bytes_max(), expected * MIB);
        }
    }
}
