//! Keeps a spare connection open to each member, for that member's use (`peer/spare.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use mainstay_proto::peer;
use tokio::io::AsyncBufReadExt;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::handler::serve::{Origin, PeerServer, serve};
use crate::peer::client::PeerClient;
use crate::peer::connection::Connection;
use crate::peer::dial::dial_spare;
use crate::peer::frame::{MessageKind, put_frame, send};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Pause after a spare could not be opened.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Runs until the member stops.
pub async fn keep_spares(server: Arc<PeerServer>) {
    let mut tasks: BTreeMap<u64, AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        let ids = server.handler.peers.ids();
        tasks.retain(|id, task| ids.contains(id) && !task.is_finished());
        for id in ids {
            let start = || AbortOnDropHandle::new(tokio::spawn(keep_spare(server.clone(), id)));
            tasks.entry(id).or_insert_with(start);
        }
        sleep(CHECK_INTERVAL).await;
    }
}

async fn keep_spare(server: Arc<PeerServer>, id: u64) {
    while let Some(client) = server.handler.peers.existing(id) {
        let probe = client.traffic().link.contacts().probe;
        if probe.is_none_or(|probe| probe.has_spare.is_none()) {
            sleep(CHECK_INTERVAL).await;
            continue;
        }
        let Some(mut connection) = open_spare(&server, &client).await else {
            sleep(RETRY_PAUSE).await;
            continue;
        };
        let opened_at = Instant::now();
        let is_closed = tokio::select! {
            bytes = connection.reader.fill_buf() => !bytes.is_ok_and(|bytes| !bytes.is_empty()),
            () = wait_until_missing(&client, opened_at) => false,
        };
        if is_closed {
            // The member may have refused it.
            sleep(
                RETRY_PAUSE
                    .saturating_sub(opened_at.elapsed())
                    .max(CHECK_INTERVAL),
            )
            .await;
            continue;
        }
        // A spare is also missing if its preamble is on the way. `serve` waits for that a while.
        let origin = Origin {
            from: format!("a spare connection to member {id:x}"),
            slot: None,
            is_verified: false,
        };
        tokio::spawn(serve(server.clone(), connection, origin));
    }
}

async fn open_spare(server: &PeerServer, client: &PeerClient) -> Option<Connection> {
    let mut connection = dial_spare(client.target()).await?;
    let membership = server.handler.applied_state.membership();
    let own = membership
        .nodes
        .iter()
        .filter(|node| node.id == server.own_id);
    let urls = own
        .flat_map(|node| &node.peer_urls)
        .chain(&server.advertised_urls);
    let offer = peer::SpareOffer {
        process: server.process,
        peer_urls: urls.cloned().collect(),
    };
    let mut out = BytesMut::new();
    put_frame(&mut out, MessageKind::Probe, 0, &offer);
    send(&mut connection.writer, &out).await.ok()?;
    Some(connection)
}

/// Returns when the member says that it has no spare. It may have restarted without closing the connection.
async fn wait_until_missing(client: &PeerClient, opened_at: Instant) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let probe = client.traffic().link.contacts().probe;
        if probe.is_some_and(|probe| probe.sent_at > opened_at && probe.has_spare == Some(false)) {
            return;
        }
    }
}
