//! Serves an append connection: passes the appends to raft as a stream, and sends the responses in order.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;

use bytes::BytesMut;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tokio::sync::{Mutex as AsyncMutex, OwnedSemaphorePermit, Semaphore};

use crate::codec;
use crate::handler::Handler;
use crate::peer::connection::{Connection, Reader, Signs};
use crate::peer::frame::{
    COMMIT_NOTICE, MessageKind, put_frame, put_sign_of_life, read_frame, send,
};
use crate::types::{AppendRange, AppendRequest, AppendResponse, AppendResult};

/// Maximum responses written with one system call.
const WRITE_BATCH: usize = 64;

/// An append that raft has not answered yet: its entries, and its share of the byte limit.
struct PendingAppend {
    range: AppendRange,
    needs_response: bool,
    _permit: OwnedSemaphorePermit,
}

type PendingAppends = Arc<Mutex<VecDeque<PendingAppend>>>;
/// Outlasts each stream of raft, so that the end of a stream loses no part of a frame.
type SharedAppends = Arc<AsyncMutex<BoxStream<'static, AppendRequest>>>;

pub async fn serve_appends(handler: &Arc<Handler>, connection: Connection) {
    let mut signs = Signs::new(connection.activity());
    let Connection { reader, mut writer } = connection;
    let pending = PendingAppends::default();
    let appends = Appends::read(reader, handler.clone(), pending.clone());
    let start_stream = || {
        handler
            .raft
            .stream_append(input(appends.clone()))
            .ready_chunks(WRITE_BATCH)
    };
    let mut results = pin!(start_stream());
    let (mut out, mut is_open) = (BytesMut::new(), true);
    while is_open {
        out.clear();
        tokio::select! {
            biased;
            chunk = results.next() => {
                let Some(Ok(chunk)) = chunk.map(Result::<Vec<_>, _>::from_iter) else {
                    break;
                };
                // Raft ends its stream when it refuses an append. The leader sends further ones on this connection only if it
                // has the responses to all earlier ones.
                let has_refused = chunk.iter().any(Result::is_err);
                is_open = put_responses(&mut out, handler, &pending, chunk).is_some();
                if !out.is_empty() {
                    signs.responded();
                }
                if has_refused {
                    is_open &= pending.lock().is_empty();
                    results.set(start_stream());
                }
            }
            () = signs.due(|| !pending.lock().is_empty()) => put_sign_of_life(&mut out),
        }
        is_open &= send(&mut writer, &out).await.is_ok();
    }
    let _ = writer.shutdown().await;
}

fn input(appends: SharedAppends) -> impl Stream<Item = AppendRequest> + Send + 'static {
    stream::unfold(appends, |appends| async move {
        let request = appends.lock().await.next().await?;
        Some((request, appends))
    })
}

/// `None` if raft has more results than there are appends.
fn put_responses(
    out: &mut BytesMut,
    handler: &Handler,
    pending: &PendingAppends,
    results: Vec<AppendResult>,
) -> Option<()> {
    for result in results {
        let append = pending.lock().pop_front()?;
        let response = AppendResponse::of(result, append.range);
        if response.confirms_leader() {
            handler.leadership.record_leader_contact();
        }
        if append.needs_response {
            let message = codec::encode_append_response(&response);
            put_frame(out, MessageKind::Append, 0, &message);
        }
    }
    Some(())
}

/// Reads the appends of one connection. The task of raft's stream does this, so an append needs no further task.
struct Appends {
    reader: Reader,
    handler: Arc<Handler>,
    pending: PendingAppends,
    /// In KiB. If the disk is slower than the network, unanswered appends accumulate, and a vote waits until all of them are
    /// written.
    budget: Arc<Semaphore>,
    kib_max: u32,
    is_first: bool,
}

impl Appends {
    fn read(reader: Reader, handler: Arc<Handler>, pending: PendingAppends) -> SharedAppends {
        let kib_max = (handler.admission.memory.shares().log_queue() >> 10) as u32;
        let appends = Appends {
            reader,
            handler,
            pending,
            budget: Arc::new(Semaphore::new(kib_max as usize)),
            kib_max,
            is_first: true,
        };
        let appends = stream::unfold(appends, |mut appends| async move {
            Some((appends.next().await?, appends))
        });
        Arc::new(AsyncMutex::new(appends.fuse().boxed()))
    }

    /// `None` if the connection has ended, or the peer has sent another kind of message.
    async fn next(&mut self) -> Option<AppendRequest> {
        let frame = read_frame(&mut self.reader).await.ok()??;
        let kib = u32::try_from(frame.payload.len() >> 10).unwrap_or(u32::MAX);
        let share = kib.saturating_add(1).min(self.kib_max);
        let permit = self.budget.clone().acquire_many_owned(share).await.ok()?;
        let request = match self.handler.decode_append(frame.payload) {
            Ok(request) if frame.kind == MessageKind::Append => request,
            Ok(_) => return None,
            Err(error) => {
                tracing::warn!(%error, "refused an append");
                return None;
            }
        };
        self.pending.lock().push_back(PendingAppend {
            range: AppendRange::of(&request),
            needs_response: frame.id != COMMIT_NOTICE,
            _permit: permit,
        });
        let admission = &self.handler.admission;
        if std::mem::take(&mut self.is_first) {
            admission.wait_for_earlier_connections().await;
        }
        admission.wait_for_room().await;
        admission.wait_for_apply().await;
        Some(request)
    }
}
