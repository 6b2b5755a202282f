//! Applies the rules of `mainstay doctor` to the metrics of the members.

use std::net::SocketAddr;
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use futures::future::join_all;
use mainstay_doctor::{Facts, Finding, Kind, Member, Metrics, Samples, findings};
use mainstay_ids::MemberId;
use mainstay_operator_member::probe_port;

use crate::{Target, forward};

/// The planner reports the other kinds, and knows what the operator does about them.
const KINDS: [Kind; 8] = [
    Kind::SlowDisk,
    Kind::SlowNetwork,
    Kind::LinkDown,
    Kind::Starved,
    Kind::Flapping,
    Kind::IndexFull,
    Kind::StoreLimit,
    Kind::Refusals,
];

async fn sample(name: String, socket: SocketAddr) -> Result<(MemberId, Member)> {
    let read = async || {
        anyhow::Ok(Metrics::new(String::from_utf8(
            probe_port::get(socket, "/metrics").await?.1.into(),
        )?))
    };
    let first = read().await?;
    let id = first.member_id().context("it is no member yet")?;
    tokio::time::sleep(Samples::INTERVAL).await;
    let samples = Some(Samples {
        first,
        last: read().await?,
    });
    Ok((
        id,
        Member {
            name,
            samples,
            ..Member::default()
        },
    ))
}

/// The planner reports a member that does not answer.
pub async fn measure(target: &Target, cluster: &str) -> Result<Vec<Finding>> {
    let forwards = forward::open(target, cluster).await?;
    let samples = forwards
        .ports
        .iter()
        .map(|(ordinal, ports)| sample(format!("{cluster}-{ordinal}"), ports.probes));
    let facts = Facts {
        members: join_all(samples).await.into_iter().flatten().collect(),
        ..Facts::default()
    };
    let found = findings(&facts, SystemTime::now())
        .into_iter()
        .filter(|finding| KINDS.contains(&finding.kind));
    Ok(found.collect())
}
