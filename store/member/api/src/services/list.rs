//! Sends the records of a range while it reads them, so that only those in transit are in memory.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mainstay_admission::{FairPool, Owner, Permit, limit, memory::Grant};
use mainstay_mvcc::{Listing, work::ReadMemory};
use mainstay_threads::client_task;
use mainstay_watch::STALL_TIME;
use mainstay_wire::budget::names;
use mainstay_wire::grpc::{self, Encoding, PREFIX_BYTES, Piece, Reply};
use parking_lot::Mutex;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, timeout},
};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use crate::context::{Context, Reserved, ResponseLimits};
use crate::error::Error;

/// The progress of a client shows in steps of this size.
const STEP_BYTES: usize = 128 << 10;
/// A response that splits its records keeps each in memory, until its client pauses this long or needs a second for each.
const PAUSE: Duration = Duration::from_millis(100);
/// How often a list that waits for its client looks for a compaction.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A message that consists of records, and of encoded fields before and after them.
pub struct List {
    pub head: Vec<u8>,
    pub records: Listing,
    pub tail: Vec<u8>,
}

pub enum PreparedList {
    /// With its prefix.
    Whole(Bytes),
    Long {
        list: Box<List>,
        piece_bytes: usize,
    },
}

impl List {
    fn remaining_bytes(&self) -> usize {
        self.head.len() + self.records.remaining_bytes() + self.tail.len()
    }

    /// Encodes a short list. For a long one, it takes all the memory that it will need, so it never waits while it holds some.
    pub fn prepare(
        mut self,
        limits: &ResponseLimits,
        encoding: Encoding,
        memory: &dyn ReadMemory,
    ) -> Result<PreparedList, Status> {
        let prefix = grpc::prefix(self.remaining_bytes())?;
        let bytes = self.records.remaining_bytes();
        let piece_bytes = limits.piece_bytes(self.records.longest_record_bytes());
        let whole_bytes_max = match encoding {
            Encoding::Identity => piece_bytes,
            // Only a whole message can be compressed.
            Encoding::Gzip => 16 * limits.spare_bytes(),
        };
        if bytes > whole_bytes_max {
            // The places of the records have no second copy.
            memory.keep(memory.taken() / 2);
            // This counts twice: one piece is sent while the next one is read.
            let of_record = self.split_record_bytes(piece_bytes) / 2;
            memory.take(piece_bytes + of_record).map_err(Error::from)?;
            return Ok(PreparedList::Long {
                list: Box::new(self),
                piece_bytes,
            });
        }
        memory.take(bytes).map_err(Error::from)?;
        self.head.splice(..0, prefix);
        let prefixed = Bytes::from(self.next_piece(bytes)?);
        Ok(PreparedList::Whole(match encoding {
            Encoding::Identity => prefixed,
            Encoding::Gzip => grpc::compress(prefixed.slice(PREFIX_BYTES..))?,
        }))
    }

    /// The memory for a record that is sent in parts.
    fn split_record_bytes(&self, piece_bytes: usize) -> usize {
        match self.records.longest_record_bytes() {
            longest if longest > piece_bytes => longest,
            _ => 0,
        }
    }

    fn next_piece(&mut self, record_bytes: usize) -> Result<Vec<u8>, Error> {
        let mut piece = std::mem::take(&mut self.head);
        piece.reserve_exact(record_bytes + self.tail.len());
        self.records.encode_next(record_bytes, &mut piece)?;
        if self.records.remaining_bytes() == 0 {
            piece.append(&mut self.tail);
        }
        Ok(piece)
    }
}

pub fn reply(context: &Context, prepared: Reserved<PreparedList>) -> Reply {
    let (list, piece_bytes, memory) = match prepared.split() {
        (PreparedList::Whole(prefixed), memory) => {
            return memory.with(prefixed).into_bytes().into();
        }
        (PreparedList::Long { list, piece_bytes }, memory) => (list, piece_bytes, memory),
    };
    let bytes = list.remaining_bytes();
    let (sender, mut receiver) = mpsc::unbounded_channel::<Bytes>();
    let (progress, changes) = watch::channel(());
    let context = context.clone();
    let read = async move {
        tokio::select! {
            result = read_pieces(&context, list, piece_bytes, memory, sender) => result,
            () = wait_until_stalled(&context, changes) => {
                context.refusals.count(names::UNREAD_RESPONSES);
                tracing::warn!(parent: &context.budget.span, limit = names::UNREAD_RESPONSES, "a client exceeded a limit");
                Err(Error::ListStalled.into())
            }
        }
    };
    let reading = AbortOnDropHandle::new(tokio::spawn(async { client_task(pin!(read)).await }));
    let pieces = Box::pin(async_stream::try_stream! {
        let mut rest = bytes;
        while let Some(mut piece) = receiver.recv().await {
            while !piece.is_empty() {
                let bytes = piece.split_to(piece.len().min(STEP_BYTES));
                rest -= bytes.len();
                yield Piece { bytes, rest };
                progress.send_replace(());
            }
        }
        reading.await.unwrap_or_else(|_| Err(Error::Internal.into()))?;
    });
    Reply::Pieces { bytes, pieces }
}

/// A list keeps files that compactions would free. So on a full volume, not even a client that moves has unlimited time.
async fn wait_until_stalled(context: &Context, mut progress: watch::Receiver<()>) {
    let began = Instant::now();
    while let Ok(changed) = timeout(STALL_TIME, progress.changed()).await {
        if changed.is_err() {
            // The client has left, and that cancels this task.
            return std::future::pending().await;
        }
        if began.elapsed() > STALL_TIME && context.node.is_volume_full() {
            return;
        }
    }
}

struct InTransit {
    bytes: Vec<u8>,
    _place: Permit,
    _memory: Arc<Mutex<Reserved<()>>>,
}

impl AsRef<[u8]> for InTransit {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Lets a compaction go on, if there is memory for the places of all remaining records. Otherwise the list ends before the
/// compacted records could stop writes.
async fn leave_index(
    context: &Context,
    mut list: Box<List>,
    bytes: usize,
) -> Result<(Box<List>, Option<Grant>), Status> {
    let Some(grant) = context.response_limits.try_spare(bytes) else {
        let (_, quota) = context.size_and_quota();
        let is_behind = context.store().own_removal_backlog().bytes > limit(quota) as u64 / 2;
        return match is_behind {
            true => Err(Error::ListStalled.into()),
            false => Ok((list, None)),
        };
    };
    let find = move |_: &_| {
        list.records.find_all().map_err(Error::from)?;
        Ok((list, Some(grant)))
    };
    context.scan(find).await
}

/// Needs a task of its own, because nothing polls a response whose client has stopped.
async fn read_pieces(
    context: &Context,
    mut list: Box<List>,
    mut piece_bytes: usize,
    mut memory: Reserved<()>,
    pieces: mpsc::UnboundedSender<Bytes>,
) -> Result<(), Status> {
    let window = FairPool::new(2 * piece_bytes);
    let longest = list.split_record_bytes(piece_bytes);
    let mut of_record = memory.split_off(longest);
    let (memory, mut _of_entries) = (Arc::new(Mutex::new(memory)), None);
    let (began, all_bytes) = (Instant::now(), list.remaining_bytes());
    while list.remaining_bytes() > 0 {
        if let Some(bytes) = list.records.delays_compaction() {
            (list, _of_entries) = leave_index(context, list, bytes).await?;
        }
        // The pieces shrink with the spare memory, but split no record that they had whole.
        let fitting = context.response_limits.spare_bytes();
        let smaller = fitting
            .max(list.records.longest_record_bytes())
            .min(piece_bytes);
        window.resize(2 * smaller);
        let record_bytes = list.records.next_bytes(smaller);
        let patience = if of_record.is_some() {
            PAUSE
        } else {
            CHECK_INTERVAL
        };
        let place = timeout(patience, window.take(Owner::Host, record_bytes)).await;
        let sent_records = (all_bytes - list.remaining_bytes()) / longest.max(1);
        of_record.take_if(|_| place.is_err() || began.elapsed().as_secs() > sent_records as u64);
        list.records.keep_begun_record(of_record.is_some());
        let Ok(_place) = place else {
            memory.lock().step_aside();
            continue;
        };
        memory.lock().release(piece_bytes - smaller);
        piece_bytes = smaller;
        let is_in_memory = list.records.has_part_in_memory(record_bytes);
        let encode = move || Ok((list.next_piece(record_bytes)?, list));
        let bytes;
        (bytes, list) = match is_in_memory {
            true => encode()?,
            false => context.scan(move |_| encode()).await?,
        };
        let bytes = Bytes::from_owner(InTransit {
            bytes,
            _place,
            _memory: memory.clone(),
        });
        pieces.send(bytes).map_err(|_| Error::ContextCanceled)?;
    }
    Ok(())
}
