//! Compares the peer URLs in this member's flags with those in the member list.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use mainstay_ids::{ClusterId, MemberId};
use mainstay_transport::Resolver;
use tokio::time::{Instant, sleep, timeout};

use super::identity::Identity;
use super::same_urls::same_urls;
use crate::leadership::Leadership;
use crate::member_lists::Members;
use crate::peer::handshake::{Dialler, fetch_members_of};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Longer than a member without a leader takes to send its member list.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The default of `--initial-advertise-peer-urls`. After its first start, a member does not need the flag.
pub const DEFAULT_URL: &str = "http://localhost:2380";

/// Returns when the [place](crate::peer::own_place) of this process is confirmed: a member list has its `advertised` URLs, or a
/// connection for this member arrives.
///
/// The flags of all members may be outdated or missing, so that none connects. Therefore this function requests the member list
/// from each URL, including its own. Such a request confirms the place of the process that receives it.
pub async fn confirm_place(
    own: Identity,
    advertised: Vec<String>,
    members: Arc<Members>,
    dialler: Dialler,
) {
    let is_advertised = async |listed: &[String]| {
        same_urls(&advertised, listed, &dialler.resolver, Instant::now()).await == Ok(true)
    };
    let is_listed_at = async |id: MemberId, url: String| {
        let answer = timeout(
            dialler.pace.stretch(ANSWER_TIMEOUT),
            fetch_members_of(&dialler, &url, MemberId::NONE, id),
        )
        .await;
        if let Ok(Ok(list)) = answer
            && ClusterId(list.cluster) == own.cluster
            && let Some(row) = list
                .members
                .iter()
                .find(|row| MemberId(row.id) == own.member)
            && is_advertised(&row.peer_urls).await
        {
            dialler.own_place.confirm();
        }
    };
    let search = async {
        // A member that is alone, or not in the list yet, knows no cluster that it could disturb.
        while let Some(listed) = members
            .peer(own.member)
            .filter(|_| !members.others().is_empty())
            && !is_advertised(&listed.peer_urls).await
        {
            let all = members.others().into_iter().chain([(own.member, listed)]);
            let urls =
                all.flat_map(|(id, peer)| peer.peer_urls.into_iter().map(move |url| (id, url)));
            join_all(
                Vec::from_iter(urls)
                    .into_iter()
                    .map(|(id, url)| is_listed_at(id, url)),
            )
            .await;
            sleep(dialler.pace.stretch(ANSWER_TIMEOUT) / 3).await;
        }
    };
    tokio::select! {
        () = search => dialler.own_place.confirm(),
        () = dialler.own_place.wait_until_confirmed() => {}
    }
}

/// Tells a member that has moved how to get back into its cluster. The others send entries only to the URLs in the member
/// list (`peer/spare.rs`), so it cannot make that change itself. Runs until the member stops.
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
                "this member has no leader, and the member list has other peer URLs for it. If the others have no quorum without it, \
                 first start it with the listed URLs in --initial-advertise-peer-urls. If it has moved, run this at another member: \
                 etcdctl member update {id} --peer-urls={}",
                advertised.join(",")
            );
            sleep(LOG_INTERVAL).await;
        }
    }
}
