use std::fmt::Debug;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{
    Client, Compare, CompareOp, DeleteOptions, Error, GetOptions, KeyValue, LeaseTimeToLiveOptions,
    PutOptions, ResponseHeader, SortOrder, SortTarget, Txn, TxnOp, TxnOpResponse, WatchFilterType,
    WatchOptions, WatchResponse, WatchStream,
};
use mainstay_harness::member::Member;

use crate::compare::results::equal;
use crate::support::case::{Case, SharedCases, start, step};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::{Flags, Options};

/// How long to wait for a response on a watch.
const WATCH_WAIT: Duration = Duration::from_secs(10);

/// The parts of the test, in order.
pub const PARTS: [&str; 5] = ["kv", "txn", "lease", "watch", "maintenance"];

/// The results of one part. They are equal on all correct servers.
type Output = Result<Vec<String>>;

/// Collects results as texts.
#[derive(Default)]
struct Results(Vec<String>);

impl Results {
    fn add(&mut self, result: impl Debug) {
        self.0.push(format!("{result:?}"));
    }

    /// Adds the error of a call that must fail.
    fn add_error<T>(&mut self, response: Result<T, Error>) -> Result<()> {
        let error = response.err().context("the call must fail")?;
        self.0.push(error.to_string());
        Ok(())
    }
}

/// A cluster of three members, and a client.
struct Side {
    client: Client,
    _cluster: Cluster,
}

impl Side {
    async fn start(binary: &Path, label: &'static str) -> Result<Side> {
        let cluster = Cluster::start(&Plan::new(binary, label, 3)).await?;
        let members = cluster.members.iter();
        let endpoints: Vec<String> = members.map(Member::client_url).collect();
        Ok(Side {
            client: Client::connect(endpoints, None).await?,
            _cluster: cluster,
        })
    }
}

/// Makes the same calls with the `etcd-client` crate on both servers.
pub fn cases(_flags: &Flags) -> Vec<Case> {
    let mut cases = SharedCases::new(start(async |options: &Options| {
        Ok([
            Side::start(&options.etcd(), "etcd").await?,
            Side::start(options.subject(), "subject").await?,
        ])
    }));
    for part in PARTS {
        cases.add_dependent(part, step(async move |_, sides| compare(part, sides).await));
    }
    cases.into_cases()
}

async fn compare(part: &str, [reference, subject]: &mut [Side; 2]) -> Result<()> {
    let (a, b) = tokio::try_join!(
        run_part(part, &mut reference.client),
        run_part(part, &mut subject.client)
    )?;
    let results = equal(part, a, b)?;
    ensure!(!results.is_empty(), "no results");
    Ok(())
}

/// Runs one part. The store must be empty, or contain only the data of the earlier parts.
pub async fn run_part(part: &str, client: &mut Client) -> Output {
    match part {
        "kv" => kv(client).await,
        "txn" => txn(client).await,
        "lease" => lease(client).await,
        "watch" => watch(client).await,
        _ => maintenance(client).await,
    }
}

fn format_kv(kv: &KeyValue) -> String {
    format!(
        "{:?}={:?} created {} modified {} version {} leased {}",
        String::from_utf8_lossy(kv.key()),
        String::from_utf8_lossy(kv.value()),
        kv.create_revision(),
        kv.mod_revision(),
        kv.version(),
        kv.lease() != 0
    )
}

fn format_kvs(kvs: &[KeyValue]) -> Vec<String> {
    kvs.iter().map(format_kv).collect()
}

fn revision_of(header: Option<&ResponseHeader>) -> i64 {
    header.map_or(-1, ResponseHeader::revision)
}

async fn kv(client: &mut Client) -> Output {
    let mut results = Results::default();
    for (key, value) in [("a", "1"), ("b", "2"), ("a", "3"), ("c", "")] {
        let options = PutOptions::new().with_prev_key();
        let put = client.put(key, value, Some(options)).await?;
        results.add((revision_of(put.header()), put.prev_key().map(format_kv)));
    }
    for options in [
        GetOptions::new().with_all_keys(),
        GetOptions::new().with_all_keys().with_limit(1),
        GetOptions::new().with_all_keys().with_count_only(),
        GetOptions::new().with_all_keys().with_keys_only(),
        GetOptions::new().with_all_keys().with_revision(3),
        GetOptions::new().with_all_keys().with_serializable(),
        GetOptions::new()
            .with_from_key()
            .with_sort(SortTarget::Mod, SortOrder::Descend),
        GetOptions::new()
            .with_range("c")
            .with_sort(SortTarget::Value, SortOrder::Ascend),
        GetOptions::new().with_prefix().with_min_mod_revision(4),
    ] {
        let got = client.get("a", Some(options)).await?;
        results.add((got.count(), got.more(), format_kvs(got.kvs())));
    }
    results.add_error(client.get("", None).await)?;
    let future_revision = GetOptions::new().with_revision(99);
    results.add_error(client.get("a", Some(future_revision)).await)?;
    let options = DeleteOptions::new().with_range("c").with_prev_key();
    let deleted = client.delete("a", Some(options)).await?;
    let revision = revision_of(deleted.header());
    results.add((revision, deleted.deleted(), format_kvs(deleted.prev_kvs())));
    results.add(revision_of(client.compact(5, None).await?.header()));
    results.add_error(client.compact(5, None).await)?;
    Ok(results.0)
}

async fn txn(client: &mut Client) -> Output {
    let mut results = Results::default();
    for expected in ["nothing", "1"] {
        let inner = Txn::new().and_then(vec![TxnOp::get("t", None)]);
        let txn = Txn::new()
            .when(vec![
                Compare::value("t", CompareOp::Equal, expected),
                Compare::version("t", CompareOp::Greater, 0),
            ])
            .and_then(vec![TxnOp::put("t2", "2", None), TxnOp::txn(inner)])
            .or_else(vec![
                TxnOp::put("t", "1", None),
                TxnOp::delete("none", None),
            ]);
        let response = client.txn(txn).await?;
        results.add((revision_of(response.header()), response.succeeded()));
        for response in response.op_responses() {
            match response {
                TxnOpResponse::Put(put) => results.add(("put", revision_of(put.header()))),
                TxnOpResponse::Get(got) => results.add(("get", got.count())),
                TxnOpResponse::Delete(deleted) => results.add(("delete", deleted.deleted())),
                TxnOpResponse::Txn(inner) => results.add(("txn", inner.succeeded())),
            }
        }
    }
    let duplicate_puts = vec![TxnOp::put("d", "1", None), TxnOp::put("d", "2", None)];
    results.add_error(client.txn(Txn::new().and_then(duplicate_puts)).await)?;
    Ok(results.0)
}

async fn lease(client: &mut Client) -> Output {
    let mut results = Results::default();
    let granted = client.lease_grant(600, None).await?;
    let id = granted.id();
    results.add((granted.ttl(), id > 0));
    let options = PutOptions::new().with_lease(id);
    client.put("leased", "v", Some(options)).await?;
    let (mut keeper, mut responses) = client.lease_keep_alive(id).await?;
    for _ in 0..3 {
        keeper.keep_alive().await?;
        let response = responses.message().await?.context("the stream ended")?;
        results.add((response.id() == id, response.ttl()));
    }
    let options = LeaseTimeToLiveOptions::new().with_keys();
    let info = client.lease_time_to_live(id, Some(options)).await?;
    results.add((info.granted_ttl(), info.keys(), info.ttl() > 590));
    results.add(client.leases().await?.leases().len());
    results.add(revision_of(client.lease_revoke(id).await?.header()));
    results.add(client.get("leased", None).await?.count());
    results.add_error(client.lease_revoke(id).await)?;
    Ok(results.0)
}

async fn watch(client: &mut Client) -> Output {
    let mut results = Results::default();
    let first = revision_of(client.put("w/0", "0", None).await?.header());
    let options = WatchOptions::new()
        .with_prefix()
        .with_prev_key()
        .with_start_revision(first);
    let mut stream = client.watch("w/", Some(options)).await?;
    for key in ["w/1", "w/2", "w/1"] {
        client.put(key, "v", None).await?;
    }
    let last = revision_of(client.delete("w/1", None).await?.header());
    let mut newest = 0;
    while newest < last {
        for event in next_response(&mut stream).await?.events() {
            let kv = event.kv().context("an event without a key")?;
            newest = kv.mod_revision();
            let before = event.prev_kv().map(format_kv);
            results.add((event.event_type(), format_kv(kv), before));
        }
    }
    let filtered = WatchOptions::new()
        .with_watch_id(7)
        .with_start_revision(first)
        .with_filters(vec![WatchFilterType::NoPut]);
    stream.watch("w/1", Some(filtered)).await?;
    for _ in 0..2 {
        let message = next_response(&mut stream).await?;
        let events = message.events().len();
        results.add((message.watch_id(), message.created(), events));
    }
    stream.cancel(7).await?;
    let message = next_response(&mut stream).await?;
    results.add((message.watch_id(), message.canceled()));
    Ok(results.0)
}

async fn next_response(stream: &mut WatchStream) -> Result<WatchResponse> {
    let message = tokio::time::timeout(WATCH_WAIT, stream.message()).await;
    message.context("no response")??.context("the stream ended")
}

async fn maintenance(client: &mut Client) -> Output {
    let mut results = Results::default();
    let status = client.status().await?;
    let is_3_7 = status.version().starts_with("3.7.");
    results.add((is_3_7, status.leader() != 0, status.is_learner()));
    results.add(client.hash_kv(0).await?.compact_version());
    client.defragment().await?;
    results.add(client.member_list().await?.members().len());
    results.add(client.move_leader(12_345).await.is_err());
    Ok(results.0)
}
