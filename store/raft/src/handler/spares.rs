//! Keeps a spare connection open to each member, for that member's use (`peer/dial.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncBufReadExt;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::handler::serve::{Origin, PeerServer, serve};
use crate::peer::client::PeerClient;
use crate::peer::dial::dial_spare;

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
        let Some(mut connection) = dial_spare(client.target()).await else {
            sleep(RETRY_PAUSE).await;
            continue;
        };
        let is_closed = tokio::select! {
            bytes = connection.reader.fill_buf() => !bytes.is_ok_and(|bytes| !bytes.is_empty()),
            () = wait_until_missing(&client) => false,
        };
        if is_closed {
            sleep(CHECK_INTERVAL).await;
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

/// Returns when the member says that it has no spare. It may have restarted without closing the connection.
async fn wait_until_missing(client: &PeerClient) {
    let opened_at = Instant::now();
    loop {
        sleep(CHECK_INTERVAL).await;
        let probe = client.traffic().link.contacts().probe;
        if probe.is_some_and(|probe| probe.sent_at > opened_at && probe.has_spare == Some(false)) {
            return;
        }
    }
}
