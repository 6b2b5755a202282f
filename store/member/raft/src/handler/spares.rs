//! Keeps a spare connection open to each member, for that member's use (`peer/spare.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mainstay_ids::MemberId;
use mainstay_threads::tick;
use tokio::io::AsyncBufReadExt;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::handler::serve::{Origin, PeerServer, serve};
use crate::peer::client::PeerClient;
use crate::peer::connection::Connection;
use crate::peer::dial::dial_spare;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A spare that is closed within this time was probably refused.
const REFUSAL_TIME: Duration = Duration::from_secs(1);
const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(4);

/// Runs until the member stops.
pub async fn keep_spares(server: Arc<PeerServer>) {
    let mut tasks: BTreeMap<MemberId, AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        let ids = server.handler.peers.ids();
        tasks.retain(|id, task| ids.contains(id) && !task.is_finished());
        for id in ids {
            let start = || AbortOnDropHandle::new(tokio::spawn(keep_spare(server.clone(), id)));
            tasks.entry(id).or_insert_with(start);
        }
        tick(CHECK_INTERVAL).await;
    }
}

async fn keep_spare(server: Arc<PeerServer>, id: MemberId) {
    let mut pause = CHECK_INTERVAL;
    while let Some(client) = server.handler.peers.existing(id) {
        pause = match offer_spare(&server, &client).await {
            Outcome::Used => Duration::ZERO,
            Outcome::NotNeeded => CHECK_INTERVAL,
            Outcome::Refused => (pause.max(CHECK_INTERVAL) * 2).min(REFUSED_PAUSE_MAX),
        };
        sleep(pause).await;
    }
}

enum Outcome {
    Used,
    /// The member does not know spares, or has closed this one after a while.
    NotNeeded,
    Refused,
}

/// Opens one spare, and holds it until the member uses or closes it.
async fn offer_spare(server: &Arc<PeerServer>, client: &PeerClient) -> Outcome {
    let probe = client.traffic().link.contacts().probe;
    if probe.is_none_or(|probe| probe.has_spare.is_none()) {
        return Outcome::NotNeeded;
    }
    let Some((mut connection, is_replaced)) = open_spare(server, client).await else {
        return Outcome::Refused;
    };
    let opened_at = Instant::now();
    let is_closed = tokio::select! {
        bytes = connection.reader.fill_buf() => !bytes.is_ok_and(|bytes| !bytes.is_empty()),
        () = wait_until_missing(client, opened_at) => false,
        () = is_replaced.cancelled() => true,
    };
    if is_closed {
        return match opened_at.elapsed() < REFUSAL_TIME {
            true => Outcome::Refused,
            false => Outcome::NotNeeded,
        };
    }
    // A spare is also missing if its preamble is on the way. `serve` waits for that a while.
    let origin = Origin {
        from: format!("a spare connection to member {}", client.target().to),
        slot: None,
        is_verified: false,
    };
    tokio::spawn(serve(server.clone(), connection, origin));
    Outcome::Used
}

/// The token is cancelled when another process appears as that member.
async fn open_spare(
    server: &PeerServer,
    client: &PeerClient,
) -> Option<(Connection, CancellationToken)> {
    let (target, dialled_at) = (client.target(), Instant::now());
    let mut connection = dial_spare(target).await?;
    let other = server.introduce(&mut connection).await?;
    target.urls.record_process(other.process);
    Some((
        connection,
        target.spare.record_process(other.process, dialled_at),
    ))
}

/// Returns when the member says that it has no spare: it may have restarted without closing the connection. Also returns when
/// its URLs change, so that the next spare finds out who answers there.
async fn wait_until_missing(client: &PeerClient, opened_at: Instant) {
    let urls = client.target().urls.get();
    while client.target().urls.get() == urls {
        tick(CHECK_INTERVAL).await;
        let probe = client.traffic().link.contacts().probe;
        if probe.is_some_and(|probe| probe.sent_at > opened_at && probe.has_spare == Some(false)) {
            return;
        }
    }
}
