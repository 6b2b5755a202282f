use mainstay_admission::RefusalCounters;
use tokio::io::AsyncWriteExt as _;

use super::*;
use crate::budget::{ActiveRequest, Budget};
use crate::limits::REQUEST_HEAD_TIME;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const PING: &[u8] = b"\0\0\x08\x06\0\0\0\0\0pingpong";
/// An empty HEADERS frame of stream 1.
const CALL: &[u8] = b"\0\0\0\x01\x04\0\0\0\x01";
/// The response to `CALL`.
const RESPONSE: &[u8] = b"\0\0\x02\0\0\0\0\0\x01ab";
/// The GOAWAY frame for too many pings.
const GOAWAY_FOR_PINGS: &[u8] = b"\0\0\x16\x07\0\0\0\0\0\x7f\xff\xff\xff\0\0\0\x0btoo_many_pings";

fn socket(io: tokio::io::DuplexStream) -> Socket<tokio::io::DuplexStream> {
    let connection = ConnectionState::new(Budget::new(RefusalCounters::default()));
    Socket::new(io, connection, Duration::from_secs(5))
}

#[tokio::test(start_paused = true)]
async fn an_unauthenticated_client_is_not_read_while_it_does_not_read() {
    let (mut client, io) = tokio::io::duplex(64);
    let (mut reader, mut writer) = tokio::io::split(socket(io));
    client.write_all(PREFACE).await.unwrap();
    reader.read_exact(&mut [0; PREFACE.len()]).await.unwrap();
    let (wait, responses) = (Duration::from_secs(1), RESPONSE.repeat(10));
    let writing = tokio::time::timeout(wait, writer.write_all(&responses));
    assert!(writing.await.is_err());
    client.write_all(CALL).await.unwrap();
    let mut call = [0; CALL.len()];
    let reading = tokio::time::timeout(wait, reader.read_exact(&mut call));
    assert!(reading.await.is_err());
    client.read_exact(&mut [0; 64]).await.unwrap();
    let (read, written) = tokio::join!(reader.read_exact(&mut call), writer.write(b"\0"));
    assert_eq!((read.unwrap(), written.unwrap()), (CALL.len(), 1));
}

/// Sends `responses`, each after one read, and then reads the rest of the connection. Returns the
/// number of bytes in this rest, and how the connection ended.
async fn server(io: tokio::io::DuplexStream, responses: &[&[u8]]) -> (usize, io::Result<()>) {
    let mut io = socket(io);
    for response in responses {
        let mut call = [0; 64];
        let got = io.read(&mut call).await.unwrap();
        assert!(got > 0);
        io.write_all(response).await.unwrap();
    }
    let (mut total, mut byte) = (0, [0; 1]);
    loop {
        match io.read(&mut byte).await {
            Ok(0) => return (total, Ok(())),
            Ok(read) => total += read,
            Err(error) => return (total, Err(error)),
        }
    }
}

async fn received_by_client(mut client: tokio::io::DuplexStream) -> Vec<u8> {
    let mut received_by_client = Vec::new();
    client.read_to_end(&mut received_by_client).await.unwrap();
    received_by_client
}

#[tokio::test]
async fn the_fourth_ping_of_an_idle_client_is_too_many() {
    let (mut client, io) = tokio::io::duplex(4096);
    client.write_all(PREFACE).await.unwrap();
    for _ in 0..4 {
        client.write_all(PING).await.unwrap();
    }
    let (_, result) = server(io, &[]).await;
    assert!(result.is_err());
    assert_eq!(received_by_client(client).await, GOAWAY_FOR_PINGS);
}

#[tokio::test]
async fn three_pings_and_other_protocols_are_allowed() {
    for bytes in [
        &[PREFACE, PING, PING, PING].concat()[..],
        b"PRIVATE",
        b"GET / ",
    ] {
        let (mut client, io) = tokio::io::duplex(4096);
        client.write_all(bytes).await.unwrap();
        client.shutdown().await.unwrap();
        let (read, result) = server(io, &[]).await;
        assert_eq!((read, result.is_ok()), (bytes.len(), true));
    }
}

#[tokio::test]
async fn no_goaway_is_sent_inside_a_frame() {
    let (mut client, io) = tokio::io::duplex(4096);
    client.write_all(&[PREFACE, CALL].concat()).await.unwrap();
    let half = &RESPONSE[..10];
    let pinging = async {
        // The first ping follows a response and is allowed.
        for _ in 0..4 {
            client.write_all(PING).await.unwrap();
        }
        received_by_client(client).await
    };
    let responses = [half];
    let (served, received_by_client) = tokio::join!(server(io, &responses), pinging);
    assert!(served.1.is_err());
    assert_eq!(received_by_client, half);
}

#[tokio::test]
async fn invalid_authorities_are_replaced_however_the_bytes_are_split() {
    // 0x41: a literal `:authority` that is added to the table.
    let request = [
        PREFACE,
        b"\0\0\x0d\x01\x05\0\0\0\x01\x83\x86\x41\x05a/b c\x84zzz",
    ]
    .concat();
    let fixed = [
        PREFACE,
        b"\0\0\x0d\x01\x05\0\0\0\x01\x83\x86\x41\x05XXXXX\x84zzz",
    ]
    .concat();
    let all = [&request[..], PING].concat();
    for cut in PREFACE.len()..all.len() {
        for buffer_bytes in [4, 4096] {
            let (mut client, io) = tokio::io::duplex(4096);
            let mut io = socket(io);
            let (left, right) = all.split_at(cut);
            let reading = async {
                let mut read = Vec::new();
                let mut buffer = vec![0; buffer_bytes];
                loop {
                    match io.read(&mut buffer).await.unwrap() {
                        0 => return read,
                        count => read.extend_from_slice(&buffer[..count]),
                    }
                }
            };
            let writing = async {
                client.write_all(left).await.unwrap();
                tokio::task::yield_now().await;
                client.write_all(right).await.unwrap();
                drop(client);
            };
            let (read, ()) = tokio::join!(reading, writing);
            assert_eq!(
                read,
                [&fixed[..], PING].concat(),
                "cut at {cut}, with a buffer of {buffer_bytes} bytes"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_head_has_a_time_limit_and_an_idle_connection_has_none() {
    let (mut client, io) = tokio::io::duplex(4096);
    let mut io = socket(io);
    let connection = io.connection.clone();
    let mut buffer = [0; 64];
    client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    assert_eq!(io.read(&mut buffer).await.unwrap(), 18);
    drop(ActiveRequest::new(&connection));
    // The connection is idle for an hour, and then receives only a part of the next request head.
    let idle_read = tokio::time::timeout(Duration::from_secs(3600), io.read(&mut buffer));
    assert!(idle_read.await.is_err());
    client.write_all(b"GET / HT").await.unwrap();
    assert_eq!(io.read(&mut buffer).await.unwrap(), 8);
    let since = tokio::time::Instant::now();
    let error = io.read(&mut buffer).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    assert_eq!(since.elapsed().as_secs(), REQUEST_HEAD_TIME.as_secs());
}

/// What the client gets, and after what time. The server writes and flushes each of `frames`, and then flushes whenever it
/// is woken, as hyper does. The connection takes only a few bytes at a time.
async fn sent_for(frames: &[&[u8]]) -> (Vec<u8>, Duration) {
    let (mut client, io) = tokio::io::duplex(7);
    let mut io = socket(io);
    let (mut preface, mut received) = ([0; PREFACE.len()], vec![0; frames.concat().len()]);
    tokio::try_join!(client.write_all(PREFACE), io.read_exact(&mut preface)).unwrap();
    let began = tokio::time::Instant::now();
    let serve = async {
        for frame in frames {
            io.write_all(frame).await.unwrap();
            io.flush().await.unwrap();
        }
        std::future::poll_fn(|cx| {
            ready!(Pin::new(&mut io).poll_flush(cx)).unwrap();
            Poll::<()>::Pending
        })
        .await;
    };
    tokio::select! {
        () = serve => unreachable!(),
        read = client.read_exact(&mut received) => read.unwrap(),
    };
    (received, began.elapsed())
}

#[tokio::test(start_paused = true)]
async fn the_answer_to_a_bandwidth_ping_waits_for_much_data_or_a_short_time() {
    use late_ack::{ACK, DELAY_MAX, SENT_BYTES_MAX};
    let (received, time) = sent_for(&[ACK, RESPONSE]).await;
    assert_eq!(received, [RESPONSE, ACK].concat());
    assert!(!time.is_zero() && time <= DELAY_MAX, "{time:?}");
    let much = RESPONSE.repeat(SENT_BYTES_MAX / RESPONSE.len() + 1);
    let expected = [&much, ACK, RESPONSE].concat();
    assert_eq!(
        sent_for(&[ACK, &much, RESPONSE]).await,
        (expected, Duration::ZERO)
    );
}

#[tokio::test(start_paused = true)]
async fn other_answers_and_data_that_looks_like_one_are_not_delayed() {
    let keepalive_ack: &[u8] = b"\0\0\x08\x06\x01\0\0\0\0\0\0\0\0\0\0\0\0";
    let head_of_data: &[u8] = b"\0\0\x11\0\0\0\0\0\x01";
    for frames in [
        [keepalive_ack, RESPONSE, RESPONSE],
        [head_of_data, late_ack::ACK, RESPONSE],
    ] {
        assert_eq!(sent_for(&frames).await, (frames.concat(), Duration::ZERO));
    }
}
