//! An open connection, and whether its bytes move.
//!
//! A wait for another member ends when nothing moves, not after a fixed time. But a sender cannot see its bytes move once they
//! are in the buffers of the kernel. So the receiver sends *signs of life*: empty `Probe` frames.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use mainstay_transport::{BoxedReader, BoxedWriter};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, BufReader, ReadBuf};
use tokio::time::{Instant, Interval};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// Frames are copied out of this buffer.
const READ_BUFFER_BYTES: usize = 64 << 10;
const SIGN_OF_LIFE_INTERVAL: Duration = Duration::from_millis(250);

pub type Reader = BufReader<Watched<BoxedReader>>;

pub struct Connection {
    pub reader: Reader,
    pub writer: BoxedWriter,
}

impl Connection {
    pub fn new(reader: BoxedReader, writer: BoxedWriter) -> Connection {
        Connection {
            reader: BufReader::with_capacity(READ_BUFFER_BYTES, Watched::new(reader)),
            writer,
        }
    }

    /// Reads fail once the token is cancelled.
    pub fn close_with(&mut self, token: CancellationToken) {
        self.reader
            .get_mut()
            .ends
            .push(Box::pin(token.cancelled_owned()));
    }

    pub fn activity(&self) -> Activity {
        self.reader.get_ref().activity.clone()
    }
}

/// A reader that records its [`Activity`].
pub struct Watched<R> {
    reader: R,
    ends: Vec<Pin<Box<WaitForCancellationFutureOwned>>>,
    pub activity: Activity,
}

#[derive(Clone)]
pub struct Activity(Arc<Mutex<Times>>);

struct Times {
    last_bytes: Instant,
    waits_since: Option<Instant>,
}

impl<R> Watched<R> {
    pub fn new(reader: R) -> Watched<R> {
        let times = Times {
            last_bytes: Instant::now(),
            waits_since: None,
        };
        let activity = Activity(Arc::new(Mutex::new(times)));
        Watched {
            reader,
            ends: Vec::new(),
            activity,
        }
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for Watched<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self
            .ends
            .iter_mut()
            .any(|end| end.as_mut().poll(context).is_ready())
        {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        let result = Pin::new(&mut self.reader).poll_read(context, buffer);
        let mut times = self.activity.0.lock();
        if result.is_ready() {
            (times.last_bytes, times.waits_since) = (Instant::now(), None);
        } else {
            times.waits_since.get_or_insert_with(Instant::now);
        }
        result
    }
}

impl Activity {
    pub fn last_bytes(&self) -> Instant {
        self.0.lock().last_bytes
    }

    /// How long the current read has waited. Zero while the owner of the reader does something else.
    pub fn waiting_time(&self) -> Duration {
        let since = self.0.lock().waits_since;
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// Tells the receiver of requests when a sign of life is due.
pub struct Signs {
    ticks: Interval,
    activity: Activity,
    /// The sender knows that the bytes up to this time have arrived.
    known: Instant,
}

impl Signs {
    pub fn new(activity: Activity) -> Signs {
        let ticks = mainstay_threads::ticks(SIGN_OF_LIFE_INTERVAL);
        let known = activity.last_bytes();
        Signs {
            ticks,
            activity,
            known,
        }
    }

    /// Call this for each response, which is a sign of life too.
    pub fn responded(&mut self) {
        self.known = self.activity.last_bytes();
    }

    /// Returns when further bytes have arrived, or when this member `is_busy` with earlier ones.
    pub async fn due(&mut self, is_busy: impl Fn() -> bool) {
        loop {
            self.ticks.tick().await;
            if self.activity.last_bytes() > self.known || is_busy() {
                return self.responded();
            }
        }
    }
}
