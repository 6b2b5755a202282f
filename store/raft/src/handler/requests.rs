//! Serves a control connection: requests with ids, which are answered in any order.

use std::sync::Arc;

use bytes::BytesMut;
use tokio::sync::{Semaphore, mpsc};

use crate::handler::{Handler, error_response};
use crate::peer::connection::{Connection, Signs};
use crate::peer::frame::{Frame, MessageKind, put_encoded, put_sign_of_life, read_frame, send};

/// Maximum concurrent requests of one connection. If there are more, the member stops reading from
/// the connection.
const REQUESTS_MAX: usize = 1024;
/// Maximum responses written with one system call.
const WRITE_BATCH: usize = 64;

pub async fn serve_requests(handler: &Arc<Handler>, from: u64, connection: Connection) {
    let mut signs = Signs::new(connection.activity());
    let Connection {
        mut reader,
        mut writer,
        ..
    } = connection;
    let (responses, mut queue) = mpsc::channel::<(MessageKind, u64, Option<Vec<u8>>)>(REQUESTS_MAX);
    let limit = Arc::new(Semaphore::new(REQUESTS_MAX));
    let read = async move {
        while let Ok(Some(Frame { kind, id, payload })) = read_frame(&mut reader).await {
            // The sender was removed from the cluster after it connected. It learns that when it connects again.
            if handler.applied_state.is_removed(from) {
                return;
            }
            handler.peers.record_request(from);
            let Ok(permit) = limit.clone().acquire_owned().await else {
                return;
            };
            let handler = handler.clone();
            let responses = responses.clone();
            tokio::spawn(async move {
                let response = match handler.handle(kind, payload).await {
                    Ok(response) => Some(response),
                    Err(error) => {
                        tracing::debug!(?kind, %error, "a request of a peer failed");
                        error_response(kind, &error)
                    }
                };
                let _ = responses.send((kind, id, response)).await;
                drop(permit);
            });
        }
    };
    let write = async move {
        let mut batch = Vec::new();
        let mut out = BytesMut::new();
        loop {
            out.clear();
            tokio::select! {
                biased;
                count = queue.recv_many(&mut batch, WRITE_BATCH) => match count {
                    0 => return,
                    _ => signs.responded(),
                },
                () = signs.due(|| false) => {
                    handler.peers.record_request(from);
                    put_sign_of_life(&mut out);
                }
            }
            for (kind, id, response) in batch.drain(..) {
                // The request has failed, and there is no error response for it. Close the connection, so
                // that the sender treats the result as unknown.
                let Some(response) = response else { return };
                put_encoded(&mut out, kind, id, &response);
            }
            if send(&mut writer, &out).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = read => {}
        () = write => {}
    }
}
