//! The Watch service: passes requests to a stream of the hub, and sends the events as the hub has
//! encoded them.
//!
//! The hub limits how much memory the member uses for a slow client. This service has only one frame
//! of the hub in memory, and reads the next one when the transport needs it.

use std::sync::Arc;
use std::time::Duration;

use mainstay_proto::error_code;
use mainstay_proto::etcdserverpb::{WatchRequest, watch_request::RequestUnion};
use mainstay_watch::{CancelReasons, Frame, StreamControl};
use mainstay_wire::grpc::{IncomingBody, MessageReader, MessageStream, Piece};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::{leader, watch_rights::WatchRights};
use crate::context::Context;
use crate::error::Error;
use crate::limits::WATCH_RESUME_TIME;
use crate::metadata::RequestMetadata;

/// The texts with which etcd refuses a new watch. They are defined in this crate, because the crate of
/// the hub must not contain texts of etcd.
pub fn reasons() -> CancelReasons {
    CancelReasons {
        duplicate_id: "mvcc: duplicate watch ID provided on the WatchStream".to_owned(),
        empty_range: "mvcc: watcher range is empty".to_owned(),
        compacted: Error::Compacted.text().to_owned(),
        // Not in etcd, which has no limit.
        too_many: "mainstay: too many watches on the stream".to_owned(),
        too_many_of_store: "mainstay: too many watches in the store on this member".to_owned(),
        no_memory: "mainstay: the memory of this member allows no more watches".to_owned(),
    }
}

/// Serves one stream until the client disconnects. As in etcd, the stream continues after the client
/// has closed its sending side (half-close).
pub async fn watch<B: IncomingBody>(
    context: Arc<Context>,
    messages: MessageReader<B>,
    metadata: RequestMetadata,
) -> Result<MessageStream<Piece>, Status> {
    let (control, mut stream) = context.tenant.hub.open_stream();
    let (stream_context, stream_metadata) = (context.clone(), metadata.clone());
    let events = async_stream::stream! {
        let requests = pass_requests(&stream_context, &stream_metadata, messages, control);
        tokio::pin!(requests);
        loop {
            // Events are sent while a request waits for the hub.
            let next = tokio::select! {
                status = &mut requests => Err(status),
                // The hub ends streams only when the member stops, or the store is deleted.
                frame = stream.next() => match frame {
                    Some(Frame { bytes, rest }) => Ok(Piece { bytes, rest }),
                    None => Err(Status::from(Error::Stopped)),
                },
            };
            let is_last = next.is_err();
            yield next;
            if is_last {
                break;
            }
        }
    };
    Ok(leader::guard(context, metadata, Box::pin(events)))
}

/// Passes the requests of the client to the hub. Returns the final status of the stream.
async fn pass_requests<B: IncomingBody>(
    context: &Arc<Context>,
    metadata: &RequestMetadata,
    mut messages: MessageReader<B>,
    control: StreamControl,
) -> Status {
    let mut rights = WatchRights::new(context, metadata);
    if rights.pause_at_next_change(&control).await.is_err() {
        return Error::Stopped.into();
    }
    let mut is_request_open = true;
    // The opening of the stream has counted for its first request.
    let mut is_paid = true;
    let resume_deadline = Instant::now() + WATCH_RESUME_TIME;
    loop {
        let result = tokio::select! {
            // Cancelling a read loses nothing, because the reader keeps the received part.
            request = messages.next::<WatchRequest>(), if is_request_open => match request {
                Ok(Some(request)) => {
                    if !std::mem::take(&mut is_paid) {
                        context.wait_for_watch_rate().await;
                    }
                    wait_for_place(context, &request, resume_deadline).await;
                    wait_until_published(context).await;
                    rights.check_and_forward(&control, request).await
                }
                Ok(None) => {
                    is_request_open = false;
                    Ok(())
                }
                Err(status) => return final_status(status),
            },
            () = rights.changed() => rights.recheck(&control).await,
        };
        if result.is_err() {
            return Error::Stopped.into();
        }
    }
}

/// A client can resume its watches before this member has noticed the end of their old connection.
async fn wait_for_place(context: &Context, request: &WatchRequest, deadline: Instant) {
    let Some(RequestUnion::CreateRequest(create)) = &request.request_union else {
        return;
    };
    let resumes = create.start_revision > 0;
    while resumes && context.tenant.hub.has_most_watchers() && Instant::now() < deadline {
        sleep(Duration::from_secs(1)).await;
    }
    context.wait_for_room().await;
}

/// Waits until the hub has published the current revision of the store. Readers see a revision a
/// moment before the hub has it. A client that has read this revision must not get an older one in a
/// watch response. And if that client starts a watch without a start revision, the watch must not get
/// the events of this revision.
async fn wait_until_published(context: &Context) {
    let revision = context.store().revision();
    let is_published = || context.tenant.hub.published() >= revision;
    if !is_published() {
        context.applied_state.wait_until(|_| is_published()).await;
    }
}

/// etcd's Go client resumes its watches only after `Unavailable` and `Internal`.
pub fn final_status(status: Status) -> Status {
    match status.code() {
        // The client has disconnected, so this error of etcd only appears in the metrics.
        Code::Cancelled => Error::WatchCanceled.into(),
        // Our own limits pass. A request that is too long has no code of ours, because it would fail again.
        Code::ResourceExhausted | Code::DeadlineExceeded
            if status.metadata().contains_key(error_code::KEY) =>
        {
            Status::unavailable(status.message())
        }
        _ => status,
    }
}

#[cfg(test)]
mod tests {
    use mainstay_wire::error::WireError;

    use super::*;

    #[test]
    fn reasons_are_those_of_etcd() {
        let reasons = reasons();
        assert_eq!(
            reasons.duplicate_id,
            "mvcc: duplicate watch ID provided on the WatchStream"
        );
        assert_eq!(reasons.empty_range, "mvcc: watcher range is empty");
        assert_eq!(
            reasons.compacted,
            "etcdserver: mvcc: required revision has been compacted"
        );
    }

    #[test]
    fn the_code_of_a_passing_limit_lets_the_client_resume_whatever_the_text_says() {
        const TEXT: &str = "in other words";
        for error in [
            WireError::RequestMemoryExceeded.with_text(TEXT),
            WireError::RequestStalled.with_text(TEXT),
            Error::TooManyCalls.with_text(TEXT),
        ] {
            assert_eq!(
                final_status(error.clone()).code(),
                Code::Unavailable,
                "{error:?}"
            );
        }
        let too_long = final_status(Status::resource_exhausted(
            "mainstay: the request is larger",
        ));
        assert_eq!(too_long.code(), Code::ResourceExhausted);
    }

    #[test]
    fn a_disconnect_gives_the_status_watch_canceled() {
        let disconnected = final_status(Error::ContextCanceled.into());
        assert_eq!(disconnected.message(), "etcdserver: watch canceled");
        let other = final_status(Status::internal("x"));
        assert_eq!(other.message(), "x");
    }
}
