//! The spans that a member exports for calls with a `traceparent` header, compared with etcd's:
//! names, kinds, attributes, events, status and parents.

mod collector;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use mainstay_proto::etcdserverpb as pb;
use opentelemetry_proto::tonic::trace::v1::Span;
use tonic::{Request, Status};

use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;
use crate::support::target::{Connection, Target};
use collector::{Collector, attributes};

/// How long to wait for all spans. Both servers export their spans every five seconds.
const SPANS_WAIT: Duration = Duration::from_secs(30);
const SPANS_POLL: Duration = Duration::from_millis(100);

/// Span id of the client, the parent of every call.
const CLIENT_SPAN: &str = "b7ad6b7169203331";
const LEASE: i64 = 4711;

/// The name of each call, and the names of the spans that the call must produce. The span names omit the
/// package `etcdserverpb`. Each call has its own trace.
const CALLS: &[(&str, &str)] = &[
    ("put", "KV/Put put"),
    ("range", "KV/Range range"),
    ("range stream", "KV/RangeStream range_streaming"),
    ("txn", "KV/Txn txn"),
    ("read-only txn", "KV/Txn txn"),
    ("delete", "delete_range KV/DeleteRange"),
    ("compact", "compact KV/Compact"),
    ("grant", "Lease/LeaseGrant lease_grant"),
    ("keep alive", "Lease/LeaseKeepAlive lease_renew"),
    ("revoke", "Lease/LeaseRevoke lease_revoke"),
    ("members", "Cluster/MemberList"),
    ("watch", "Watch/Watch watch watch"),
    ("refused put", "KV/Put"),
    ("put with an unknown lease", "KV/Put put"),
];
/// A call whose `traceparent` header is not marked as sampled.
const UNSAMPLED: &str = "unsampled put";

/// The compared parts of a span.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ComparedSpan {
    name: String,
    /// The name of the parent span, or "the client's span".
    parent: String,
    kind: i32,
    attributes: BTreeMap<String, String>,
    events: Vec<String>,
    status: Option<(i32, String)>,
}

/// Makes the calls on a member of each server and compares the exported spans.
pub async fn check(options: &Options) -> Result<()> {
    let (reference, subject) = tokio::join!(
        spans_of(Plan::new(&options.etcd(), "etcd", 1)),
        spans_of(Plan::new(options.subject(), "subject", 1)),
    );
    let (reference, subject) = (reference?, subject?);
    for (call, expected) in &reference {
        let found = subject.get(call);
        if found != Some(expected) {
            bail!("spans of {call}\n  reference: {expected:#?}\n  subject:   {found:#?}");
        }
    }
    Ok(())
}

async fn spans_of(plan: Plan) -> Result<BTreeMap<String, Vec<ComparedSpan>>> {
    let label = plan.label;
    let collector = Collector::start().await?;
    let address = &collector.address;
    let plan = plan
        .flag("--enable-distributed-tracing")
        .flag(format!("--distributed-tracing-address={address}"))
        .flag("--distributed-tracing-service-name=store")
        .flag("--distributed-tracing-instance-id=m0");
    // The sampling rate stays 0, so a call is traced only if the client marks it as sampled.
    let cluster = Cluster::start(&plan).await?;
    let target = Target::open(&cluster).await?;
    make_calls(target.at(0)).await.context(label)?;
    let spans = wait_for_spans(&collector).await.context(label)?;
    let exported = collector.exported.lock();
    for resource in &exported.resources {
        for (name, expected) in [("service.name", "store"), ("service.instance.id", "m0")] {
            let expected = Some(format!("{expected:?}"));
            ensure!(
                resource.get(name) == expected.as_ref(),
                "{label}: {resource:?}"
            );
        }
    }
    Ok(spans)
}

/// Waits until the spans of every call were exported, and returns them by call.
async fn wait_for_spans(collector: &Collector) -> Result<BTreeMap<String, Vec<ComparedSpan>>> {
    let deadline = Instant::now() + SPANS_WAIT;
    loop {
        let spans = collector.exported.lock().spans.clone();
        let mut missing = Vec::new();
        let mut by_call = BTreeMap::new();
        for (index, (call, expected)) in CALLS.iter().enumerate() {
            let call_spans = spans_of_trace(&spans, &trace_id(index))?;
            let names: Vec<&str> = call_spans.iter().map(|span| span.name.as_str()).collect();
            let names = names.join(" ").replace("etcdserverpb.", "");
            if names != *expected {
                missing.push(format!("{call}: {names}"));
            }
            by_call.insert((*call).to_owned(), call_spans);
        }
        if missing.is_empty() {
            let unsampled = spans_of_trace(&spans, &trace_id(CALLS.len()))?;
            if !unsampled.is_empty() || spans.len() != by_call.values().map(Vec::len).sum::<usize>()
            {
                bail!("unexpected spans: {unsampled:?}, {} in total", spans.len());
            }
            return Ok(by_call);
        }
        if Instant::now() > deadline {
            bail!("spans missing after {SPANS_WAIT:?}: {missing:#?}");
        }
        tokio::time::sleep(SPANS_POLL).await;
    }
}

/// The spans of one trace, sorted by name, without values that depend on the server or the run.
fn spans_of_trace(spans: &[Span], trace: &str) -> Result<Vec<ComparedSpan>> {
    let mut trace_spans = Vec::new();
    for span in spans
        .iter()
        .filter(|span| hex::encode(&span.trace_id) == trace)
    {
        let parent_id = hex::encode(&span.parent_span_id);
        let parent = match spans
            .iter()
            .find(|other| hex::encode(&other.span_id) == parent_id)
        {
            Some(span) => span.name.clone(),
            None if parent_id == CLIENT_SPAN => "the client's span".to_owned(),
            None => bail!("{} has the unknown parent {parent_id:?}", span.name),
        };
        if span.end_time_unix_nano < span.start_time_unix_nano || span.start_time_unix_nano == 0 {
            bail!("{} has no valid time", span.name);
        }
        let mut attributes = attributes(&span.attributes);
        if let Some(port) = attributes.get_mut("server.port") {
            "the member's port".clone_into(port);
        }
        let status = span.status.as_ref();
        trace_spans.push(ComparedSpan {
            name: span.name.clone(),
            parent,
            kind: span.kind,
            attributes,
            events: span.events.iter().map(|event| event.name.clone()).collect(),
            status: status
                .map(|status| (status.code, status.message.clone()))
                .filter(|status| *status != (0, String::new())),
        });
    }
    trace_spans.sort_unstable();
    Ok(trace_spans)
}

fn trace_id(call: usize) -> String {
    format!("{:032x}", 0xabc0_0000 + call)
}

/// A request in the trace of this call. If the call is not in `CALLS`, the request is not marked as sampled.
fn traced<T>(call: &str, message: T) -> Result<Request<T>> {
    let index = CALLS.iter().position(|(name, _)| *name == call);
    let (index, sampled) = (index.unwrap_or(CALLS.len()), u8::from(index.is_some()));
    let parent = format!("00-{}-{CLIENT_SPAN}-{sampled:02x}", trace_id(index));
    let mut request = Request::new(message);
    let metadata = request.metadata_mut();
    metadata.insert("traceparent", parent.parse()?);
    Ok(request)
}

fn put(key: &str, lease: i64) -> pb::PutRequest {
    pb::PutRequest {
        key: key.to_owned().into(),
        value: "value".into(),
        lease,
        ..Default::default()
    }
}

fn range() -> pb::RangeRequest {
    pb::RangeRequest {
        key: "a".into(),
        range_end: "z".into(),
        limit: 5,
        ..Default::default()
    }
}

async fn make_calls(member: &Connection) -> Result<()> {
    let mut kv = member.kv.clone();
    kv.put(traced("put", put("k", 0))?).await?;
    kv.range(traced("range", range())?).await?;
    let streamed = kv.range_stream(traced("range stream", range())?).await?;
    drain(streamed.into_inner()).await?;
    kv.txn(traced("txn", txn(false))?).await?;
    kv.txn(traced("read-only txn", txn(true))?).await?;
    let delete = pb::DeleteRangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        ..Default::default()
    };
    kv.delete_range(traced("delete", delete)?).await?;
    make_watch_call(member).await?;
    let compact = pb::CompactionRequest {
        revision: 2,
        physical: true,
    };
    kv.compact(traced("compact", compact)?).await?;
    make_lease_calls(member).await?;
    let list = pb::MemberListRequest { linearizable: true };
    let mut cluster = member.cluster.clone();
    cluster.member_list(traced("members", list)?).await?;
    for (call, request) in [
        ("refused put", put("", 0)),
        ("put with an unknown lease", put("k", 99)),
    ] {
        let response = kv.put(traced(call, request)?).await;
        ensure!(response.is_err(), "{call} succeeded");
    }
    kv.put(traced(UNSAMPLED, put("k", 0))?).await?;
    Ok(())
}

fn txn(read_only: bool) -> pb::TxnRequest {
    use pb::request_op::Request as Op;
    let operation = match read_only {
        true => Op::RequestRange(range()),
        false => Op::RequestPut(put("t", 0)),
    };
    pb::TxnRequest {
        compare: vec![pb::Compare {
            key: "k".into(),
            result: pb::compare::CompareResult::Greater as i32,
            target: pb::compare::CompareTarget::Version as i32,
            target_union: Some(pb::compare::TargetUnion::Version(0)),
            ..Default::default()
        }],
        success: vec![pb::RequestOp {
            request: Some(operation),
        }],
        failure: Vec::new(),
    }
}

async fn drain<T>(mut stream: tonic::Streaming<T>) -> Result<(), Status> {
    while stream.message().await?.is_some() {}
    Ok(())
}

/// Two watches on one stream. The first is cancelled, the second ends when the client disconnects.
async fn make_watch_call(member: &Connection) -> Result<()> {
    use pb::watch_request::RequestUnion;
    let create = |watch_id, key: &str, range_end: &str| {
        RequestUnion::CreateRequest(pb::WatchCreateRequest {
            key: key.to_owned().into(),
            range_end: range_end.to_owned().into(),
            start_revision: 1,
            prev_kv: true,
            watch_id,
            ..Default::default()
        })
    };
    let cancel = RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: 7 });
    let (sender, requests) = tokio::sync::mpsc::channel(4);
    for union in [create(7, "k", ""), create(8, "a", "\0"), cancel] {
        let request = pb::WatchRequest {
            request_union: Some(union),
        };
        sender.send(request).await?;
    }
    let requests = tokio_stream::wrappers::ReceiverStream::new(requests);
    let mut client = member.watch.clone();
    let events = client.watch(traced("watch", requests)?).await?;
    let mut events = events.into_inner();
    let (mut cancelled, mut event_count) = (false, 0);
    while !cancelled || event_count == 0 {
        let response = events.message().await?.context("the watch ended")?;
        cancelled |= response.canceled;
        event_count += response.events.len();
    }
    Ok(())
}

async fn make_lease_calls(member: &Connection) -> Result<()> {
    let mut lease = member.lease.clone();
    let grant = pb::LeaseGrantRequest { ttl: 60, id: LEASE };
    lease.lease_grant(traced("grant", grant)?).await?;
    let renew = tokio_stream::once(pb::LeaseKeepAliveRequest { id: LEASE });
    let renewed = lease.lease_keep_alive(traced("keep alive", renew)?).await?;
    drain(renewed.into_inner()).await?;
    let revoke = pb::LeaseRevokeRequest { id: LEASE };
    lease.lease_revoke(traced("revoke", revoke)?).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_call_has_its_own_trace() {
        let header = |call| {
            let request = traced(call, ()).unwrap();
            let parent = request.metadata().get("traceparent").unwrap();
            parent.to_str().unwrap().to_owned()
        };
        assert!(header("put").ends_with("-01") && header(UNSAMPLED).ends_with("-00"));
        assert_ne!(header("put"), header("range"));
    }
}
