//! Request bodies: from the network, or from the JSON gateway.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::{Stream, stream::BoxStream};
use http_body::{Body as _, Frame};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::limits::{DISCARDED_REQUEST_BYTES, DISCARDED_REQUEST_TIME};

/// A request body that the server can read.
pub trait IncomingBody:
    http_body::Body<Data = Bytes, Error: std::error::Error + Send + Sync> + Send + Unpin + 'static
{
}

impl<B> IncomingBody for B
where
    B: http_body::Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: std::error::Error + Send + Sync,
{
}

/// The body of a request. It is one type, so that every handler is compiled only once. The second field is
/// what [`RequestBody::peek_length`] has read.
pub struct RequestBody(Kind, Option<Result<Bytes, Disconnected>>);

enum Kind {
    Network(Incoming),
    /// One message with its gRPC length prefix.
    Single(Option<Bytes>),
    /// Messages with their prefixes, created on demand. The mutex only makes the body `Sync`.
    Stream(Mutex<BoxStream<'static, Result<Bytes, Disconnected>>>),
}

/// The client disconnected before its request was complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disconnected;

impl std::fmt::Display for Disconnected {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the client has disconnected")
    }
}

impl std::error::Error for Disconnected {}

impl RequestBody {
    pub fn from_network(body: Incoming) -> RequestBody {
        RequestBody(Kind::Network(body), None)
    }

    pub fn single(message: Bytes) -> RequestBody {
        RequestBody(Kind::Single(Some(message)), None)
    }

    pub fn stream(
        messages: impl Stream<Item = Result<Bytes, Disconnected>> + Send + 'static,
    ) -> RequestBody {
        RequestBody(Kind::Stream(Mutex::new(Box::pin(messages))), None)
    }

    /// Waits for the first bytes, and returns the length that they or the headers announce. The bytes are read again later.
    pub async fn peek_length(&mut self) -> usize {
        if let Kind::Network(body) = &self.0
            && let Some(length) = body.size_hint().exact()
        {
            return length as usize;
        }
        let frame = self.frame().await;
        self.1 = frame.and_then(|frame| frame.map(|frame| frame.into_data().ok()).transpose());
        match self
            .1
            .as_ref()
            .and_then(|data| data.as_ref().ok())
            .map(|data| &data[..])
        {
            Some(&[0 | 1, a, b, c, d, ..]) => u32::from_be_bytes([a, b, c, d]) as usize,
            Some(_) => usize::MAX,
            None => 0,
        }
    }
}

impl Drop for RequestBody {
    /// Reads and discards the rest of a request that was answered early. Without this, h2 resets
    /// the stream, counts each later frame as an error, and closes the connection after 1,024
    /// errors.
    fn drop(&mut self) {
        if self.is_end_stream() {
            return;
        }
        if let Kind::Network(body) = std::mem::replace(&mut self.0, Kind::Single(None))
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(timeout(DISCARDED_REQUEST_TIME, discard(body)));
        }
    }
}

/// Reads and discards a body. Stops at its end, or after as many bytes as a client can send before it sees
/// the response.
async fn discard(mut body: Incoming) {
    let mut bytes = 0;
    while bytes <= DISCARDED_REQUEST_BYTES
        && let Some(Ok(frame)) = body.frame().await
    {
        bytes += frame.data_ref().map_or(0, Bytes::len);
    }
}

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = Disconnected;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Disconnected>>> {
        if let Some(peeked) = self.1.take() {
            return Poll::Ready(Some(peeked.map(Frame::data)));
        }
        match &mut self.0 {
            Kind::Network(body) => {
                let frame = ready!(Pin::new(body).poll_frame(cx));
                Poll::Ready(frame.map(|frame| frame.map_err(|_| Disconnected)))
            }
            Kind::Single(message) => {
                Poll::Ready(message.take().map(|bytes| Ok(Frame::data(bytes))))
            }
            Kind::Stream(messages) => {
                let message = ready!(messages.get_mut().as_mut().poll_next(cx));
                Poll::Ready(message.map(|message| message.map(Frame::data)))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            _ if self.1.is_some() => false,
            Kind::Network(body) => body.is_end_stream(),
            Kind::Single(message) => message.is_none(),
            Kind::Stream(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use http_body::Body;
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn a_single_message_ends_the_body() {
        let mut body = RequestBody::single("m".into());
        assert!(!body.is_end_stream());
        let frame = body.frame().await.unwrap().unwrap();
        assert_eq!(frame.into_data().ok().unwrap(), "m");
        assert!(body.is_end_stream());
        assert!(body.frame().await.is_none());
    }

    #[tokio::test]
    async fn a_disconnected_client_is_an_error() {
        let messages = futures::stream::iter([Ok(Bytes::from("a")), Err(Disconnected)]);
        let mut body = RequestBody::stream(messages);
        assert!(body.frame().await.unwrap().is_ok());
        assert_eq!(body.frame().await.unwrap().err(), Some(Disconnected));
    }
}
