//! The rows for leases, and for the locks and elections that use them.

use anyhow::{Context, Result};
use futures::channel::mpsc;
use futures::{StreamExt, TryStreamExt, stream};
use mainstay_proto::etcdserverpb::lease_client::LeaseClient;
use mainstay_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, RangeRequest,
};
use mainstay_proto::v3electionpb::election_client::ElectionClient;
use mainstay_proto::v3electionpb::{CampaignRequest, ResignRequest};
use mainstay_proto::v3lockpb::lock_client::LockClient;
use mainstay_proto::v3lockpb::{LockRequest, UnlockRequest};

use super::data::Stage::Leased;
use super::data::{Keys, WINDOW};
use super::rows::Answer::{Grows, Same};
use super::rows::{Row, row};
use super::session::{Connection, Session, check, scatter};
use super::writes;

/// No lease expires during a run.
const TTL_SECONDS: i64 = 36_000;
/// The prepared leases have the ids from 1. This one has keys.
const LEASE_WITH_KEYS: i64 = 1;
/// The lease of the rows that write keys.
const WRITERS_LEASE: i64 = 2;
/// With this id, the member chooses one.
const ANY_ID: i64 = 0;
const RENEWALS: usize = 100;

#[rustfmt::skip]
pub fn rows() -> Vec<Row> {
    vec![
        row("lease.list", "list of all leases", Leased, Grows, list),
        row("lease.ttl", "time to live of a lease", Leased, Same, async |session| time_to_live(session, false).await),
        row("lease.ttl-keys", "time to live of a lease, with its keys", Leased, Grows, async |session| time_to_live(session, true).await),
        row("lease.keep-alive", "100 renewals of leases on one stream", Leased, Same, keep_alive),
        row("put.lease", "put with a lease", Leased, Same, async |session| writes::put_with(session, |put| put.lease = WRITERS_LEASE).await),
        row("lock.lock", "lock and unlock", Leased, Same, lock),
        row("lock.election", "campaign and resign", Leased, Same, campaign),
        row("lease.revoke-keys", "revocation of a lease with thousands of keys", Leased, Grows, revoke_with_keys),
        row("lease.revoke", "grant and revocation of a lease", Leased, Same, async |session| revoke(session, grant(session, ANY_ID).await?).await),
        row("lease.grant", "grant of a lease", Leased, Same, async |session| grant(session, ANY_ID).await.map(drop)),
    ]
}

pub async fn prepare(session: &Session) -> Result<()> {
    let count = session.size.tenth();
    let grants = stream::iter(1..=count as i64).map(|id| grant(session, id));
    let _ids: Vec<i64> = grants.buffer_unordered(WINDOW).try_collect().await?;
    let keys = Keys::new("leased/", count);
    keys.write_leased(session, LEASE_WITH_KEYS).await.map(drop)
}

fn client(session: &Session) -> LeaseClient<Connection> {
    LeaseClient::new(session.connection.clone()).max_decoding_message_size(usize::MAX)
}

async fn grant(session: &Session, id: i64) -> Result<i64> {
    let ttl = TTL_SECONDS;
    let response = client(session)
        .lease_grant(LeaseGrantRequest { id, ttl })
        .await?
        .into_inner();
    check("time to live", response.ttl, ttl)?;
    Ok(response.id)
}

async fn revoke(session: &Session, id: i64) -> Result<()> {
    client(session)
        .lease_revoke(LeaseRevokeRequest { id })
        .await?;
    Ok(())
}

async fn revoke_with_keys(session: &mut Session) -> Result<()> {
    let id = grant(session, ANY_ID).await?;
    let keys = writes::write_scratch(session, session.size.tenth(), id).await?;
    revoke(session, id).await?;
    let request = RangeRequest {
        key: keys.key(0),
        ..Default::default()
    };
    let remaining = session.kv().range(request).await?.into_inner().count;
    check("remaining keys", remaining, 0)
}

async fn list(session: &mut Session) -> Result<()> {
    let response = client(session).lease_leases(LeaseLeasesRequest {}).await?;
    check(
        "leases",
        response.get_ref().leases.len(),
        session.size.tenth(),
    )
}

async fn time_to_live(session: &Session, keys: bool) -> Result<()> {
    let id = LEASE_WITH_KEYS;
    let request = LeaseTimeToLiveRequest { id, keys };
    let response = client(session).lease_time_to_live(request).await?;
    let expected = if keys { session.size.tenth() } else { 0 };
    check("keys", response.get_ref().keys.len(), expected)
}

async fn keep_alive(session: &mut Session) -> Result<()> {
    let (requests, receiver) = mpsc::unbounded();
    let renew = |number| {
        let id = 1 + scatter(number, session.size.tenth()) as i64;
        requests.unbounded_send(LeaseKeepAliveRequest { id })
    };
    // etcd sends the headers of the response only after the first request.
    renew(0)?;
    let mut responses = client(session)
        .lease_keep_alive(receiver)
        .await?
        .into_inner();
    for next in 1..=RENEWALS {
        let response = responses.message().await?.context("the stream has ended")?;
        check("time to live", response.ttl, TTL_SECONDS)?;
        if next < RENEWALS {
            renew(next)?;
        }
    }
    Ok(())
}

async fn lock(session: &mut Session) -> Result<()> {
    let mut client = LockClient::new(session.connection.clone());
    let request = LockRequest {
        name: "lock".into(),
        lease: WRITERS_LEASE,
    };
    let key = client.lock(request).await?.into_inner().key;
    check("the lock has a key", key.is_empty(), false)?;
    client.unlock(UnlockRequest { key }).await?;
    Ok(())
}

async fn campaign(session: &mut Session) -> Result<()> {
    let mut client = ElectionClient::new(session.connection.clone());
    let request = CampaignRequest {
        name: "election".into(),
        lease: WRITERS_LEASE,
        value: "candidate".into(),
    };
    let leader = client.campaign(request).await?.into_inner().leader;
    check("the election has a leader", leader.is_some(), true)?;
    client.resign(ResignRequest { leader }).await?;
    Ok(())
}
