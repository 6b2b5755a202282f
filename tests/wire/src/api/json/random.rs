use anyhow::{Context, Result, ensure};
use mainstay_proto::etcdserverpb::{
    self as pb, range_request::SortTarget, request_op::Request as OpRequest,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use tonic::Code;

use super::{Gateways, encoding};
use crate::compare::generate::Generator;
use crate::compare::known_state::KnownState;
use crate::compare::normalise::with_real_ids;
use crate::compare::outcome::Outcome;
use crate::compare::request::{Op, Request};
use crate::compare::results::equal;
use crate::support::options::Options;

/// Maximum number of seeds. Each seed runs on new clusters.
const SEEDS: usize = 4;

/// Uses the generator of the suite `random`, but sends JSON, with a random encoding of each request.
pub async fn run(options: &Options) -> Result<()> {
    for seed in options.flags.seeds().take(SEEDS) {
        run_seed(options, seed).await?;
    }
    Ok(())
}

async fn run_seed(options: &Options, seed: u64) -> Result<()> {
    let mut gateways = Gateways::start(options, &[]).await?;
    let mut generator = Generator::new(seed);
    let mut encoding_rng = StdRng::seed_from_u64(seed);
    let mut state = KnownState::new(1);
    let mut sent = 0;
    for at in 0..options.flags.ops {
        let mut op = generator.next(&state);
        let Some(path) = path(&op.request) else {
            continue;
        };
        sort_ranges_by_key(&mut op.request);
        let outcome = send_and_compare(&mut gateways, &mut encoding_rng, path, &op).await;
        let position = || format!("seed {seed}, operation {at}: {}", op.describe());
        let outcome = outcome.with_context(position)?;
        if options.flags.trace {
            println!("{at:>5} {}\n      {}", op.describe(), outcome.text);
        }
        state.update(&op, &outcome);
        sent += 1;
    }
    // `path` returns a path for more than half of the generated requests.
    let ops = options.flags.ops;
    ensure!(
        sent >= ops / 2,
        "seed {seed}: sent only {sent} of {ops} requests"
    );
    Ok(())
}

/// The gateway path of a unary request. `None` for requests that this test does not send.
fn path(request: &Request) -> Option<&'static str> {
    Some(match request {
        Request::Range(_) => "/v3/kv/range",
        Request::Put(_) => "/v3/kv/put",
        Request::DeleteRange(_) => "/v3/kv/deleterange",
        Request::Txn(_) => "/v3/kv/txn",
        Request::Compact(_) => "/v3/kv/compaction",
        Request::LeaseGrant(_) => "/v3/lease/grant",
        Request::LeaseRevoke(_) => "/v3/lease/revoke",
        Request::LeaseTimeToLive(_) => "/v3/lease/timetolive",
        Request::LeaseLeases => "/v3/lease/leases",
        Request::MemberList(_) => "/v3/cluster/member/list",
        Request::Status => "/v3/maintenance/status",
        Request::Defragment => "/v3/maintenance/defragment",
        Request::HashKv(_) => "/v3/maintenance/hashkv",
        Request::Alarm(_) => "/v3/maintenance/alarm",
        _ => return None,
    })
}

/// Makes all ranges sort by key. With another sort target, the order of records with equal sort
/// values is not defined. The suite `random` covers those sort targets.
fn sort_ranges_by_key(request: &mut Request) {
    match request {
        Request::Range(range) => sort_by_key(range),
        Request::Txn(txn) => sort_txn_by_key(txn),
        _ => {}
    }
}

fn sort_by_key(range: &mut pb::RangeRequest) {
    if SortTarget::try_from(range.sort_target).is_ok() {
        range.sort_target = SortTarget::Key as i32;
    }
}

fn sort_txn_by_key(txn: &mut pb::TxnRequest) {
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match &mut op.request {
            Some(OpRequest::RequestRange(range)) => sort_by_key(range),
            Some(OpRequest::RequestTxn(inner)) => sort_txn_by_key(inner),
            _ => {}
        }
    }
}

/// etcd 3.7 omits the leases in a keys-only range. We send them, as 3.6 does.
fn remove_leases_of_bare_keys(value: &mut Value) {
    let records = value.get_mut("kvs").and_then(Value::as_array_mut);
    for record in records
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
    {
        if !record.contains_key("value") {
            record.remove("lease");
        }
    }
    match value {
        Value::Object(fields) => fields.values_mut().for_each(remove_leases_of_bare_keys),
        Value::Array(items) => items.iter_mut().for_each(remove_leases_of_bare_keys),
        _ => {}
    }
}

async fn send_and_compare(
    gateways: &mut Gateways,
    encoding_rng: &mut StdRng,
    path: &str,
    op: &Op,
) -> Result<Outcome> {
    let mut responses = Vec::new();
    let mut lease = 0;
    // Both servers get the same encoding.
    let encoding_seed = encoding_rng.random();
    for side in &mut gateways.sides {
        let message = with_real_ids(&op.request, &side.ids).message();
        let message = message.context("a request of raw bytes cannot be encoded as JSON")?;
        let body = encoding::write(&mut StdRng::seed_from_u64(encoding_seed), &message).to_string();
        let response = side.post_raw(path, &body).await?;
        if let Request::LeaseGrant(grant) = &op.request {
            let value: Value = serde_json::from_str(&response.body)?;
            let id = value["ID"].as_str().and_then(|id| id.parse().ok());
            lease = match (grant.id, id) {
                (0, Some(id)) => side.ids.add_lease(id),
                _ => grant.id,
            };
        }
        let mut compared = side.comparable(path, &response);
        remove_leases_of_bare_keys(&mut compared.value);
        responses.push(compared);
    }
    let (reference, subject) = (responses.remove(0), responses.remove(0));
    let response = equal("response", reference, subject)?;
    let value = &response.value;
    let revision = value["header"]["revision"].as_str();
    let revision: Option<i64> = revision.and_then(|text| text.parse().ok());
    let code = value["code"].as_i64().unwrap_or(2);
    let message = value["message"].as_str().unwrap_or_default().to_owned();
    Ok(Outcome {
        text: value.to_string(),
        revision: revision.unwrap_or(0),
        error: (response.status != 200).then(|| (Code::from(code as i32), message)),
        lease,
        ..Outcome::default()
    })
}
