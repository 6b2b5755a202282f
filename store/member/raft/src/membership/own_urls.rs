//! Tells a member that has moved how to get back into its cluster. The others send entries only to the URLs in the member
//! list (`peer/spare.rs`), so it cannot make that change itself.

use std::sync::Arc;
use std::time::Duration;

use mainstay_transport::Resolver;
use tokio::time::{Instant, sleep};

use super::same_urls::same_urls;
use crate::leadership::Leadership;
use crate::member_lists::Members;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The default of `--initial-advertise-peer-urls`. After its first start, a member does not need the flag.
pub const DEFAULT_URL: &str = "http://localhost:2380";

/// Runs until the member stops.
pub async fn warn_if_unlisted(
    advertised: Vec<String>,
    members: Arc<Members>,
    leadership: Arc<Leadership>,
    resolver: Resolver,
) {
    let id = members.own_id();
    loop {
        sleep(CHECK_INTERVAL).await;
        if leadership.leader().is_none()
            && advertised != [DEFAULT_URL]
            && let Some(listed) = members.peer(id)
            && same_urls(&advertised, &listed.peer_urls, &resolver, Instant::now()).await
                != Ok(true)
        {
            tracing::warn!(
                listed = listed.peer_urls.join(","),
                "this member has no leader, and the member list has other peer URLs for it. If it has moved, run this at \
                 another member: etcdctl member update {id:x} --peer-urls={}",
                advertised.join(",")
            );
            sleep(LOG_INTERVAL).await;
        }
    }
}
