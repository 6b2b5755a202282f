//! Sends the records of a range while it reads them, so that only those in transit are in memory.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use mainstay_mvcc::{Listing, work::ReadMemory};
use mainstay_threads::{FairPool, Owner, Permit, client_task};
use mainstay_watch::STALL_TIME;
use tokio::{sync::mpsc, time::timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use crate::context::{Context, Reserved};
use crate::error::Error;
use crate::wire::grpc::{self, Encoding, PREFIX_BYTES, Piece, Reply};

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
        piece_bytes: usize,
        encoding: Encoding,
        memory: &dyn ReadMemory,
    ) -> Result<PreparedList, Status> {
        let prefix = grpc::prefix(self.remaining_bytes())?;
        let bytes = self.records.remaining_bytes();
        if self.records.next_bytes(piece_bytes) < bytes {
            // This counts twice: one piece is sent while the next one is read. A long record is in transit alone.
            let piece_bytes = piece_bytes.max(self.records.longest_record_bytes() / 2);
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
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let read = read_pieces(context.clone(), list, piece_bytes, Arc::new(memory), sender);
    let reading = AbortOnDropHandle::new(tokio::spawn(async { client_task(pin!(read)).await }));
    let pieces = Box::pin(async_stream::try_stream! {
        while let Some(piece) = receiver.recv().await {
            yield piece;
        }
        reading.await.unwrap_or_else(|_| Err(Error::Internal.into()))?;
    });
    Reply::Pieces { bytes, pieces }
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
    context: Context,
    mut list: Box<List>,
    piece_bytes: usize,
    memory: Arc<Reserved<()>>,
    pieces: mpsc::UnboundedSender<Piece>,
) -> Result<(), Status> {
    let window = FairPool::new(2 * piece_bytes);
    while list.remaining_bytes() > 0 {
        let record_bytes = list.records.next_bytes(piece_bytes);
        let place = timeout(STALL_TIME, window.take(Owner::Host, record_bytes)).await;
        let _place = place.map_err(|_| Error::ListStalled)?;
        let bytes;
        (bytes, list) = context
            .scan(move |_| Ok((list.next_piece(record_bytes)?, list)))
            .await?;
        let bytes = Bytes::from_owner(InTransit {
            bytes,
            _place,
            _memory: memory.clone(),
        });
        let piece = Piece {
            bytes,
            rest: list.remaining_bytes(),
        };
        pieces.send(piece).map_err(|_| Error::ContextCanceled)?;
    }
    Ok(())
}
