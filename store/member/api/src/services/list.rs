//! Sends the records of a range while it reads them, so that only those in transit are in memory.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mainstay_mvcc::{Listing, work::ReadMemory};
use mainstay_threads::{FairPool, Owner, Permit, client_task};
use mainstay_watch::STALL_TIME;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, timeout},
};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use crate::context::{Context, Reserved, ResponseLimits};
use crate::error::Error;
use crate::wire::budget::names;
use crate::wire::grpc::{self, Encoding, PREFIX_BYTES, Piece, Reply};

/// The progress of a client shows in steps of this size.
const STEP_BYTES: usize = 128 << 10;
/// A response that splits its records begins with a turn, in which it reads each only once. A slow client loses it early.
const TURN_TIME: Duration = Duration::from_secs(1);
const PAUSE_IN_TURN: Duration = Duration::from_millis(100);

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
            memory.take(piece_bytes).map_err(Error::from)?;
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
            result = read_pieces(&context, list, piece_bytes, Arc::new(memory), sender) => result,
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
    _memory: Arc<Reserved<()>>,
}

impl AsRef<[u8]> for InTransit {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Needs a task of its own, because nothing polls a response whose client has stopped.
async fn read_pieces(
    context: &Context,
    mut list: Box<List>,
    piece_bytes: usize,
    memory: Arc<Reserved<()>>,
    pieces: mpsc::UnboundedSender<Bytes>,
) -> Result<(), Status> {
    let window = FairPool::new(2 * piece_bytes);
    let pool = &context.pools.split_records;
    let mut turn = match list.records.longest_record_bytes() {
        longest if longest > piece_bytes => Some(
            pool.take(context.budget.owner, longest.min(pool.size() / 4))
                .await,
        ),
        _ => None,
    };
    let began = Instant::now();
    while list.remaining_bytes() > 0 {
        let record_bytes = list.records.next_bytes(piece_bytes);
        let room = || window.take(Owner::Host, record_bytes);
        if turn.is_some()
            && (began.elapsed() > TURN_TIME || timeout(PAUSE_IN_TURN, room()).await.is_err())
        {
            turn = None;
        }
        list.records.keep_begun_record(turn.is_some());
        let _place = room().await;
        let bytes;
        (bytes, list) = context
            .scan(move |_| Ok((list.next_piece(record_bytes)?, list)))
            .await?;
        let bytes = Bytes::from_owner(InTransit {
            bytes,
            _place,
            _memory: memory.clone(),
        });
        pieces.send(bytes).map_err(|_| Error::ContextCanceled)?;
    }
    Ok(())
}
