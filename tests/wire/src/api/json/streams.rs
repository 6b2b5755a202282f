use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::body::StreamingPost;
use super::{Gateway, Gateways, expect, normalise};
use crate::compare::results::equal;
use crate::support::options::Options;

/// A stream on one server.
struct Stream<'a> {
    side: &'a Gateway,
    path: &'static str,
    post: StreamingPost,
}

impl Stream<'_> {
    /// The HTTP status, and the next line in a form that can be compared.
    async fn line(&mut self) -> Result<(u16, Option<Value>)> {
        let line = self.post.line().await;
        let mut line =
            line.with_context(|| format!("{} {}", self.path, self.side.cluster.label))?;
        if let Some(line) = &mut line {
            normalise::normalise(self.path, line, &self.side.ids);
        }
        Ok((self.post.status().await?, line))
    }

    /// The next `count` lines, sorted.
    async fn lines(&mut self, count: usize) -> Result<Vec<Value>> {
        let mut lines = Vec::new();
        while lines.len() < count {
            let line = self.line().await;
            let line = line.with_context(|| format!("after {lines:?}"))?;
            lines.push(line.1.context("the stream ended")?);
        }
        lines.sort_by_key(Value::to_string);
        Ok(lines)
    }
}

/// The same stream on both servers.
struct Streams<'a>([Stream<'a>; 2]);

impl<'a> Streams<'a> {
    /// Opens the streams and sends the whole body, with one chunk for each piece.
    async fn open(
        gateways: &'a Gateways,
        path: &'static str,
        headers: &[(&str, &str)],
        pieces: &[&str],
    ) -> Result<Streams<'a>> {
        let open = async |side: &'a Gateway| {
            let mut post = StreamingPost::open(&side.endpoint, path, headers).await?;
            post.send_all(pieces).await?;
            anyhow::Ok(Stream { side, path, post })
        };
        let [reference, subject] = &gateways.sides;
        Ok(Streams([open(reference).await?, open(subject).await?]))
    }

    /// The next line, which must be equal on both servers. `None` is the end of the stream.
    async fn line(&mut self) -> Result<Option<Value>> {
        let [reference, subject] = &mut self.0;
        let (reference, subject) = (reference.line().await?, subject.line().await?);
        Ok(equal("next line", reference, subject)?.1)
    }

    /// The next `count` lines, which must be equal on both servers except for their order.
    async fn lines(&mut self, count: usize) -> Result<Vec<Value>> {
        let [reference, subject] = &mut self.0;
        let (reference, subject) = (reference.lines(count).await?, subject.lines(count).await?);
        Ok(equal("lines in any order", reference, subject)?)
    }

    async fn expect_line(&mut self) -> Result<Value> {
        self.line().await?.context("the stream ended")
    }

    async fn expect_end(&mut self) -> Result<()> {
        let line = self.line().await?;
        ensure!(
            line.is_none(),
            "expected the end of the stream, not {line:?}"
        );
        Ok(())
    }
}

pub async fn run(options: &Options) -> Result<()> {
    let mut gateways = Gateways::start(options, &[]).await?;
    watch(&mut gateways).await.context("watch")?;
    keep_alive(&mut gateways).await.context("keepalive")?;
    observe(&mut gateways).await.context("observe")?;
    timeout(&gateways).await.context("timeout")?;
    invalid(&gateways).await.context("invalid requests")?;
    snapshot(&gateways).await.context("snapshot")
}

async fn watch(gateways: &mut Gateways) -> Result<()> {
    // etcd does not read more of the request body after it has begun to respond. So put the key now, and
    // then start a watch at a past revision.
    for value in ["b25l", "dHdv"] {
        gateways
            .post("/v3/kv/put", &json!({"key": "dw==", "value": value}))
            .await?;
    }
    // Two objects in one chunk, and one object in two chunks. The watches continue after the end of
    // the body.
    let pieces = [
        r#"{"create_request":{"key":"dw==","start_revision":"2","prev_kv":true}}"#,
        "{\"createRequest\":{\"key\":\"\",\"range_end\":\"AA==\",\"watch_id\":7}}\n  {\"create_r",
        r#"equest":{"key":"eA==","filters":["NOPUT"],"progress_notify":true}}"#,
        r#"{"cancel_request":{"watch_id":"7"}}"#,
        r#"{"create_request":{"key":"Yg==","range_end":"YQ=="}}"#,
    ];
    let mut streams = Streams::open(gateways, "/v3/watch", &[], &pieces).await?;
    // etcd sends past events in the background, so the order between watches varies.
    let lines = streams.lines(6).await?;
    let events = lines
        .iter()
        .filter_map(|line| line["result"]["events"].as_array());
    if events.map(Vec::len).collect::<Vec<_>>() != [2] {
        bail!("expected two events in one response, not {lines:?}");
    }
    conversation(&gateways.sides).await
}

/// Requests and responses alternate on one POST. etcd supports this only over a websocket.
async fn conversation(sides: &[Gateway; 2]) -> Result<()> {
    let [etcd, subject] = sides;
    let mut post = StreamingPost::open(&subject.endpoint, "/v3/watch", &[]).await?;
    post.send(r#"{"create_request":{"key":"eQ=="}}"#).await?;
    let created = post.line().await?.context("no response")?;
    expect(&created, "/result/created", true)?;
    for value in ["b25l", "dHdv"] {
        let put = json!({"key": "eQ==", "value": value}).to_string();
        // Write to both servers, so that their revisions stay equal.
        for side in [etcd, subject] {
            side.post("/v3/kv/put", &put).await?;
        }
        let event = post.line().await?.context("no event")?;
        expect(&event, "/result/events/0/kv/value", value)?;
    }
    post.send(r#"{"cancel_request":{"watch_id":"0"}}"#).await?;
    let canceled = post.line().await?.context("no response")?;
    expect(&canceled, "/result/canceled", true)
}

async fn keep_alive(gateways: &mut Gateways) -> Result<()> {
    gateways
        .post("/v3/lease/grant", &json!({"TTL": "500", "ID": "21"}))
        .await?;
    let (path, renewals) = ("/v3/lease/keepalive", r#"{"ID":"21"}{"ID":22}"#);
    let mut streams = Streams::open(gateways, path, &[], &[renewals]).await?;
    // The lease is renewed to its full TTL.
    expect(&streams.expect_line().await?, "/result/TTL", "500")?;
    streams.expect_line().await?;
    streams.expect_end().await?;
    // An empty request gets an empty response.
    let mut empty = Streams::open(gateways, path, &[], &[]).await?;
    empty.expect_end().await
}

async fn observe(gateways: &mut Gateways) -> Result<()> {
    gateways
        .post("/v3/lease/grant", &json!({"TTL": "500", "ID": "31"}))
        .await?;
    let campaign = json!({"name": "b2Jz", "lease": "31", "value": "b25l"});
    gateways.post("/v3/election/campaign", &campaign).await?;
    let name = r#"{"name":"b2Jz"}"#;
    let mut streams = Streams::open(gateways, "/v3/election/observe", &[], &[name]).await?;
    // The first response has the current leader.
    expect(&streams.expect_line().await?, "/result/kv/value", "b25l")?;
    // Change the value of the election's leader on each server.
    for side in &gateways.sides {
        let put = json!({"key": "b2JzLzFm", "value": "dHdv", "lease": "31"}).to_string();
        side.post_raw("/v3/kv/put", &put).await?;
    }
    expect(&streams.expect_line().await?, "/result/kv/value", "dHdv")
}

/// A stream ends when the time in its `Grpc-Timeout` header has passed.
async fn timeout(gateways: &Gateways) -> Result<()> {
    let headers = [("Grpc-Timeout", "700m")];
    let create = r#"{"create_request":{"key":"eA=="}}"#;
    let mut streams = Streams::open(gateways, "/v3/watch", &headers, &[create]).await?;
    expect(&streams.expect_line().await?, "/result/created", true)?;
    expect(&streams.expect_line().await?, "/error/code", 4)?;
    streams.expect_end().await
}

/// Mainstay returns an error for invalid requests. etcd returns nothing, or ends the stream without
/// an error; see `docs/reference/differences-from-etcd.md`.
async fn invalid(gateways: &Gateways) -> Result<()> {
    let [etcd, subject] = &gateways.sides;
    for (path, text, status) in [
        ("/v3/watch", r#"{"create_request":{"key":"5"}}"#, 400),
        ("/v3/watch", "nonsense", 400),
        ("/v3/lease/keepalive", r#"{"ID":"21"}{"ID":"x"}"#, 200),
        ("/v3/lease/keepalive", r#"{"ID":"21"}{"ID":"#, 200),
    ] {
        let mut post = StreamingPost::open(&subject.endpoint, path, &[]).await?;
        post.send_all(&[text]).await?;
        let found = post.status().await?;
        ensure!(found == status, "{path} {text}: status {found}");
        let mut last = Value::Null;
        while let Some(line) = post.line().await? {
            last = line;
        }
        expect(&last, "/error/code", 3).with_context(|| format!("{path} {text}"))?;
        let etcd_check = tokio::time::timeout(Duration::from_millis(500), async {
            let mut post = StreamingPost::open(&etcd.endpoint, path, &[]).await?;
            post.send_all(&[text]).await?;
            while let Some(line) = post.line().await? {
                if line["error"] != Value::Null {
                    bail!("{path} {text}: etcd now returns an error; compare it with ours");
                }
            }
            anyhow::Ok(())
        });
        // etcd ends the stream without an error, or does not end it.
        etcd_check.await.unwrap_or(Ok(()))?;
    }
    Ok(())
}

/// A snapshot is one request with a stream of responses. The bytes differ between the servers, so
/// they are not compared.
async fn snapshot(gateways: &Gateways) -> Result<()> {
    for side in &gateways.sides {
        let mut post = StreamingPost::open(&side.endpoint, "/v3/maintenance/snapshot", &[]).await?;
        post.send_all(&["{}"]).await?;
        let line = post.line().await?.context("the snapshot is empty")?;
        let blob = line["result"]["blob"].as_str().unwrap_or_default();
        if blob.is_empty() {
            bail!("snapshot of {}: {line}", side.cluster.label);
        }
    }
    Ok(())
}
