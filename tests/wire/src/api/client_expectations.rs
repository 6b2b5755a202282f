//! What real programs expect of etcd, although its API does not promise it.

mod commands;
mod http;
mod quorum;
mod watches;

use anyhow::{Result, ensure};
use futures::StreamExt as _;
use mainstay_proto::etcdserverpb::{self as pb, request_op::Request, response_op::Response};

use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::{Flags, Options};

pub fn cases(_flags: &Flags) -> Vec<Case> {
    vec![
        case("calls without a quorum", quorum::run),
        case("one revision in each response", watches::one_revision),
        case("a stream for each watcher", watches::many_streams),
        case("keys-only ranges name the lease", keys_only),
        case("HTTP/2 at the port for gRPC", http::grpc_port),
        case("members at the peer URL", http::members),
        case("paths with two slashes", http::slashes),
        case("the log of a start", commands::start_log),
        case("usage", commands::usage),
        case("check-flags beside a running etcd", commands::check_flags),
    ]
}

async fn start(options: &Options) -> Result<Cluster> {
    Cluster::start(&Plan::new(options.subject(), "subject", 1)).await
}

/// Multigres finds held locks by the lease. etcd 3.7 leaves it out, so there is nothing to compare with.
async fn keys_only(options: &Options) -> Result<()> {
    let cluster = start(options).await?;
    let mut client = cluster.connect(0).await?;
    for lease in [7, 8] {
        client
            .lease
            .lease_grant(pb::LeaseGrantRequest {
                id: lease,
                ttl: 600,
            })
            .await?;
        let put = pb::PutRequest {
            key: "lock".into(),
            value: "holder".into(),
            lease,
            ..Default::default()
        };
        client.kv.put(put).await?;
    }
    for (revision, sort_target, lease) in [(0, 0, 8), (2, 0, 7), (0, 3, 8), (0, 4, 8)] {
        let range = pb::RangeRequest {
            key: "a".into(),
            range_end: "z".into(),
            keys_only: true,
            revision,
            sort_target,
            ..Default::default()
        };
        let mut kvs = client.kv.range(range.clone()).await?.into_inner().kvs;
        let mut stream = client.kv.range_stream(range.clone()).await?.into_inner();
        while let Some(part) = stream.next().await {
            kvs.extend(part?.range_response.unwrap_or_default().kvs);
        }
        let success = vec![pb::RequestOp {
            request: Some(Request::RequestRange(range)),
        }];
        let txn = client
            .kv
            .txn(pb::TxnRequest {
                success,
                ..Default::default()
            })
            .await?;
        for response in txn.into_inner().responses {
            if let Some(Response::ResponseRange(range)) = response.response {
                kvs.extend(range.kvs);
            }
        }
        let found = Vec::from_iter(kvs.iter().map(|kv| (kv.lease, kv.value.len())));
        ensure!(
            found == [(lease, 0); 3],
            "revision {revision}, sort target {sort_target}: {found:?}"
        );
    }
    Ok(())
}
