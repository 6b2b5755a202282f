use std::time::Duration;

use futures::TryStreamExt;
use http_body_util::BodyExt;
use mainstay_ids::StoreId;

use super::*;
use crate::grpc::CallMetrics;

async fn frames(messages: Vec<Result<Bytes, Status>>) -> (Vec<Vec<u8>>, HeaderMap) {
    let source = Box::pin(futures::stream::iter(messages).map_ok(Piece::from));
    let mut body = Body::stream(
        source,
        Encoding::Identity,
        CallMetrics::new(1, false).start(0),
    );
    let (mut data_frames, mut end) = (Vec::new(), HeaderMap::new());
    while let Some(frame) = body.frame().await {
        match frame.unwrap().into_data() {
            Ok(mut chunk) => {
                let mut data = Vec::new();
                while chunk.has_remaining() {
                    let step = chunk.chunk().len().min(3);
                    data.extend_from_slice(&chunk.chunk()[..step]);
                    chunk.advance(step);
                }
                data_frames.push(data);
            }
            Err(frame) => end = frame.into_trailers().unwrap_or_default(),
        }
    }
    (data_frames, end)
}

#[tokio::test]
async fn small_messages_share_a_frame_and_large_ones_do_not() {
    let large = Bytes::from(vec![9; UNCOPIED_BYTES]);
    let messages = vec![
        Ok("one".into()),
        Ok("two".into()),
        Ok(large.clone()),
        Ok("x".into()),
    ];
    let (data_frames, end) = frames(messages).await;
    assert_eq!(data_frames[0], b"\0\0\0\0\x03one\0\0\0\0\x03two");
    assert_eq!(data_frames[1][..PREFIX_BYTES], [0, 0, 0, 16, 0]);
    assert_eq!(data_frames[1][PREFIX_BYTES..], large);
    assert_eq!(data_frames[2], b"\0\0\0\0\x01x");
    assert_eq!(end["grpc-status"], "0");
}

#[tokio::test]
async fn an_error_follows_the_messages_before_it() {
    let failure = Err(Status::new(Code::Unavailable, "gone"));
    let (data_frames, end) = frames(vec![Ok("one".into()), failure]).await;
    assert_eq!(data_frames.len(), 1);
    assert_eq!(end["grpc-status"], "14");
    assert_eq!(end["grpc-message"], "gone");
}

/// The body after the first of three pieces. The second one comes after the deadline.
async fn begin_message(second: Result<Piece, Status>) -> Body {
    let piece = |rest| {
        Ok(Piece {
            bytes: "x".into(),
            rest,
        })
    };
    let source = async_stream::stream! {
        yield piece(2);
        tokio::time::sleep(Duration::from_secs(2)).await;
        yield second;
        yield piece(0);
        std::future::pending::<()>().await;
    };
    let deadline = tokio::time::Instant::now() + Duration::from_secs(1);
    let call = CallMetrics::new(1, false)
        .start(0)
        .with_deadline(Some(deadline));
    let mut body = Body::stream(Box::pin(source), Encoding::Identity, call);
    assert!(body.frame().await.unwrap().unwrap().is_data());
    body
}

#[tokio::test(start_paused = true)]
async fn a_deadline_ends_a_stream_only_after_its_message() {
    let body = begin_message(Ok(Piece {
        bytes: "y".into(),
        rest: 1,
    }))
    .await;
    let rest = body.collect().await.unwrap();
    assert_eq!(rest.trailers().unwrap()["grpc-status"], "4");
    assert_eq!(rest.to_bytes(), "yx");
}

#[tokio::test(start_paused = true)]
async fn an_error_within_a_message_resets_the_stream() {
    let mut body = begin_message(Err(Status::unavailable("stopped"))).await;
    assert!(body.frame().await.unwrap().is_err());
    assert!(body.frame().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn short_responses_count_as_unread_only_in_a_store() {
    use mainstay_admission::Owner;

    use crate::budget::Budget;
    let host = Budget::new(Default::default());
    let store = host.of_store(
        Owner::Store(StoreId(1)),
        tracing::Span::none(),
        Box::new(|| 0),
    );
    let message: fn() -> Body = || Body::message("m".into());
    let stream: fn() -> Body = || {
        let source = Box::pin(futures::stream::iter([Ok(Bytes::from("m").into())]));
        Body::stream(
            source,
            Encoding::Identity,
            CallMetrics::new(1, false).start(0),
        )
    };
    for (budget, is_counted) in [(host, false), (store, true)] {
        for body in [message, stream] {
            let connection = ConnectionState::new(budget.clone());
            let frame = body().count_unread(&connection).frame().await;
            let chunk = frame.unwrap().unwrap().into_data().ok().unwrap();
            assert_eq!(chunk.unread.is_some(), is_counted);
        }
    }
}

#[tokio::test]
async fn unary_bodies_end_with_their_status() {
    let mut body = Body::message("m".into());
    assert!(body.frame().await.unwrap().unwrap().is_data());
    let end = body
        .frame()
        .await
        .unwrap()
        .unwrap()
        .into_trailers()
        .ok()
        .unwrap();
    assert_eq!(end["grpc-status"], "0");
    assert!(body.frame().await.is_none());
}
