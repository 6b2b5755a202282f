//! Serves an append connection: passes the appends to raft as a stream, and sends the responses in order.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;

use bytes::BytesMut;
use futures::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tokio::sync::{Mutex as AsyncMutex, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::task::AbortOnDropHandle;

use crate::codec;
use crate::handler::Handler;
use crate::peer::connection::{Connection, Reader, Signs};
use crate::peer::frame::{
    COMMIT_NOTICE, MessageKind, put_frame, put_sign_of_life, read_frame, send,
};
use crate::types::{AppendRange, AppendRequest, AppendResponse, AppendResult};

/// Maximum appends of one connection that wait for raft (openraft's own pipeline has 64).
const APPENDS_MAX: usize = 128;
/// Maximum responses written with one system call.
const WRITE_BATCH: usize = 64;

/// An append that raft has not answered yet: its entries, and its share of the byte limit.
struct PendingAppend {
    range: AppendRange,
    needs_response: bool,
    _permit: OwnedSemaphorePermit,
}

type PendingAppends = Arc<Mutex<VecDeque<PendingAppend>>>;

pub async fn serve_appends(handler: &Arc<Handler>, connection: Connection) {
    let mut signs = Signs::new(connection.activity());
    let Connection {
        reader, mut writer, ..
    } = connection;
    let (requests, receiver) = mpsc::channel(APPENDS_MAX);
    let (receiver, pending) = (
        Arc::new(AsyncMutex::new(receiver)),
        PendingAppends::default(),
    );
    let read = read_appends(reader, handler.clone(), pending.clone(), requests);
    let _reading = AbortOnDropHandle::new(tokio::spawn(read));
    let start_stream = || {
        handler
            .raft
            .stream_append(input(receiver.clone()))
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

fn input(
    receiver: Arc<AsyncMutex<mpsc::Receiver<AppendRequest>>>,
) -> impl Stream<Item = AppendRequest> + Send + 'static {
    stream::unfold(receiver, |receiver| async move {
        let request = receiver.lock().await.recv().await?;
        Some((request, receiver))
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

/// Reads appends and passes them to raft, until the connection ends or the peer sends another kind of message.
async fn read_appends(
    mut reader: Reader,
    handler: Arc<Handler>,
    pending: PendingAppends,
    requests: mpsc::Sender<AppendRequest>,
) {
    // If the disk is slower than the network, unanswered appends accumulate, and a vote waits until all of them are written.
    let kib_max = (handler.admission.memory.shares().log_queue() >> 10) as u32;
    let budget = Arc::new(Semaphore::new(kib_max as usize));
    let mut is_first = true;
    while let Ok(Some(frame)) = read_frame(&mut reader).await {
        let kib = u32::try_from(frame.payload.len() >> 10).unwrap_or(u32::MAX);
        let share = kib.saturating_add(1).min(kib_max);
        let Ok(permit) = budget.clone().acquire_many_owned(share).await else {
            return;
        };
        let request = match handler.decode_append(frame.payload) {
            Ok(request) if frame.kind == MessageKind::Append => request,
            Ok(_) => return,
            Err(error) => {
                tracing::warn!(%error, "refused an append");
                return;
            }
        };
        pending.lock().push_back(PendingAppend {
            range: AppendRange::of(&request),
            needs_response: frame.id != COMMIT_NOTICE,
            _permit: permit,
        });
        if std::mem::take(&mut is_first) {
            handler.admission.wait_for_earlier_connections().await;
        }
        handler.admission.wait_for_room().await;
        handler.admission.wait_for_apply().await;
        if requests.send(request).await.is_err() {
            return;
        }
    }
}
