//! The rows that watch keys: from an old revision, and live.

use anyhow::{Context, Result, ensure};
use futures::channel::mpsc::{self, UnboundedSender};
use futures::future::try_join_all;
use mainstay_proto::etcdserverpb::watch_client::WatchClient;
use mainstay_proto::etcdserverpb::watch_create_request::FilterType;
use mainstay_proto::etcdserverpb::watch_request::RequestUnion;
use mainstay_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use tonic::Streaming;

use super::data::Stage::{Compacted, Rewritten};
use super::data::{Keys, NODES};
use super::rows::Answer::{Grows, Same};
use super::rows::{Row, row};
use super::session::{Session, Token, check, scatter};
use crate::gateway;

/// The number of puts in one repetition of a live watch.
const LIVE_PUTS: usize = 100;
const PUTS_FOR_MANY: usize = 20;

#[derive(Clone, Copy)]
pub enum Streams {
    One,
    OneForEachWatch,
}

#[rustfmt::skip]
pub fn rows() -> Vec<Row> {
    use Streams::{One, OneForEachWatch};
    vec![
        row("watch.resume.key", "a watch of one key resumes", Rewritten, Same, async |session| resume_nodes(session, 1, One, false).await),
        row("watch.resume.keys", "1,000 watches of single keys resume at different revisions, on one stream", Rewritten, Same, async |session| resume_nodes(session, NODES, One, false).await),
        row("watch.resume.streams", "1,000 watches of single keys resume at different revisions, on 1,000 streams", Rewritten, Same, async |session| resume_nodes(session, NODES, OneForEachWatch, false).await),
        row("watch.resume.keys-prev", "1,000 watches of single keys resume with `prev_kv`", Rewritten, Same, async |session| resume_nodes(session, NODES, One, true).await),
        row("watch.resume.hot-key", "a watch resumes on a key with thousands of versions", Rewritten, Grows, resume_hot_key),
        row("watch.resume.quiet-prefix", "a watch of a prefix resumes, and nearly all writes are for other keys", Rewritten, Same, resume_quiet_prefix),
        row("watch.resume.prefix", "a watch of a prefix resumes before all its puts", Rewritten, Grows, async |session| replay(session, session.data.pods, |_| {}).await),
        row("watch.resume.prefix-prev", "a watch of a prefix resumes with `prev_kv`", Rewritten, Grows, async |session| replay(session, session.data.last_renewed, |watch| watch.prev_kv = true).await),
        row("watch.resume.no-put", "a watch of a prefix resumes without puts", Rewritten, Grows, async |session| replay(session, session.data.events, |watch| watch.push_filters(FilterType::Noput)).await),
        row("watch.resume.no-delete", "a watch of a prefix resumes without deletes", Rewritten, Grows, async |session| replay(session, session.data.events, |watch| watch.push_filters(FilterType::Nodelete)).await),
        row("json.watch", "a watch of a quiet prefix resumes as JSON", Rewritten, Same, resume_as_json),
        row("watch.live.create", "thousands of watches begin and end on one stream", Compacted, Grows, create_many),
        row("watch.live.keys", "100 puts, beside thousands of watches of single keys", Compacted, Same, live_keys),
        row("watch.live.prefix", "100 puts for a watch of a prefix, with `prev_kv` and a filter", Compacted, Same, live_prefix),
        row("watch.live.shared", "20 puts for hundreds of watches on one stream", Compacted, Grows, async |session| live_for_many(session, One).await),
        row("watch.live.streams", "20 puts for hundreds of streams", Compacted, Grows, async |session| live_for_many(session, OneForEachWatch).await),
    ]
}

/// Watches on a connection of their own. They end when this value is dropped.
pub struct Watches(Vec<Stream>);

struct Stream {
    _requests: UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    watches: usize,
    created: usize,
    events: usize,
}

impl Watches {
    /// Returns when the member has created all watches.
    pub async fn open(
        session: &Session,
        token: Token,
        streams: Streams,
        watches: impl IntoIterator<Item = WatchCreateRequest>,
    ) -> Result<Watches> {
        let client = WatchClient::new(session.connect(token).await?);
        let client = client.max_decoding_message_size(usize::MAX);
        let watches = Vec::from_iter(watches);
        let on_each_stream = match streams {
            Streams::One => watches.len(),
            Streams::OneForEachWatch => 1,
        };
        let open = async |watches: &[WatchCreateRequest]| {
            let (requests, receiver) = mpsc::unbounded();
            for watch in watches {
                let request_union = Some(RequestUnion::CreateRequest(watch.clone()));
                requests.unbounded_send(WatchRequest { request_union })?;
            }
            let mut stream = Stream {
                _requests: requests,
                responses: client.clone().watch(receiver).await?.into_inner(),
                watches: watches.len(),
                created: 0,
                events: 0,
            };
            while stream.created < stream.watches {
                stream.read().await?;
            }
            anyhow::Ok(stream)
        };
        let opened = watches.chunks(on_each_stream).map(open);
        Ok(Watches(try_join_all(opened).await?))
    }

    /// Waits until this many events have arrived, the same number on each stream.
    pub async fn receive(&mut self, events: usize) -> Result<()> {
        let on_each_stream = events / self.0.len();
        let received = self.0.iter_mut().map(|stream| async move {
            while stream.events < on_each_stream {
                stream.read().await?;
            }
            check("events", stream.events, on_each_stream)
        });
        try_join_all(received).await.map(drop)
    }
}

impl Stream {
    async fn read(&mut self) -> Result<()> {
        let response = self.responses.message().await?;
        let response = response.context("a watch stream has ended")?;
        ensure!(!response.canceled, "a watch was cancelled: {response:?}");
        self.created += usize::from(response.created);
        self.events += response.events.len();
        Ok(())
    }
}

pub fn of_key(keys: Keys, number: usize) -> WatchCreateRequest {
    WatchCreateRequest {
        key: keys.key(number),
        ..Default::default()
    }
}

fn of_prefix(keys: Keys, start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: keys.prefix.into(),
        range_end: keys.end(),
        start_revision,
        ..Default::default()
    }
}

async fn resume(
    session: &Session,
    streams: Streams,
    watches: impl IntoIterator<Item = WatchCreateRequest>,
    events: usize,
) -> Result<()> {
    let mut watches = Watches::open(session, Token::default(), streams, watches).await?;
    watches.receive(events).await
}

async fn resume_nodes(
    session: &Session,
    count: usize,
    streams: Streams,
    prev_kv: bool,
) -> Result<()> {
    let (first, last) = session.data.revisions_between_nodes().into_inner();
    let watch = |number| WatchCreateRequest {
        start_revision: first + scatter(number, (last - first) as usize) as i64,
        prev_kv,
        ..of_key(session.data.nodes, (number + session.repetition) % NODES)
    };
    resume(session, streams, (0..count).map(watch), count).await
}

async fn resume_hot_key(session: &mut Session) -> Result<()> {
    let hot = session.data.hot;
    let watch = WatchCreateRequest {
        start_revision: hot.first_revision,
        ..of_key(hot, 0)
    };
    resume(session, Streams::One, [watch], hot.count).await
}

fn of_quiet_prefix(session: &Session) -> WatchCreateRequest {
    let revisions = session.data.revisions_between_nodes();
    of_prefix(session.data.nodes, *revisions.start())
}

async fn resume_quiet_prefix(session: &mut Session) -> Result<()> {
    resume(session, Streams::One, [of_quiet_prefix(session)], NODES).await
}

async fn resume_as_json(session: &mut Session) -> Result<()> {
    let events = gateway::watch(&session.endpoint(), &of_quiet_prefix(session), NODES)?;
    check("events", events, NODES)
}

/// Watches the keys from their first revision, with the options that `change` sets. Expects one event for each key.
async fn replay(session: &Session, keys: Keys, change: fn(&mut WatchCreateRequest)) -> Result<()> {
    let mut watch = of_prefix(keys, keys.first_revision);
    change(&mut watch);
    resume(session, Streams::One, [watch], keys.count).await
}

fn of_many_pods(session: &Session) -> impl Iterator<Item = WatchCreateRequest> + use<> {
    let pods = session.data.pods;
    (0..session.size.tenth()).map(move |number| of_key(pods, number))
}

async fn create_many(session: &mut Session) -> Result<()> {
    resume(session, Streams::One, of_many_pods(session), 0).await
}

async fn live_keys(session: &mut Session) -> Result<()> {
    let watches = of_many_pods(session);
    follow(session, Streams::One, watches, LIVE_PUTS, LIVE_PUTS).await
}

async fn live_prefix(session: &mut Session) -> Result<()> {
    let mut watch = of_prefix(session.data.pods, 0);
    watch.prev_kv = true;
    watch.push_filters(FilterType::Nodelete);
    follow(session, Streams::One, [watch], LIVE_PUTS, LIVE_PUTS).await
}

async fn live_for_many(session: &mut Session, streams: Streams) -> Result<()> {
    let watches = vec![of_prefix(session.data.pods, 0); session.size.hundredth()];
    let events = PUTS_FOR_MANY * watches.len();
    follow(session, streams, watches, PUTS_FOR_MANY, events).await
}

/// Puts the first pods one after another, while the watches receive the events. Only that counts for the row.
async fn follow(
    session: &mut Session,
    streams: Streams,
    watches: impl IntoIterator<Item = WatchCreateRequest>,
    puts: usize,
    events: usize,
) -> Result<()> {
    session.pause().await?;
    let mut watches = Watches::open(session, Token::default(), streams, watches).await?;
    session.resume().await?;
    let write = async {
        for number in 0..puts {
            session.kv().put(session.data.pods.put(number)).await?;
        }
        Ok(())
    };
    tokio::try_join!(write, watches.receive(events))?;
    session.release(watches).await
}
