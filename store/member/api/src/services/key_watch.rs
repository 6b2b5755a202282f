//! A watch for internal use by the services of this server. It returns decoded events.
//!
//! Like the watch of a client, it uses a stream of the hub and has the same limits. Dropping it ends
//! the watch.

use std::collections::VecDeque;

use bytes::Bytes;
use mainstay_proto::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse};
use mainstay_proto::mvccpb::{Event, event::EventType};
use mainstay_watch::Stream;
use prost::Message;
use tonic::Status;

use crate::context::Context;
use crate::error::Error;

/// The events of a key or a key range.
pub struct KeyWatch {
    stream: Stream,
    header: ResponseHeader,
    events: VecDeque<Event>,
}

impl KeyWatch {
    /// Watches from `start_revision` on. An empty `range_end` means a single key.
    pub async fn open(
        context: &Context,
        key: Bytes,
        range_end: Bytes,
        start_revision: i64,
    ) -> Result<KeyWatch, Status> {
        let (control, stream) = context.tenant.hub.open_stream();
        let create = WatchCreateRequest {
            key,
            range_end,
            start_revision,
            ..Default::default()
        };
        // Only further requests would need `control`. The stream continues without it.
        control.create(create).await.map_err(|_| Error::Stopped)?;
        Ok(KeyWatch {
            stream,
            header: ResponseHeader::default(),
            events: VecDeque::new(),
        })
    }

    /// Returns the next event with its response header. Returns `None` if the hub has cancelled the
    /// watch because the next revision is compacted. The caller must then read the store again.
    pub async fn next(&mut self) -> Result<Option<(ResponseHeader, Event)>, Status> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(Some((self.header, event)));
            }
            let frame = self.stream.next_whole().await.ok_or(Error::Stopped)?;
            let response = WatchResponse::decode(frame).map_err(|error| {
                tracing::error!(%error, "cannot decode a response of the watch hub");
                Error::Internal
            })?;
            if response.canceled {
                return match response.compact_revision {
                    0 => Err(Status::resource_exhausted(response.cancel_reason)),
                    _ => Ok(None),
                };
            }
            self.header = response.header.unwrap_or_default();
            self.events = response.events.into();
        }
    }

    /// Waits until the key is deleted or the watch is cancelled.
    pub async fn wait_until_deleted(&mut self) -> Result<(), Status> {
        while let Some((_, event)) = self.next().await? {
            if event.r#type() == EventType::Delete {
                break;
            }
        }
        Ok(())
    }
}
