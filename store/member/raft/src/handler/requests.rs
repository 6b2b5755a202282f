//! Serves a control connection: requests with ids, which are answered in any order.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use mainstay_ids::MemberId;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::handler::{Handler, error_response};
use crate::leadership::loyalty::Channel;
use crate::peer::connection::{Connection, Signs};
use crate::peer::frame::{
    Frame, MessageKind, REMOVAL_NOTICE, put_encoded, put_sign_of_life, read_frame, send,
};

/// Maximum concurrent requests of one connection. If there are more, the member stops reading from
/// the connection.
const REQUESTS_MAX: usize = 1024;
/// Maximum responses written with one system call.
const WRITE_BATCH: usize = 64;
const LAST_WRITE_TIME: Duration = Duration::from_millis(100);

pub async fn serve_requests(handler: &Arc<Handler>, from: MemberId, connection: Connection) {
    let mut signs = Signs::new(connection.activity());
    let Connection {
        mut reader,
        mut writer,
    } = connection;
    let channel = Arc::new(Channel {
        closed: CancellationToken::new(),
    });
    let _closes = channel.closed.clone().drop_guard();
    let (responses, mut queue) = mpsc::channel::<(MessageKind, u64, Option<Vec<u8>>)>(REQUESTS_MAX);
    let limit = Arc::new(Semaphore::new(REQUESTS_MAX));
    let read = async move {
        while let Ok(Some(Frame { kind, id, payload })) = read_frame(&mut reader).await {
            // The sender may be unable to connect again, so it must learn of its removal here.
            if handler.applied_state.is_removed(from) {
                if responses
                    .send((kind, REMOVAL_NOTICE, Some(Vec::new())))
                    .await
                    .is_ok()
                {
                    sleep(LAST_WRITE_TIME).await;
                }
                return;
            }
            handler.peers.record_request(from);
            let Ok(permit) = limit.clone().acquire_owned().await else {
                return;
            };
            let handler = handler.clone();
            let responses = responses.clone();
            let channel = channel.clone();
            tokio::spawn(async move {
                let response = match handler.respond(kind, payload, &channel).await {
                    None => return,
                    Some(Ok(response)) => Some(response),
                    Some(Err(error)) => {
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
