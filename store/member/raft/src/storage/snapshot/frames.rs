//! The frames of a snapshot connection, and their time limits. Each limit is on silence, so none depends on the size
//! of the store.
//!
//! ```text
//! sender                               receiver
//! SnapshotBegin: the files        ->
//!                                 <-   SnapshotChunk without data: the file and offset that it needs
//! SnapshotChunk, in order         ->
//! SnapshotEnd                     ->
//!                                 <-   SnapshotEnd: its vote, or an error
//! ```
//!
//! The receiver sends signs of life while chunks arrive, and while the sender waits for it.

use std::io::{self, ErrorKind};
use std::pin::pin;
use std::time::Duration;

use bytes::BytesMut;
use mainstay_proto::peer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::yield_now;
use tokio::time::timeout;

use crate::peer::frame::{Frame, MessageKind, PART_BYTES, put_frame, read_frame, send};

/// The time limit for a connection on which nothing moves.
pub const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The same for the sender, once the receiver has asked for its first chunk.
pub const SIGNS_SILENCE_MAX: Duration = Duration::from_secs(8);
pub const SIGN_OF_LIFE_INTERVAL: Duration = Duration::from_secs(2);

/// Reads the next frame that is not a sign of life.
pub async fn read<R: AsyncRead + Unpin>(reader: &mut R, limit: Duration) -> io::Result<Frame> {
    read_with_signs(reader, limit, || {}).await
}

/// Like [`read`], and calls `on_sign` for each sign of life.
pub async fn read_with_signs<R: AsyncRead + Unpin>(
    reader: &mut R,
    limit: Duration,
    on_sign: impl Fn(),
) -> io::Result<Frame> {
    loop {
        let frame = timeout(limit, read_frame(reader)).await??;
        match frame.ok_or(ErrorKind::UnexpectedEof)? {
            frame if frame.kind == MessageKind::Probe => on_sign(),
            frame => return Ok(frame),
        }
    }
}

/// Writes a frame, and returns its size.
pub async fn write<W: AsyncWrite + Unpin>(
    writer: &mut W,
    kind: MessageKind,
    message: &impl prost::Message,
) -> io::Result<usize> {
    let mut out = BytesMut::new();
    put_frame(&mut out, kind, 0, message);
    for (number, part) in out.chunks(PART_BYTES).enumerate() {
        if number > 0 {
            yield_now().await;
        }
        timeout(SILENCE_MAX, send(writer, part)).await??;
    }
    Ok(out.len())
}

/// Runs `work` to its end, even if the connection breaks. Meanwhile sends signs of life, as long as the work `moves`.
pub async fn with_signs_of_life<T, W: AsyncWrite + Unpin>(
    writer: &mut W,
    moves: impl Fn() -> bool,
    work: impl Future<Output = T>,
) -> T {
    let mut work = pin!(work);
    loop {
        if let Ok(result) = timeout(SIGN_OF_LIFE_INTERVAL, work.as_mut()).await {
            return result;
        }
        if moves()
            && write(writer, MessageKind::Probe, &peer::Empty {})
                .await
                .is_err()
        {
            return work.await;
        }
    }
}
