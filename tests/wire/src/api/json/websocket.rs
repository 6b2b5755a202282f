use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures::{SinkExt, StreamExt};
use mainstay_harness::process::wait_async;
use serde_json::{Value, json};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::{Message, client::IntoClientRequest, protocol::CloseFrame};

use super::{Gateway, Gateways, expect, normalise};
use crate::compare::results::equal;
use crate::support::http_endpoint::Stream;
use crate::support::options::Options;
use crate::support::plain_http::watch_streams;

const FRAME_WAIT: Duration = Duration::from_secs(10);

type Socket = WebSocketStream<Box<dyn Stream>>;

/// Opens a websocket with additional headers.
async fn open(side: &Gateway, path: &str, headers: &[(&'static str, &str)]) -> Result<Socket> {
    let url = format!("ws://{}{path}", side.endpoint.host());
    let mut request = url.into_client_request()?;
    for (name, value) in headers {
        request.headers_mut().insert(*name, value.parse()?);
    }
    let handshake = tokio_tungstenite::client_async(request, side.endpoint.open().await?);
    let (socket, _) = tokio::time::timeout(FRAME_WAIT, handshake)
        .await
        .context("the handshake did not finish")??;
    Ok(socket)
}

/// The next text frame, normalised; `None` when the server closes the socket.
async fn frame(socket: &mut Socket, side: &Gateway, path: &str) -> Result<Option<Value>> {
    let next = async {
        loop {
            match socket.next().await {
                Some(Ok(Message::Text(text))) => return Ok(Some(text)),
                Some(Ok(Message::Ping(_) | Message::Pong(_))) => {}
                Some(Ok(Message::Close(_))) | None => return Ok(None),
                Some(Ok(other)) => bail!("not a text frame: {other:?}"),
                Some(Err(error)) => return Err(error.into()),
            }
        }
    };
    let text = tokio::time::timeout(FRAME_WAIT, next).await;
    let Some(text) = text.context("no frame was received")?? else {
        return Ok(None);
    };
    let mut value = serde_json::from_str(text.as_str())?;
    normalise::normalise(path, &mut value, &side.ids);
    Ok(Some(value))
}

/// Opens a websocket, sends a text and returns the first response.
async fn exchange(
    side: &Gateway,
    path: &str,
    headers: &[(&'static str, &str)],
    text: &str,
) -> Result<(Socket, Value)> {
    let mut socket = open(side, path, headers).await?;
    socket.send(Message::text(text)).await?;
    let response = frame(&mut socket, side, path).await?;
    Ok((socket, response.context("no response")?))
}

/// A socket to each server. Both get the same frames.
struct Sockets<'a> {
    gateways: &'a Gateways,
    path: &'static str,
    sockets: [Socket; 2],
}

impl<'a> Sockets<'a> {
    async fn open(gateways: &'a Gateways, path: &'static str) -> Result<Sockets<'a>> {
        let [reference, subject] = &gateways.sides;
        let sockets = [
            open(reference, path, &[]).await?,
            open(subject, path, &[]).await?,
        ];
        Ok(Sockets {
            gateways,
            path,
            sockets,
        })
    }

    /// Sends a frame to both servers and returns the next frame from them. It must be the same on both servers.
    async fn exchange(&mut self, object: &Value) -> Result<Value> {
        for socket in &mut self.sockets {
            socket.send(Message::text(object.to_string())).await?;
        }
        self.frame().await
    }

    async fn frame(&mut self) -> Result<Value> {
        let mut frames = Vec::new();
        for (socket, side) in self.sockets.iter_mut().zip(&self.gateways.sides) {
            let frame = frame(socket, side, self.path).await;
            frames.push(frame.with_context(|| side.cluster.label)?);
        }
        let (reference, subject) = (frames.remove(0), frames.remove(0));
        equal(self.path, reference, subject)?.context("the socket is closed")
    }
}

pub async fn run(options: &Options) -> Result<()> {
    let mut gateways = Gateways::start(options, &[]).await?;
    gateways
        .post("/v3/lease/grant", &json!({"TTL": 500, "ID": 41}))
        .await?;
    watch(&gateways).await.context("watch")?;
    keep_alive(&gateways).await.context("keepalive")?;
    closing(&gateways).await.context("closing")?;
    let result = mainstay_only(&gateways).await;
    result.context("behaviour of Mainstay")
}

/// Requests and events alternate on one socket.
async fn watch(gateways: &Gateways) -> Result<()> {
    let mut sockets = Sockets::open(gateways, "/v3/watch").await?;
    let create = json!({"create_request": {"key": "cw==", "range_end": "dA==", "prev_kv": true}});
    expect(&sockets.exchange(&create).await?, "/result/created", true)?;
    for value in ["b25l", "dHdv"] {
        let put = json!({"key": "cw==", "value": value}).to_string();
        for side in &gateways.sides {
            side.post("/v3/kv/put", &put).await?;
        }
        let event = sockets.frame().await?;
        expect(&event, "/result/events/0/kv/value", value)?;
    }
    // A progress response is for all watches.
    let progress = sockets.exchange(&json!({"progress_request": {}})).await?;
    expect(&progress, "/result/watch_id", "-1")?;
    let cancel = json!({"cancelRequest": {"watchId": 0}});
    expect(&sockets.exchange(&cancel).await?, "/result/canceled", true)
}

async fn keep_alive(gateways: &Gateways) -> Result<()> {
    let mut sockets = Sockets::open(gateways, "/v3/lease/keepalive").await?;
    for (id, ttl) in [
        ("41", json!("500")),
        ("42", Value::Null),
        ("41", json!("500")),
    ] {
        let response = sockets.exchange(&json!({"ID": id})).await?;
        expect(&response, "/result/TTL", ttl)?;
    }
    Ok(())
}

/// When a client closes its socket, its watch ends, so the number of watch streams decreases again.
async fn closing(gateways: &Gateways) -> Result<()> {
    let subject = &gateways.sides[1];
    let before = watch_streams(&subject.endpoint).await?;
    let mut sockets = Vec::new();
    for _ in 0..5 {
        let create = r#"{"create_request":{"key":"cw=="}}"#;
        let (socket, _) = exchange(subject, "/v3/watch", &[], create).await?;
        sockets.push(socket);
    }
    let stream_count = watch_streams(&subject.endpoint).await?;
    if stream_count != before + 5 {
        bail!("{stream_count} watch streams, expected {before} and 5 more");
    }
    // Every second socket is closed with a close frame, the others are dropped.
    for (at, mut socket) in sockets.into_iter().enumerate() {
        if at % 2 == 0 {
            socket.close(None::<CloseFrame>).await?;
            let answer = tokio::time::timeout(FRAME_WAIT, socket.next()).await?;
            if !matches!(answer, Some(Ok(Message::Close(_)))) {
                bail!("the answer to a close frame is {answer:?}");
            }
        }
    }
    let what = "the watches of closed sockets end";
    wait_async(what, FRAME_WAIT, tokio::time::sleep, async || {
        Ok(watch_streams(&subject.endpoint).await? == before)
    })
    .await
    .map(drop)
}

/// Behaviour that etcd's websocket proxy does not have: errors are sent as frames, unary paths
/// work, and the client may send its token as a subprotocol.
async fn mainstay_only(gateways: &Gateways) -> Result<()> {
    let subject = &gateways.sides[1];
    let invalid = r#"{"create_request":{"key":"5"}}"#;
    let (mut socket, error) = exchange(subject, "/v3/watch", &[], invalid).await?;
    expect(&error, "/error/code", 3)?;
    if frame(&mut socket, subject, "/v3/watch").await?.is_some() {
        bail!("the socket must be closed after an invalid frame");
    }
    let key = r#"{"key":"cw=="}"#;
    let (_, response) = exchange(subject, "/v3/kv/range", &[], key).await?;
    expect(&response, "/count", "1")?;
    let bearer = [("Sec-WebSocket-Protocol", "Bearer, none")];
    let renewal = exchange(subject, "/v3/lease/keepalive", &bearer, r#"{"ID":41}"#);
    renewal.await.map(drop)
}
