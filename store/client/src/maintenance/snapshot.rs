//! The download of a backup.

use std::time::Duration;

use bytes::Bytes;
use mainstay_proto::etcdserverpb::SnapshotResponse;
use tonic::Streaming;

use crate::calls::{status_text, unprocessed};
use crate::error::Error;

pub(super) const CALL: &str = "Snapshot";

/// The pieces of a backup. Its last 32 bytes are the SHA-256 of all others; a restore verifies them.
#[derive(Debug)]
pub struct Snapshot {
    stream: Streaming<SnapshotResponse>,
    within: Duration,
    failure: Option<String>,
    remaining_bytes: u64,
    version: String,
}

impl Snapshot {
    /// Reads the response to a [call](crate::grpc) that sends a backup. `within` is the longest wait for a message.
    pub fn new(stream: Streaming<SnapshotResponse>, within: Duration) -> Snapshot {
        Snapshot {
            stream,
            within,
            failure: None,
            remaining_bytes: 0,
            version: String::new(),
        }
    }

    /// The next piece, or `None` when the backup is complete. A failed download cannot continue,
    /// because another member's file would have other bytes.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            // A member sends messages without data while it prepares the backup.
            match self.next_message().await? {
                Some(piece) if piece.is_empty() => {}
                piece => return Ok(piece),
            }
        }
    }

    /// How many bytes follow the last piece, without the checksum. 0 before the first piece.
    pub fn remaining_bytes(&self) -> u64 {
        self.remaining_bytes
    }

    /// The version of etcd that the member sent with the last piece, such as `3.7.0`. Empty if it sent none.
    pub fn version(&self) -> &str {
        &self.version
    }

    async fn next_message(&mut self) -> Result<Option<Bytes>, Error> {
        // After an error, the stream would report a normal end.
        if let Some(reason) = self.failure.clone() {
            return Err(Error::Unreachable { call: CALL, reason });
        }
        match tokio::time::timeout(self.within, self.stream.message()).await {
            Ok(Ok(Some(message))) => {
                self.remaining_bytes = message.remaining_bytes;
                self.version = message.version;
                Ok(Some(message.blob))
            }
            Ok(Ok(None)) => Ok(None),
            Ok(Err(status)) => {
                self.failure = Some(status_text(&status));
                Err(unprocessed(CALL, &status))
            }
            Err(_) => Err(Error::Deadline {
                call: CALL,
                within: self.within,
                reason: "the member has stopped sending data".to_owned(),
            }),
        }
    }
}
