//! The append connection that waits for the next stream of entries to a member.
//!
//! A new connection takes up to four round trips: TCP, TLS, the preambles and the histories. So a member opens this one while it
//! is being elected, and a stream leaves its connection here.

use std::sync::Arc;

use futures::FutureExt;
use tokio::io::AsyncBufReadExt;
use tokio::sync::Mutex;

use super::connection::Connection;
use super::dial::{Target, dial};
use super::frame::{ConnectionKind, MessageKind, read_frame};

/// It is locked while the connection is being opened. Clones share the connection.
#[derive(Clone, Default)]
pub struct Idle(Arc<Mutex<Option<Connection>>>);

impl Idle {
    /// Begins to open a connection, unless there is one. Call this on the consensus thread.
    pub fn open(&self, target: &Target) {
        let Ok(mut idle) = self.0.clone().try_lock_owned() else {
            return;
        };
        *idle = idle.take().and_then(unless_closed);
        if idle.is_none() {
            let target = target.clone();
            // `dial` logs a failure, and the stream then connects itself.
            tokio::spawn(async move { *idle = dial(&target, ConnectionKind::Append).await.ok() });
        }
    }

    /// Returns when no connection is being opened.
    pub async fn wait_until_opened(&self) {
        drop(self.0.lock().await);
    }

    /// Waits for a connection that is being opened.
    pub async fn take(&self) -> Option<Connection> {
        self.0.lock().await.take().and_then(unless_closed)
    }

    /// All appends on the connection must have been answered. A connection that is being opened is kept instead.
    pub fn set(&self, connection: Option<Connection>) {
        if let Ok(mut idle) = self.0.try_lock() {
            *idle = connection;
        }
    }
}

/// The follower may have closed an idle connection, for example after it has refused an append with a commit notice behind it.
/// A stream over that connection would fail, and openraft would pause before the next one.
fn unless_closed(mut idle: Connection) -> Option<Connection> {
    while idle.reader.fill_buf().now_or_never().is_some() {
        let frame = read_frame(&mut idle.reader).now_or_never()?.ok()??;
        if frame.kind != MessageKind::Probe {
            return None;
        }
    }
    Some(idle)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use tokio::io::{duplex, split};

    use super::*;
    use crate::peer::frame::{put_sign_of_life, send};

    #[tokio::test]
    async fn an_idle_connection_is_used_again_only_if_it_is_open() {
        let (near, mut far) = duplex(1 << 16);
        let (reader, writer) = split(near);
        let mut sign = BytesMut::new();
        put_sign_of_life(&mut sign);
        send(&mut far, &sign).await.unwrap();
        let open = unless_closed(Connection::new(Box::new(reader), Box::new(writer))).unwrap();
        send(&mut far, &sign).await.unwrap();
        drop(far);
        assert!(unless_closed(open).is_none());
    }
}
