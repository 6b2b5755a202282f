//! The memory of responses, from their first key until their last byte is sent.

use std::cell::{Cell, RefCell};
use std::sync::Weak;

use bytes::Bytes;
use mainstay_admission::memory::{Account, Grant, SHORT_BYTES};
use mainstay_admission::{Owner, Rank};
use mainstay_mvcc::{Error as StoreError, ListFormat, Store, work::ReadMemory};
use mainstay_wire::budget::RequestGrant;
use mainstay_wire::limits::UNCOPIED_BYTES;
use tonic::Status;

use crate::error::Error;
use crate::limits::INLINE_RESPONSE_BYTES;

/// A response is in memory twice while it is encoded.
const COPIES: usize = 2;
/// Up to this memory, a response needs no grant. The default store has `Shares::free_response`.
const FREE_BYTES: usize = 32 << 10;
/// A piece of a long list has this part of the memory that is left, so many slow readers fit.
const SPARE_DIVISOR: usize = 32;
/// Each part costs a read of the whole record.
const PARTS_OF_RECORD_MAX: usize = 32;
/// A line is in memory about three times, and the lines of three readers must fit.
const LINE_COPIES: usize = 10;
const PIECE_BYTES_MAX: usize = 2 << 20;
/// The ranges of a store's request may read this many allowances in addition to four times the store.
const READ_ALLOWANCES: usize = 16;

/// What the responses of one owner may take.
#[derive(Clone)]
pub struct ResponseLimits {
    account: Account,
    /// Set if the request of this call holds memory in transit.
    pub request: Option<RequestGrant>,
    is_after_write: bool,
}

impl ResponseLimits {
    pub fn new(account: Account) -> ResponseLimits {
        ResponseLimits {
            account,
            request: None,
            is_after_write: false,
        }
    }

    /// The most memory of one request.
    pub fn bytes_max(&self) -> usize {
        self.account.grant_max()
    }

    /// The largest response that is built whole.
    pub fn response_bytes_max(&self) -> usize {
        self.bytes_max() / COPIES
    }

    fn free_bytes(&self) -> usize {
        let memory = self.account.memory();
        match self.account.owner() {
            _ if memory.is_full_of_responses() => COPIES * UNCOPIED_BYTES,
            Owner::Host => memory.shares().free_response(),
            Owner::Store(_) => FREE_BYTES,
        }
    }

    /// What a response may take if it can choose.
    pub fn spare_bytes(&self) -> usize {
        (self.account.spare_bytes() / SPARE_DIVISOR).max(SHORT_BYTES)
    }

    pub fn piece_bytes(&self, longest_record_bytes: usize) -> usize {
        self.spare_bytes()
            .min(PIECE_BYTES_MAX)
            .max(longest_record_bytes / PARTS_OF_RECORD_MAX)
    }

    /// The longest message of a stream that the gateway converts at once.
    pub fn whole_bytes_max(&self) -> usize {
        self.bytes_max()
            .min(self.account.memory().shares().json_line())
            / LINE_COPIES
    }

    pub fn list_format(&self, field: u32) -> ListFormat {
        ListFormat {
            field,
            index_bytes_max: 4 * self.spare_bytes(),
        }
    }

    /// A write is checked before it is proposed. Its ranges can grow after that, when a refusal would come too late.
    pub fn after_write(self) -> ResponseLimits {
        ResponseLimits {
            is_after_write: true,
            ..self
        }
    }

    pub fn memory(&self, permit: Option<Grant>) -> ResponseMemory<'_> {
        ResponseMemory {
            limits: self,
            covered: Cell::new(
                permit
                    .as_ref()
                    .map_or(0, Grant::bytes)
                    .max(self.free_bytes()),
            ),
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

    /// A call whose request or write is under way goes first, because it holds more than this memory.
    async fn take(&self, bytes: usize) -> Grant {
        match &self.request {
            Some(request) => request.take_more(&self.account, bytes).await,
            None if self.is_after_write => self.account.take(bytes, Rank::First).await,
            None => self.account.take(bytes, Rank::After(bytes)).await,
        }
    }

    /// Waits for a little more than an attempt has needed. Takes twice as much if it can, so that few attempts are enough.
    /// Gives back what is no longer allowed after the wait.
    pub async fn wait_for(&self, bytes: usize) -> Grant {
        let least = bytes.saturating_add(bytes / 8).min(self.bytes_max());
        let mut permit = self.take(least).await;
        permit.try_resize(bytes.saturating_mul(2).min(self.bytes_max()));
        permit
    }

    /// Memory that nobody waits for, if there is so much.
    pub fn try_spare(&self, bytes: usize) -> Option<Grant> {
        let mut grant = self.account.grant();
        grant.try_spare(bytes).then_some(grant)
    }

    /// For a response whose size is known to be at most `bytes`.
    pub async fn reserve(&self, bytes: usize) -> Reserved<()> {
        let bytes = bytes.saturating_mul(COPIES).min(self.bytes_max());
        let permit = match bytes > self.free_bytes() {
            true => Some(self.take(bytes).await),
            false => None,
        };
        Reserved { value: (), permit }
    }
}

/// The memory of one attempt to read a response.
pub struct ResponseMemory<'a> {
    limits: &'a ResponseLimits,
    permit: RefCell<Option<Grant>>,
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
    /// Has the largest response that fits.
    TooLarge(usize),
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
        if self.limits.account.owner() != Owner::Host {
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
        let bytes = self.taken.get() * COPIES;
        match self.shortage.get() {
            Some(Shortage::PoolIsBusy(bytes)) => Attempt::Needs(bytes),
            Some(Shortage::TooLarge(bytes_max)) => {
                let text = format!("{} ({bytes_max} bytes fit)", Error::ResponseTooLarge);
                Attempt::Done(Err(Error::ResponseTooLarge.with_text(text)))
            }
            Some(Shortage::Final(error)) => Attempt::Done(Err(error.into())),
            None => {
                let mut permit = self.permit.into_inner();
                permit.iter_mut().for_each(|permit| shrink(permit, bytes));
                Attempt::Done(result.map(|value| Reserved { value, permit }))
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
        let (needed, limits) = (self.taken.get() * COPIES, self.limits);
        if needed <= self.covered.get() {
            return Ok(());
        }
        let (bytes_max, shares) = (limits.bytes_max(), limits.account.memory().shares());
        if needed
            > bytes_max
                + if limits.is_after_write {
                    shares.late_response()
                } else {
                    0
                }
        {
            return Err(Shortage::TooLarge(bytes_max / COPIES));
        }
        if self.takes_only_spare
            && self.taken.get() > (4 * limits.spare_bytes()).max(INLINE_RESPONSE_BYTES)
        {
            return Err(Shortage::PoolIsBusy(needed));
        }
        // With some more, the next keys need no lock of the pool.
        let wanted = (needed + needed / 8).min(bytes_max);
        let mut permit = self.permit.borrow_mut();
        if !permit
            .get_or_insert_with(|| limits.account.grant())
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

fn shrink(permit: &mut Grant, bytes: usize) {
    permit.overdraw(bytes.min(permit.bytes()));
}

/// A response with its memory.
pub struct Reserved<T> {
    pub value: T,
    permit: Option<Grant>,
}

impl<T> From<T> for Reserved<T> {
    fn from(value: T) -> Reserved<T> {
        Reserved {
            value,
            permit: None,
        }
    }
}

impl<T> Reserved<T> {
    /// Separates the value from its memory, so that [`Reserved::with`] can give the memory to another value.
    pub fn split(self) -> (T, Reserved<()>) {
        let Reserved { value, permit } = self;
        (value, Reserved { value: (), permit })
    }

    /// Makes the memory resident, if there is room. Then no other work waits for it.
    pub fn step_aside(&mut self) {
        if let Some(permit) = self.permit.as_mut().filter(|permit| permit.is_in_transit()) {
            permit.try_step_aside(permit.bytes());
        }
    }

    /// Gives back the memory for this many bytes of the response.
    pub fn release(&mut self, bytes: usize) {
        if bytes > 0 {
            self.split_off(bytes * COPIES);
        }
    }

    /// Takes up to this much of the memory.
    pub fn split_off(&mut self, bytes: usize) -> Option<Grant> {
        self.permit.as_mut().map(|grant| grant.split_off(bytes))
    }

    pub fn with<U>(self, value: U) -> Reserved<U> {
        Reserved {
            value,
            permit: self.permit,
        }
    }
}

impl Reserved<Bytes> {
    /// Changes the grant to the length of the text, also if that is more.
    pub fn count(mut text: Vec<u8>, mut permit: Option<Grant>) -> Bytes {
        if let Some(permit) = &mut permit {
            text.shrink_to_fit();
            permit.overdraw(text.len());
        }
        let value = Bytes::from(text);
        Reserved { value, permit }.into_bytes()
    }

    /// The memory stays taken until the bytes are dropped.
    pub fn into_bytes(mut self) -> Bytes {
        match &mut self.permit {
            None => return self.value,
            Some(permit) => shrink(permit, self.value.len()),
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
    use mainstay_admission::memory::{Backlog, Memory, Unsent};
    use mainstay_ids::StoreId;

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
    fn short_responses_need_a_grant_while_unread_ones_fill_their_room() {
        let memory = Memory::new(240 * MIB);
        let limits = ResponseLimits::new(Account::new(&memory, Owner::Host));
        let has_grant = |bytes| {
            let _response = sent(read(&limits, bytes));
            limits.account.bytes() > 0
        };
        assert!(!has_grant(15_000));
        Backlog::new(&memory, Owner::Host).add(Unsent::Responses, memory.plan().backlog_max + 1);
        assert!(has_grant(15_000) && !has_grant(1000));
    }

    #[test]
    fn unread_responses_delay_only_their_own_store() {
        let memory = Memory::new(240 * MIB);
        let [a, b, host] = [
            Owner::Store(StoreId(1)),
            Owner::Store(StoreId(2)),
            Owner::Host,
        ]
        .map(|owner| ResponseLimits::new(Account::new(&memory, owner)));
        assert_eq!(
            sent(read(&a, 16 * MIB)),
            Err(format!(
                "{} ({} bytes fit)",
                Error::ResponseTooLarge,
                15 * MIB
            ))
        );
        let unread = Vec::from_iter(std::iter::from_fn(|| sent(read(&a, 5 * MIB)).ok()));
        assert_eq!(a.account.bytes(), unread.len() * 5 * MIB);
        assert!(matches!(read(&a, 5 * MIB), Attempt::Needs(_)));
        for (limits, bytes) in [(&a, 1000), (&b, 15 * MIB), (&host, 20 * MIB)] {
            assert!(sent(read(limits, bytes)).is_ok());
        }
        drop(unread);
        assert_eq!(a.account.bytes(), 0);
    }
}
