//! Clients that open random watches, starting at old, current and future revisions, and record all
//! responses.

use std::{sync::Arc, time::Duration};

use mainstay_model::{WatchReply, Watcher};
use mainstay_proto::etcdserverpb as pb;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval, timeout_at},
};
use tokio_stream::{StreamExt, wrappers::IntervalStream};
use tonic::Status;

use crate::{connection::Connection, convert, recorder::Recorder};

/// Pause after a failed watch, before the next one.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// Opens one watch after the other on random members until `stop` is true.
pub async fn run(
    id: u32,
    connections: Vec<Connection>,
    recorder: Arc<Recorder>,
    seed: u64,
    mut stop: watch::Receiver<bool>,
) {
    let mut random = StdRng::seed_from_u64(seed ^ (u64::from(id) << 48));
    let mut last_revision = 0;
    while !*stop.borrow() {
        let connection = &connections[random.random_range(0..connections.len())];
        let mut watcher = Watcher {
            client: id,
            member: connection.member,
            ..choose(recorder.revision(), last_revision, &mut random)
        };
        let duration = Duration::from_millis(random.random_range(500..8000));
        let progress_interval = Duration::from_millis(random.random_range(20..400));
        let result = tokio::select! {
            result = follow(connection, &mut watcher, &recorder, duration, progress_interval) => result,
            _ = stop.changed() => Ok(()),
        };
        last_revision = watcher.last_revision();
        recorder.add_watcher(watcher);
        if result.is_err() {
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
    }
}

/// Chooses the key range, start revision and options of a watch. About a third of the watches continue
/// after `last_revision`, where the previous watch ended, like a client that reconnects.
fn choose(revision: i64, last_revision: i64, random: &mut StdRng) -> Watcher {
    let ranges = [("\0", "\0"), ("k", "l"), ("k2", "k6"), ("k5", "")];
    let (key, range_end) = ranges[random.random_range(0..ranges.len())];
    let start_revision = match random.random_range(0..9) {
        0..=2 if last_revision > 0 => last_revision + 1,
        3 | 4 => (revision - random.random_range(0..300)).max(1),
        5 | 6 => revision + random.random_range(1..60),
        _ => 0,
    };
    Watcher {
        key: key.to_owned(),
        range_end: range_end.to_owned(),
        start_revision,
        prev_kv: random.random_bool(0.5),
        no_put: random.random_bool(0.1),
        no_delete: random.random_bool(0.1),
        ..Watcher::default()
    }
}

/// Keeps one watch open for `duration` and requests progress at fixed intervals.
///
/// # Errors
/// The status with which the stream ended.
pub async fn follow(
    connection: &Connection,
    watcher: &mut Watcher,
    recorder: &Recorder,
    duration: Duration,
    progress_interval: Duration,
) -> Result<(), Status> {
    let mut ticks = interval(progress_interval);
    // Skip missed ticks. Otherwise a member that has stopped reading would get many requests at once when it
    // reads again.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let progress = IntervalStream::new(ticks).map(|_| progress_request());
    let requests = tokio_stream::iter([create_request(watcher)]).chain(progress);
    let responses = async {
        let mut responses = connection.watch().watch(requests).await?.into_inner();
        while let Some(response) = responses.message().await? {
            let is_canceled = response.canceled;
            watcher.replies.push(reply(response, recorder.now()));
            if is_canceled {
                break;
            }
        }
        Ok(())
    };
    let result = timeout_at(Instant::now() + duration, responses).await;
    result.unwrap_or(Ok(()))
}

fn create_request(watcher: &Watcher) -> pb::WatchRequest {
    use pb::watch_create_request::FilterType;
    let no_put = watcher.no_put.then_some(FilterType::Noput as i32);
    let no_delete = watcher.no_delete.then_some(FilterType::Nodelete as i32);
    convert::create_watch(pb::WatchCreateRequest {
        key: convert::text(&watcher.key),
        range_end: convert::text(&watcher.range_end),
        start_revision: watcher.start_revision,
        progress_notify: true,
        filters: no_put.into_iter().chain(no_delete).collect(),
        prev_kv: watcher.prev_kv,
        ..Default::default()
    })
}

fn progress_request() -> pb::WatchRequest {
    let union = pb::watch_request::RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
    pb::WatchRequest {
        request_union: Some(union),
    }
}

fn reply(response: pb::WatchResponse, time: u64) -> WatchReply {
    WatchReply {
        time,
        revision: response.header.map_or(0, |header| header.revision),
        created: response.created,
        canceled: response.canceled,
        compact_revision: response.compact_revision,
        events: response.events.into_iter().map(convert::event).collect(),
    }
}
