use bytes::Bytes;
use mainstay_proto::etcdserverpb as pb;
use prost::Message;

use super::requests::{compact, get, hash, keep_alives, members, put, txn};
use crate::api::script::scripts;
use crate::compare::request::{Metadata, Op, Request, op};
use crate::compare::script_runner::{ScriptRunner, StepResult};

scripts! { size_of_a_value size_of_a_message metadata unknown_paths malformed_messages
fewer_operations(1, "--max-txn-ops=3") smaller_requests(1, "--max-request-bytes=1000") }

/// A put with a value of this size.
fn put_of_size(size: usize) -> Request {
    put("k", &"v".repeat(size))
}

/// A proposal that exceeds `--max-request-bytes` is refused, and nothing is written.
async fn size_of_a_value(runner: &mut ScriptRunner) -> StepResult {
    for size in [1_572_000, 1_572_700] {
        runner.expect_ok(put_of_size(size)).await?;
    }
    for size in [1_572_860, 1_572_900, 2_000_000] {
        let put = put_of_size(size);
        runner.expect_err(put, "request is too large").await?;
    }
    runner.send(hash(0)).await.map(drop)
}

async fn size_of_a_message(runner: &mut ScriptRunner) -> StepResult {
    for size in [2_097_152, 2_100_000, 5_000_000] {
        runner.send(put_of_size(size)).await?;
        runner.send(get(&"k".repeat(size))).await?;
    }
    runner.send(get("k")).await.map(drop)
}

async fn smaller_requests(runner: &mut ScriptRunner) -> StepResult {
    let puts = [500, 900, 1100, 200_000].map(put_of_size);
    runner.send_all(puts).await?;
    // Reads create no proposal, so only the message size limits them.
    runner.send(get(&"k".repeat(2000))).await?;
    runner.send(put_of_size(600_000)).await.map(drop)
}

async fn fewer_operations(runner: &mut ScriptRunner) -> StepResult {
    for count in [2, 3, 4] {
        let puts = (0..count).map(|at| op(put(&format!("k{at}"), "v")));
        runner.send(txn(puts.collect(), vec![])).await?;
    }
    Ok(())
}

async fn metadata(runner: &mut ScriptRunner) -> StepResult {
    for metadata in [
        Metadata::HasLeader,
        Metadata::ApiVersion,
        Metadata::BadApiVersion,
    ] {
        for request in [
            get("a"),
            put("a", "1"),
            txn(vec![], vec![]),
            compact(0, false),
            Request::LeaseLeases,
            keep_alives(&[]),
            members(false),
            Request::Status,
            Request::RangeStream(pb::RangeRequest::default()),
        ] {
            let op = Op {
                metadata,
                ..Op::new(request)
            };
            runner.send(op).await?;
        }
    }
    Ok(())
}

async fn unknown_paths(runner: &mut ScriptRunner) -> StepResult {
    for path in [
        "/etcdserverpb.KV/Nothing",
        "/etcdserverpb.Watch/Nothing",
        "/etcdserverpb.Lease/Nothing",
        "/etcdserverpb.Cluster/Nothing",
        "/etcdserverpb.Maintenance/Nothing",
        "/etcdserverpb.Auth/Nothing",
        "/etcdserverpb.Nothing/Range",
        "/grpc.health.v1.Health/Nothing",
        "/a/b",
    ] {
        let body = Bytes::new();
        runner.send(Request::Raw { path, body }).await?;
    }
    let path = "/grpc.health.v1.Health/Check";
    for service in ["", "etcdserverpb.KV", "nothing"] {
        let mut body = Vec::new();
        prost::encoding::string::encode(1, &service.to_owned(), &mut body);
        let body = body.into();
        runner.send(Request::Raw { path, body }).await?;
    }
    Ok(())
}

/// Invalid messages, and a message with an unknown field.
async fn malformed_messages(runner: &mut ScriptRunner) -> StepResult {
    for path in [
        "/etcdserverpb.KV/Range",
        "/etcdserverpb.KV/Txn",
        "/etcdserverpb.Lease/LeaseGrant",
    ] {
        for body in [
            &b"\xff"[..],
            b"\x0a\x7f",
            b"\x0a\xff\xff\xff\xff\x0f",
            b"\x08",
            b"\x00\x00",
        ] {
            let body = Bytes::from_static(body);
            runner.pair.compare_undecodable(path, body).await?;
        }
    }
    let limited = pb::RangeRequest {
        limit: 1,
        ..Default::default()
    };
    let mut body = limited.encode_to_vec();
    body.extend_from_slice(b"\xf8\x07\x01");
    let (path, body) = ("/etcdserverpb.KV/Range", body.into());
    runner.send(Request::Raw { path, body }).await?;
    runner.send(get("a")).await.map(drop)
}
