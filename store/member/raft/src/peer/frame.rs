//! The wire format between members: one preamble per connection, then length-prefixed frames.
//!
//! ```text
//! preamble  "MSTY"  version u8  kind u8  cluster u64  from u64  to u64        30 bytes, big endian
//! frame     length u32 (of what follows)  kind u8  id u64  payload
//! ```
//!
//! Both sides send a preamble. If the cluster id or the member id does not match, the connection
//! is closed, so foreign or misdirected data never reaches raft. The preamble is the same in all
//! versions of the protocol; `protocol.rs` chooses the version of the frames.

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use mainstay_apply::RemovedBy;
use mainstay_ids::{ClusterId, MemberId};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::task::yield_now;

/// Limit for the bytes of the entries or proposals in one frame. The consensus thread sends no heartbeat
/// while it copies these bytes. etcd's messages have the same limit.
pub const BATCH_BYTES_MAX: usize = 1 << 20;
/// Largest accepted frame. It is much larger than [`BATCH_BYTES_MAX`], because one entry must fit
/// even with a large `--max-request-bytes`.
pub const FRAME_BYTES_MAX: usize = 256 << 20;
/// `read_frame` reserves at most this many bytes in advance, and more only as data arrives. With the
/// default request limit every frame fits into this size, so its buffer is never copied to a larger one.
const RESERVE_BYTES_MAX: usize = 4 << 20;
/// A large frame is read and written in parts of this size. Heartbeats can run between the parts.
pub const PART_BYTES: usize = 128 << 10;
const MAGIC: &[u8; 4] = b"MSTY";
const PREAMBLE_BYTES: usize = 30;
const HEADER_BYTES: usize = 9;

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ConnectionKind {
    /// Requests and responses with ids, in any order.
    Control = 1,
    /// Append requests, with responses in the same order.
    Append = 2,
    /// One snapshot.
    Snapshot = 3,
    /// A member that wants to join asks for the member list. It does not know the cluster or its
    /// own id yet.
    MemberList = 4,
    /// Only in a response: the member that connected was removed from the cluster.
    Removed = 5,
    /// For the member that accepts it. That member may send a preamble later, as if it had opened the connection.
    Spare = 6,
    /// Like `Removed`, after a forced start.
    SplitOff = 7,
    /// Only compares the recoveries of two processes, whichever members they are (`first_data/recoveries.rs`).
    Recovery = 8,
}

impl ConnectionKind {
    /// In a response: how the member that has connected was removed.
    pub fn removed_by(self) -> Option<RemovedBy> {
        match self {
            ConnectionKind::Removed => Some(RemovedBy::Quorum),
            ConnectionKind::SplitOff => Some(RemovedBy::Force),
            _ => None,
        }
    }

    fn from_byte(byte: u8) -> Option<ConnectionKind> {
        match byte {
            1 => Some(ConnectionKind::Control),
            2 => Some(ConnectionKind::Append),
            3 => Some(ConnectionKind::Snapshot),
            4 => Some(ConnectionKind::MemberList),
            5 => Some(ConnectionKind::Removed),
            6 => Some(ConnectionKind::Spare),
            7 => Some(ConnectionKind::SplitOff),
            8 => Some(ConnectionKind::Recovery),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Preamble {
    /// The version of the protocol: an offer, or the response to it.
    pub version: u8,
    pub kind: ConnectionKind,
    pub cluster: ClusterId,
    pub from: MemberId,
    pub to: MemberId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum MessageKind {
    Append = 1,
    Vote = 2,
    PreVote = 3,
    Transfer = 4,
    ReadIndex = 5,
    Forward = 6,
    LeaseRenew = 7,
    LeaseTtl = 8,
    LeaseList = 9,
    Probe = 10,
    SnapshotBegin = 11,
    SnapshotChunk = 12,
    SnapshotEnd = 13,
    MoveLeader = 14,
    Change = 15,
    Members = 16,
    Hash = 17,
    /// Like `Forward`, but it gets a response only if it is refused.
    LoneForward = 18,
}

impl MessageKind {
    pub fn from_byte(byte: u8) -> Option<MessageKind> {
        use MessageKind::*;
        const ALL: [MessageKind; 18] = [
            Append,
            Vote,
            PreVote,
            Transfer,
            ReadIndex,
            Forward,
            LeaseRenew,
            LeaseTtl,
            LeaseList,
            Probe,
            SnapshotBegin,
            SnapshotChunk,
            SnapshotEnd,
            MoveLeader,
            Change,
            Members,
            Hash,
            LoneForward,
        ];
        ALL.into_iter().find(|kind| *kind as u8 == byte)
    }
}

#[derive(Clone, Debug)]
pub struct Frame {
    pub kind: MessageKind,
    pub id: u64,
    pub payload: Bytes,
}

pub async fn write_preamble<W: AsyncWrite + Unpin>(
    writer: &mut W,
    preamble: &Preamble,
) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(PREAMBLE_BYTES);
    bytes.extend_from_slice(MAGIC);
    bytes.push(preamble.version);
    bytes.push(preamble.kind as u8);
    bytes.extend_from_slice(&preamble.cluster.0.to_be_bytes());
    bytes.extend_from_slice(&preamble.from.0.to_be_bytes());
    bytes.extend_from_slice(&preamble.to.0.to_be_bytes());
    send(writer, &bytes).await
}

pub async fn read_preamble<R: AsyncRead + Unpin>(reader: &mut R) -> io::Result<Preamble> {
    let mut magic = [0; 4];
    reader.read_exact(&mut magic).await?;
    if &magic != MAGIC {
        return Err(invalid(
            "the other side does not speak Mainstay's peer protocol",
        ));
    }
    let version = reader.read_u8().await?;
    let kind = reader.read_u8().await?;
    Ok(Preamble {
        version,
        kind: ConnectionKind::from_byte(kind).ok_or_else(|| invalid("unknown connection kind"))?,
        cluster: ClusterId(reader.read_u64().await?),
        from: MemberId(reader.read_u64().await?),
        to: MemberId(reader.read_u64().await?),
    })
}

/// Writes and flushes frames. Without the flush, TLS may keep some bytes in its buffer until the
/// next write, while the other side waits for these bytes.
pub async fn send<W: AsyncWrite + Unpin>(writer: &mut W, frames: &[u8]) -> io::Result<()> {
    for (number, part) in frames.chunks(PART_BYTES).enumerate() {
        if number > 0 {
            yield_now().await;
        }
        writer.write_all(part).await?;
    }
    writer.flush().await
}

/// Appends a frame to `out`. The caller writes it.
pub fn put_frame(out: &mut BytesMut, kind: MessageKind, id: u64, message: &impl prost::Message) {
    let length = HEADER_BYTES + message.encoded_len();
    out.reserve(4 + length);
    out.extend_from_slice(&u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
    out.extend_from_slice(&[kind as u8]);
    out.extend_from_slice(&id.to_be_bytes());
    // Cannot fail: a `BytesMut` grows as needed.
    let _ = message.encode(out);
}

/// Like [`put_frame`], for a message that is already encoded.
pub fn put_encoded(out: &mut BytesMut, kind: MessageKind, id: u64, message: &[u8]) {
    let length = u32::try_from(HEADER_BYTES + message.len()).unwrap_or(u32::MAX);
    out.put_u32(length);
    out.put_u8(kind as u8);
    out.put_u64(id);
    out.put_slice(message);
}

/// See `connection.rs`. No request has the id of this frame, so members of version 1 ignore it on a control connection.
pub fn put_sign_of_life(out: &mut BytesMut) {
    put_encoded(out, MessageKind::Probe, u64::MAX, &[]);
}

/// On a control connection, a response with this id tells a member that it was removed.
pub const REMOVAL_NOTICE: u64 = u64::MAX - 1;

/// On an append connection, the id of an append that only tells the commit index. A response would tell the leader nothing new.
pub const COMMIT_NOTICE: u64 = 1;

/// Reads the next frame; `None` if the connection was closed between frames. Each frame has its own
/// allocation, so an entry that stays in memory does not keep the connection's read buffer allocated.
pub async fn read_frame<R: AsyncRead + Unpin>(reader: &mut R) -> io::Result<Option<Frame>> {
    let length = match reader.read_u32().await {
        Ok(length) => length as usize,
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    };
    if !(HEADER_BYTES..=FRAME_BYTES_MAX).contains(&length) {
        return Err(invalid(&format!("invalid frame length {length}")));
    }
    let kind = reader.read_u8().await?;
    let kind = MessageKind::from_byte(kind)
        .ok_or_else(|| invalid(&format!("unknown frame kind {kind}")))?;
    let id = reader.read_u64().await?;
    let mut bytes_left = length - HEADER_BYTES;
    let mut payload = BytesMut::with_capacity(bytes_left.min(RESERVE_BYTES_MAX));
    while bytes_left > 0 {
        let part = bytes_left.min(PART_BYTES) as u64;
        let read = reader.take(part).read_buf(&mut payload).await?;
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        bytes_left -= read;
        if payload.len() >= PART_BYTES {
            yield_now().await;
        }
    }
    Ok(Some(Frame {
        kind,
        id,
        payload: payload.freeze(),
    }))
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use mainstay_proto::peer;
    use prost::Message;

    #[tokio::test]
    async fn frames_survive_writing_and_reading() {
        let mut out = BytesMut::new();
        let message = peer::ReadIndexResponse {
            index: 7,
            confirmed: true,
        };
        put_frame(&mut out, MessageKind::ReadIndex, 42, &message);
        put_frame(&mut out, MessageKind::Probe, 43, &peer::Empty {});
        let mut input = &out[..];
        let first = read_frame(&mut input).await.unwrap().unwrap();
        assert_eq!((first.kind, first.id), (MessageKind::ReadIndex, 42));
        assert_eq!(
            peer::ReadIndexResponse::decode(first.payload).unwrap(),
            message
        );
        assert_eq!(read_frame(&mut input).await.unwrap().unwrap().id, 43);
        assert!(read_frame(&mut input).await.unwrap().is_none());
    }

    #[tokio::test]
    async fn send_flushes_the_writer() {
        let (near, mut far) = tokio::io::duplex(64);
        // Like TLS, this writer keeps the data in a buffer until the flush.
        let mut writer = tokio::io::BufWriter::new(near);
        send(&mut writer, b"all of it").await.unwrap();
        let mut read = [0; 9];
        let reading = far.read_exact(&mut read);
        let limit = std::time::Duration::from_secs(5);
        tokio::time::timeout(limit, reading).await.unwrap().unwrap();
        assert_eq!(&read, b"all of it");
    }

    #[tokio::test]
    async fn an_invalid_length_and_an_incomplete_frame_are_errors() {
        let mut huge = &u32::MAX.to_be_bytes()[..];
        assert!(read_frame(&mut huge).await.is_err());
        let mut out = BytesMut::new();
        put_frame(
            &mut out,
            MessageKind::Probe,
            1,
            &peer::ProbeRequest {
                member: 9,
                ..Default::default()
            },
        );
        let mut cut = &out[..out.len() - 1];
        assert!(read_frame(&mut cut).await.is_err());
    }

    #[tokio::test]
    async fn another_protocol_is_refused() {
        let mut http = &b"GET / HTTP/1.1\r\nhost: x\r\n\r\n              "[..];
        assert!(read_preamble(&mut http).await.is_err());
        let mut out = Vec::new();
        let ours = Preamble {
            version: 9,
            kind: ConnectionKind::Append,
            cluster: ClusterId(1),
            from: MemberId(2),
            to: MemberId(3),
        };
        write_preamble(&mut out, &ours).await.unwrap();
        assert_eq!(read_preamble(&mut &out[..]).await.unwrap(), ours);
    }
}
