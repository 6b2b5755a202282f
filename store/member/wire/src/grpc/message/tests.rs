use std::convert::Infallible;
use std::io::Write;
use std::sync::Arc;

use flate2::Compression;
use flate2::write::GzEncoder;
use futures::StreamExt;
use http_body::Frame;
use http_body_util::StreamBody;
use mainstay_admission::RefusalCounters;
use mainstay_admission::limits::WAITING_CALL_BYTES;
use mainstay_proto::etcdserverpb::{AuthenticateRequest, PutRequest, TxnRequest};

use super::*;
use crate::budget::{Budget, ConnectionState, Reservation};
use crate::grpc::{CallMetrics, ElementCounter, encode};
use crate::limits::{STALLED_REQUEST_TIME, UNAUTHENTICATED_CONNECTION_BYTES};

const MEMORY_BYTES: usize = 128 << 20;
/// The resident memory for calls that wait.
const WAITING_BYTES: usize = MEMORY_BYTES / 16 * 9 / 8 * 7;

const TOO_MANY: &str = "too many elements";
const NO_ELEMENTS: ElementCounter = ElementCounter {
    count: |_, _| Ok(0),
    list_max: 0,
};
const TOO_MANY_ELEMENTS: ElementCounter = ElementCounter {
    count: |_, _| Err(Status::invalid_argument(TOO_MANY)),
    list_max: 0,
};

fn connection() -> Arc<ConnectionState> {
    let memory = mainstay_admission::memory::Memory::new(MEMORY_BYTES);
    ConnectionState::new(Budget::of_host(
        RefusalCounters::default(),
        &memory,
        Box::new(|| 0),
    ))
}

fn messages<B>(body: B, encoding: Encoding, limit: usize) -> MessageReader<B>
where
    B: http_body::Body<Data = Bytes> + Unpin,
{
    let limits = RequestLimits::new(connection(), limit, NO_ELEMENTS);
    MessageReader::new(
        body,
        encoding,
        CallMetrics::new(1, false).start(0).received_counter(),
        limits,
    )
}

type Frames = Vec<Bytes>;

fn body(frames: Frames) -> impl http_body::Body<Data = Bytes, Error = Infallible> + Unpin {
    let frames = frames.into_iter().map(|bytes| Ok(Frame::data(bytes)));
    StreamBody::new(futures::stream::iter(frames))
}

/// A body whose client stops sending but does not end its request.
fn unfinished_body(
    frames: Frames,
) -> impl http_body::Body<Data = Bytes, Error = Infallible> + Unpin {
    let frames = frames.into_iter().map(|bytes| Ok(Frame::data(bytes)));
    StreamBody::new(futures::stream::iter(frames).chain(futures::stream::pending()))
}

fn put(bytes: usize) -> PutRequest {
    PutRequest {
        key: "key".into(),
        value: vec![1; bytes].into(),
        ..Default::default()
    }
}

#[tokio::test]
async fn messages_can_be_split_into_frames_at_any_byte() {
    let first = encode(&put(40), Encoding::Identity).unwrap();
    let second = encode(&put(3), Encoding::Gzip).unwrap();
    let whole = [first.as_ref(), second.as_ref()].concat();
    for at in 0..whole.len() {
        let (left, right) = whole.split_at(at);
        let frames = vec![Bytes::copy_from_slice(left), Bytes::copy_from_slice(right)];
        let mut messages = messages(body(frames), Encoding::Gzip, 1000);
        assert_eq!(messages.next::<PutRequest>().await.unwrap(), Some(put(40)));
        assert_eq!(messages.next::<PutRequest>().await.unwrap(), Some(put(3)));
        assert_eq!(messages.next::<PutRequest>().await.unwrap(), None);
    }
}

#[tokio::test]
async fn a_request_that_ends_inside_a_message_is_an_error() {
    let whole = encode(&put(40), Encoding::Identity).unwrap();
    for at in 1..whole.len() {
        let mut messages = messages(body(vec![whole.slice(..at)]), Encoding::Identity, 1000);
        let refusal = messages.next::<PutRequest>().await.unwrap_err();
        assert_eq!(refusal.code(), Code::Internal);
    }
}

#[tokio::test]
async fn the_error_for_large_messages_is_that_of_grpc_go() {
    let whole = encode(&put(2_097_152), Encoding::Identity).unwrap();
    let length = whole.len() - PREFIX_BYTES;
    let mut messages = messages(
        body(vec![whole.slice(..100)]),
        Encoding::Identity,
        2_097_152,
    );
    let refusal = messages.single::<PutRequest>().await.unwrap_err();
    assert_eq!(refusal.code(), Code::ResourceExhausted);
    assert_eq!(
        refusal.message(),
        format!("grpc: received message larger than max ({length} vs. 2097152)")
    );
}

#[tokio::test]
async fn a_unary_request_has_exactly_one_message() {
    let one = encode(&put(1), Encoding::Identity).unwrap();
    let whole = vec![one.clone()];
    let with_empty_end = vec![one.clone(), Bytes::new()];
    let in_parts = vec![one.slice(..3), one.slice(3..7), one.slice(7..)];
    for (frames, is_read_at_once) in [(whole, true), (with_empty_end, true), (in_parts, false)] {
        let mut reader = messages(body(frames), Encoding::Identity, 1000);
        let first = reader.single_if_complete::<PutRequest>().await;
        assert_eq!(first.is_some(), is_read_at_once);
        let message = match first {
            Some(message) => message,
            None => reader.single().await,
        };
        assert_eq!(message.unwrap(), put(1));
    }
    for frames in [
        vec![],
        vec![one.clone(), one.clone()],
        vec![[&one[..], &one].concat().into()],
    ] {
        let mut reader = messages(body(frames), Encoding::Identity, 1000);
        assert!(reader.single_if_complete::<PutRequest>().await.is_none());
        let refusal = reader.single::<PutRequest>().await.unwrap_err();
        assert_eq!(refusal.code(), Code::Internal);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unfinished_request_times_out() {
    let one = encode(&put(1), Encoding::Identity).unwrap();
    let mut messages = messages(unfinished_body(vec![one]), Encoding::Identity, 1000);
    assert!(messages.single_if_complete::<PutRequest>().await.is_none());
    messages
        .count_waiting_call(ClientClass::Authenticated, WAITING_CALL_BYTES)
        .unwrap();
    let started_at = tokio::time::Instant::now();
    let refusal = messages.single::<PutRequest>().await.unwrap_err();
    assert_eq!(refusal.code(), Code::DeadlineExceeded);
    assert!(started_at.elapsed() >= STALLED_REQUEST_TIME);
}

#[tokio::test(start_paused = true)]
async fn a_stream_can_pause_between_messages_but_not_inside_one() {
    let one = encode(&put(1), Encoding::Identity).unwrap();
    let pause = 100 * STALLED_REQUEST_TIME;
    let mut idle = messages(unfinished_body(vec![one.clone()]), Encoding::Identity, 1000);
    idle.next::<PutRequest>().await.unwrap();
    let next = idle.next::<PutRequest>();
    assert!(tokio::time::timeout(pause, next).await.is_err());
    let mut stalled = messages(
        unfinished_body(vec![one.slice(..7)]),
        Encoding::Identity,
        1000,
    );
    let next = stalled.next::<PutRequest>();
    let refusal = tokio::time::timeout(pause, next)
        .await
        .unwrap()
        .unwrap_err();
    assert_eq!(refusal.code(), Code::DeadlineExceeded);
}

/// A compressed message of 2 KB. After decompression and decoding, its operations need about 100 MiB.
fn bomb() -> Bytes {
    let operations = Bytes::from([0x12, 0].repeat(1_048_576));
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(&operations).unwrap();
    let compressed = encoder.finish().unwrap();
    let length = u32::try_from(compressed.len()).unwrap();
    assert!(length < 4096, "{length}");
    [&[1], &length.to_be_bytes()[..], &compressed]
        .concat()
        .into()
}

#[tokio::test]
async fn long_messages_of_unauthenticated_clients_are_not_decompressed() {
    let refusals = RefusalCounters::default();
    let connection = ConnectionState::new(Budget::new(refusals.clone()));
    let limits = RequestLimits::new(connection, 2_097_152, TOO_MANY_ELEMENTS);
    let received = CallMetrics::new(1, false).start(0).received_counter();
    let mut messages = MessageReader::new(body(vec![bomb()]), Encoding::Gzip, received, limits);
    assert!(messages.single_if_complete::<TxnRequest>().await.is_none());
    messages
        .count_waiting_call(ClientClass::Unauthenticated, WAITING_CALL_BYTES)
        .unwrap();
    assert_eq!(messages.first_size().await.unwrap(), RequestSize::Long);
    let refusal = messages.single::<TxnRequest>().await.unwrap_err();
    assert_eq!(refusal.code(), Code::ResourceExhausted);
    let counter = refusals.all().into_iter().find(|(_, count)| *count > 0);
    assert_eq!(counter, Some(("unauthenticated_message", 1)));
}

/// A login with 8,000 empty fields has 16 KB. Decoding it can need 2 MB.
#[tokio::test]
async fn unauthenticated_clients_do_not_use_the_memory_of_others() {
    let fields = [0x0a_u8, 0].repeat(8000);
    let length = u32::try_from(fields.len()).unwrap();
    let login = [&[0], &length.to_be_bytes()[..], &fields].concat();
    let connection = connection();
    let elements = ElementCounter {
        count: |message, _| Ok(message.len() / 2),
        ..NO_ELEMENTS
    };
    let limits = RequestLimits::new(connection.clone(), 2_097_152, elements);
    let received = CallMetrics::new(1, false).start(0).received_counter();
    let body = body(vec![login.into()]);
    let mut messages = MessageReader::new(body, Encoding::Identity, received, limits);
    let early_result = messages.single_if_complete::<AuthenticateRequest>().await;
    assert!(early_result.is_none());
    messages
        .count_waiting_call(ClientClass::Unauthenticated, WAITING_CALL_BYTES)
        .unwrap();
    assert_eq!(messages.first_size().await.unwrap(), RequestSize::Long);
    messages.single::<AuthenticateRequest>().await.unwrap();
    let reserve = |class, bytes| Reservation::new(connection.clone(), class).grow(bytes);
    assert!(reserve(ClientClass::Authenticated, WAITING_BYTES).is_ok());
    let rest = UNAUTHENTICATED_CONNECTION_BYTES - 2_000_000;
    assert!(reserve(ClientClass::Unauthenticated, rest).is_err());
}

#[tokio::test]
async fn operations_are_counted_before_they_are_decoded() {
    let limits = RequestLimits::new(connection(), 2_097_152, TOO_MANY_ELEMENTS);
    let received = CallMetrics::new(1, false).start(0).received_counter();
    let mut messages = MessageReader::new(body(vec![bomb()]), Encoding::Gzip, received, limits);
    let refusal = messages.single::<TxnRequest>().await.unwrap_err();
    assert_eq!(refusal.message(), TOO_MANY);
}

#[tokio::test]
async fn incomplete_requests_share_the_resident_memory() {
    const SENT: usize = 1 << 20;
    let connection = connection();
    let whole = encode(&put(2 * SENT), Encoding::Identity).unwrap();
    let offsets = |from: usize, to: usize| (from..to).step_by(1 << 14);
    let (mut readers, mut refusal) = (Vec::new(), None);
    while refusal.is_none() {
        let frames = offsets(0, SENT).map(|at| whole.slice(at..at + (1 << 14)));
        let limits = RequestLimits::new(connection.clone(), 3 * SENT, NO_ELEMENTS);
        let received = CallMetrics::new(1, false).start(0).received_counter();
        let body = unfinished_body(frames.collect());
        let mut messages = MessageReader::new(body, Encoding::Identity, received, limits);
        messages
            .count_waiting_call(ClientClass::Authenticated, WAITING_CALL_BYTES)
            .unwrap();
        let next = poll_fn(|cx| Poll::Ready(messages.poll_next(cx))).await;
        if let Poll::Ready(Err(status)) = next {
            refusal = Some(status);
        }
        readers.push(messages);
    }
    assert_eq!(refusal.unwrap().code(), Code::ResourceExhausted);
    let accepted_requests = WAITING_BYTES / (SENT + WAITING_CALL_BYTES);
    assert_eq!(readers.len(), accepted_requests + 1);
    // Finished requests release their memory.
    readers.clear();
    let mut reservation = Reservation::new(connection, ClientClass::Authenticated);
    assert!(reservation.grow(WAITING_BYTES).is_ok());
}
