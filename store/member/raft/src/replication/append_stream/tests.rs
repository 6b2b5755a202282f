use mainstay_ids::{ClusterId, MemberId};
use tokio::io::{AsyncReadExt, BufReader, DuplexStream, duplex, split};
use tokio::net::TcpListener;

use super::*;
use crate::peer::frame::put_sign_of_life;
use crate::peer::handshake::Dialler;
use crate::peer::peers::Peers;
use crate::types::{AppendResponse, Peer, Vote};

const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

fn append() -> AppendRequest {
    AppendRequest {
        vote: Vote::new(1, MemberId(1)),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    }
}

/// It has another position than [`append`], so it is no mere notice of a commit.
fn next_append() -> AppendRequest {
    AppendRequest {
        prev_log_id: Some(LogId::new_term_index(1, 0)),
        ..append()
    }
}

/// A follower that answers probes.
fn follower() -> Follower {
    let resolver = mainstay_transport::Resolver::system().unwrap();
    let dialler = Dialler::new(resolver, None, ELECTION_TIMEOUT);
    dialler.own_place.confirm();
    let peers = Peers::new(dialler, ClusterId(1), MemberId(1), Default::default());
    peers
        .link(MemberId(2))
        .record_ack(Instant::now() + Duration::from_secs(3600));
    Follower {
        client: peers.client(MemberId(2), &Peer::default()),
        pins: Arc::default(),
        health: Arc::new(Health::new(ELECTION_TIMEOUT)),
    }
}

/// Returns the responses to `input`, and the follower's side of the connection.
fn start<S>(input: S) -> (BoxStream<'static, AppendResult>, DuplexStream)
where
    S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
{
    start_with(&follower(), input)
}

fn start_with<S>(follower: &Follower, input: S) -> (BoxStream<'static, AppendResult>, DuplexStream)
where
    S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
{
    let (near, far) = duplex(1 << 16);
    let (reader, writer) = split(near);
    let connection = Connection::new(Box::new(reader), Box::new(writer));
    (stream_over(connection, follower.clone(), input), far)
}

#[tokio::test(start_paused = true)]
async fn each_timeout_doubles_the_next_one_up_to_a_limit() {
    let follower = follower();
    for limit in [2, 4, 4] {
        let (mut responses, _far) = start_with(&follower, stream::iter([append()]));
        let began = Instant::now();
        assert!(matches!(responses.next().await, Some(Err(_))));
        assert_eq!(began.elapsed().as_secs(), limit);
        assert!(follower.client.idle().take().await.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_waits_as_long_as_signs_of_life_arrive_and_then_keeps_its_connection() {
    let follower = follower();
    let (responses, mut far) = start_with(&follower, stream::iter([append()]));
    let respond = async {
        let (mut sign, mut response) = (BytesMut::new(), BytesMut::new());
        put_sign_of_life(&mut sign);
        put_frame(
            &mut response,
            MessageKind::Append,
            0,
            &codec::encode_append_response(&AppendResponse::Success),
        );
        for frame in std::iter::repeat_n(&sign, 100).chain([&response]) {
            sleep(Duration::from_secs(1)).await;
            send(&mut far, frame).await.unwrap();
        }
    };
    let (responses, ()) = tokio::join!(responses.collect::<Vec<_>>(), respond);
    assert!(matches!(responses[..], [Ok(Ok(None))]), "{responses:?}");
    assert!(follower.client.idle().take().await.is_some());
}

/// The follower needs 1.5 s to respond. The second append is sent 6.5 s after the first response. So 8 s pass
/// between the responses, but no append waits as long as `SILENCE_MAX`.
#[tokio::test(start_paused = true)]
async fn the_response_timeout_begins_when_an_append_is_sent() {
    let second_append = stream::once(async {
        sleep(Duration::from_secs(8)).await;
        next_append()
    });
    let (mut responses, far) = start(stream::iter([append()]).chain(Box::pin(second_append)));
    let follower = tokio::spawn(async move {
        let (reader, mut writer) = split(far);
        let mut reader = BufReader::new(reader);
        for _ in 0..2 {
            read_frame(&mut reader).await.unwrap().unwrap();
            sleep(Duration::from_millis(1500)).await;
            let mut out = BytesMut::new();
            let result = codec::encode_append_response(&AppendResponse::Success);
            put_frame(&mut out, MessageKind::Append, 0, &result);
            send(&mut writer, &out).await.unwrap();
        }
    });
    for _ in 0..2 {
        let response = responses.next().await;
        assert!(matches!(response, Some(Ok(Ok(_)))), "{response:?}");
    }
    follower.await.unwrap();
}

/// The member closes each connection immediately, like a proxy in front of a member that restarts.
#[tokio::test]
async fn a_stream_tries_to_connect_again_before_it_fails() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let follower = follower();
    let url = format!("http://{}", listener.local_addr().unwrap());
    follower.client.target().urls.set(&[url]);
    let mut attempts = 0;
    let close_connections = async {
        while listener.accept().await.is_ok() {
            attempts += 1;
        }
    };
    tokio::select! {
        result = connect(&follower, None) => assert!(result.is_err()),
        () = close_connections => panic!("cannot accept connections"),
    }
    assert!(attempts > 1, "{attempts} attempts");
}

/// Some proxies close both directions when one is closed. No response may be lost.
#[tokio::test]
async fn the_connection_stays_open_until_all_responses_have_arrived() {
    let (mut responses, far) = start(stream::iter([append(), next_append()]));
    let follower = tokio::spawn(async move {
        let (reader, mut writer) = split(far);
        let mut reader = BufReader::new(reader);
        for _ in 0..2 {
            let frame = read_frame(&mut reader).await.unwrap().unwrap();
            assert_eq!(frame.kind, MessageKind::Append);
        }
        let read = timeout(Duration::from_millis(50), reader.read_u8()).await;
        assert!(read.is_err(), "the leader closed too early: {read:?}");
        let mut out = BytesMut::new();
        for _ in 0..2 {
            let result = codec::encode_append_response(&AppendResponse::Success);
            put_frame(&mut out, MessageKind::Append, 0, &result);
        }
        send(&mut writer, &out).await.unwrap();
        // Now the leader closes the connection.
        assert!(reader.read_u8().await.is_err());
    });
    for _ in 0..2 {
        assert!(matches!(responses.next().await, Some(Ok(Ok(_)))));
    }
    assert!(responses.next().await.is_none());
    drop(responses);
    follower.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn only_an_append_that_tells_the_leader_something_gets_a_response() {
    let first = LogId::new_term_index(1, 0);
    let with_entry = AppendRequest {
        entries: vec![codec::decode_entry(first, 0, bytes::Bytes::new()).unwrap()],
        ..append()
    };
    let commit = AppendRequest {
        prev_log_id: Some(first),
        leader_commit: Some(first),
        ..append()
    };
    let ids = [0, COMMIT_NOTICE];
    for appends in [[&with_entry, &commit], [&commit, &commit]] {
        let follower = follower();
        let input = stream::iter(Vec::from_iter(appends.into_iter().cloned()));
        let (responses, mut far) = start_with(&follower, input);
        let success = codec::encode_append_response(&AppendResponse::Success);
        let respond = async {
            for id in &ids {
                assert_eq!(read_frame(&mut far).await.unwrap().unwrap().id, *id);
                if *id != COMMIT_NOTICE {
                    let mut out = BytesMut::new();
                    put_frame(&mut out, MessageKind::Append, 0, &success);
                    send(&mut far, &out).await.unwrap();
                }
            }
        };
        let (responses, ()) = tokio::join!(responses.collect::<Vec<_>>(), respond);
        assert_eq!(responses.len(), 1);
        assert!(
            responses
                .iter()
                .all(|it| matches!(it, Ok(Ok(Some(id))) if *id == first))
        );
        assert!(follower.client.idle().take().await.is_some());
    }
}
