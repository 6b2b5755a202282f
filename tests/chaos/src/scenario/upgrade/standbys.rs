//! The standbys of a frozen cluster: how they are written, and how they are read as text.

use std::fmt::Write as _;

use anyhow::Context;
use mainstay_proto::{
    admin::{
        DescribeRequest, DescribeResponse, GrantedLease, ReplayRequest, SetStandbyRequest,
        StandbyState, migration_client::MigrationClient, standby_state::Phase,
    },
    mvccpb::{Event, KeyValue},
};
use prost::Message;
use tonic::transport::Channel;

use super::{
    content::{self, History, Login},
    stores,
};
use crate::{
    cluster::Cluster,
    convert::{self, text},
};

const FOLLOWING: StandbyState = StandbyState {
    phase: Phase::Following as i32,
    version: 11,
    fence: 12,
    source: 13,
    endpoints: 14,
};
const LEASE: i64 = 21;

fn client(cluster: &Cluster) -> MigrationClient<Channel> {
    MigrationClient::new(cluster.probe(0).channel())
}

async fn read(cluster: &Cluster, name: &str) -> anyhow::Result<DescribeResponse> {
    let request = DescribeRequest {
        store: name.to_owned(),
        ..Default::default()
    };
    Ok(client(cluster).describe(request).await?.into_inner())
}

/// Returns the id of the store.
async fn set_state(cluster: &Cluster, name: &str, state: StandbyState) -> anyhow::Result<u64> {
    let present = read(cluster, name).await?.state.unwrap_or_default();
    if !present.can_enter(state.phase()) {
        let closed = StandbyState {
            phase: Phase::Closed.into(),
            version: u64::MAX,
            ..state
        };
        Box::pin(set_state(cluster, name, closed)).await?;
    }
    let found = read(cluster, name).await?;
    let store = found.store.context("no store")?.id;
    let request = SetStandbyRequest {
        store,
        version: found.state.unwrap_or_default().version,
        state: Some(state),
        revision: 0,
        raised_state: None,
    };
    client(cluster).set_standby(request).await?;
    Ok(store)
}

/// Writes a store that was closed, and one that has replayed a key and a lease of its source.
pub async fn write(cluster: &mut Cluster, suffix: &str) -> anyhow::Result<()> {
    let name = format!("closed-{suffix}");
    stores::put(
        &stores::create(cluster, stores::settings(&name)).await?,
        "last",
    )
    .await?;
    let closed = StandbyState {
        phase: Phase::Closed.into(),
        ..FOLLOWING
    };
    set_state(cluster, &name, closed).await?;

    let name = format!("following-{suffix}");
    let store = stores::create(cluster, stores::settings(&name)).await?;
    let revision = stores::put(&store, "copied").await? + 1;
    let event = Event {
        kv: Some(KeyValue {
            key: text("replayed"),
            value: text("9"),
            create_revision: revision,
            mod_revision: revision,
            version: 1,
            lease: LEASE,
        }),
        ..Default::default()
    };
    let request = ReplayRequest {
        store: set_state(cluster, &name, FOLLOWING).await?,
        version: FOLLOWING.version,
        events: event.encode_length_delimited_to_vec().into(),
        leases: vec![GrantedLease {
            id: LEASE,
            ttl: content::TTL,
        }],
        ..Default::default()
    };
    client(cluster).replay(request).await?;
    Ok(())
}

/// Returns false if the store is no standby. A standby is opened to read its data, and then gets its state back.
pub async fn describe(
    cluster: &mut Cluster,
    name: &str,
    history: History,
    out: &mut String,
) -> anyhow::Result<bool> {
    let state = read(cluster, name).await?.state.unwrap_or_default();
    if !state.is_standby() {
        return Ok(false);
    }
    let range = convert::range("last", "", 0, 0, false);
    let serves = stores::connect(cluster, name)?
        .kv()
        .range(range)
        .await
        .is_ok();
    writeln!(out, "standby, serves {serves}")?;
    // An archive records only that the store is a standby.
    if let History::With = history {
        let numbers = [state.version, state.fence, state.source, state.endpoints];
        writeln!(out, "phase {}, {numbers:?}", state.phase().as_str_name())?;
    }
    let serving = StandbyState {
        version: state.version + 1,
        ..Default::default()
    };
    set_state(cluster, name, serving).await?;
    content::describe_store(&stores::connect(cluster, name)?, &Login::NONE, history, out).await?;
    set_state(cluster, name, state).await?;
    Ok(true)
}
