//! `mainstay top`: asks all members who loads them, and adds the answers up.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use clap::{Args, ValueEnum};
use futures::future::join_all;
use mainstay_cli::text::{self, size};
use mainstay_cli::{Output, units};
use mainstay_client::Builder;
use mainstay_client::maintenance::{Load, LoadRow};
use mainstay_connect::Server;
use serde_json::json;

#[derive(Debug, Args)]
pub struct Arguments {
    /// Counts for this time.
    #[arg(long, default_value_t = 5, value_parser = units::seconds(1..=60))]
    seconds: u64,
    /// The number of levels of a prefix. With 0, a client has one row for each kind of call.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(..=16))]
    depth: u32,
    /// The order of the rows. For `load`, 4 KiB count like one call.
    #[arg(long, value_enum, default_value_t = Order::Load)]
    sort: Order,
    /// The number of rows.
    #[arg(long, default_value_t = 20, value_name = "COUNT")]
    limit: usize,
    /// Only the clients of this store.
    #[arg(long, value_name = "NAME")]
    store: Option<String>,
    /// Asks only the members in --endpoints.
    #[arg(long)]
    only_endpoints: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    server: Server,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Order {
    Load,
    Calls,
    Sent,
    Received,
    Time,
    Errors,
    Streams,
}

impl Order {
    fn of(self, load: &Load) -> u64 {
        match self {
            Order::Load => load.weight(),
            Order::Calls => load.calls,
            Order::Sent => load.sent_bytes,
            Order::Received => load.received_bytes,
            Order::Time => load.microseconds,
            Order::Errors => load.errors,
            Order::Streams => load.streams,
        }
    }
}

/// The id of the member, with its rows. `None` if another URL leads to the same member, or this one to another cluster.
async fn ask(
    arguments: &Arguments,
    builder: Builder,
    unasked: &std::cell::RefCell<BTreeSet<u64>>,
) -> Result<Option<(u64, Vec<LoadRow>)>> {
    let client = builder.connect_to_first().await?;
    let id = client.maintenance().status().await?.member_id;
    if !unasked.borrow_mut().remove(&id) {
        return Ok(None);
    }
    let client = arguments
        .store
        .as_ref()
        .map_or(client.clone(), |name| client.in_store(name));
    match client
        .maintenance()
        .top(Duration::from_secs(arguments.seconds), arguments.depth)
        .await
    {
        Err(error) if error.is_unimplemented() => {
            Err(anyhow!("it is etcd, or a release that is too old"))
        }
        rows => Ok(Some((id, rows?))),
    }
}

pub async fn run(arguments: Arguments) -> Result<()> {
    let builder = arguments.server.reached_builder().await?;
    let mut urls = arguments.server.urls()?;
    let client = builder.clone().endpoints(&urls).build()?;
    let members = client
        .cluster()
        .members_serializable()
        .await
        .context("cannot list the members")?
        .members;
    if !arguments.only_endpoints {
        urls = mainstay_doctor::with_advertised(&urls, &members)?;
    }
    let unasked = BTreeSet::from_iter(members.iter().map(|member| member.id)).into();
    let answers = join_all(
        urls.iter()
            .map(|url| ask(&arguments, builder.clone().endpoint(url), &unasked)),
    )
    .await;
    let answered = BTreeMap::from_iter(answers.iter().flatten().flatten().cloned());
    if !answered.is_empty() {
        let mut rows = add_up(answered.values().flatten());
        if let Some(store) = &arguments.store {
            rows.retain(|row| row.store == *store || row.store.is_empty());
        }
        rows.sort_by_key(|row| {
            (
                row.call.is_empty(),
                Reverse(arguments.sort.of(&row.load.unwrap_or_default())),
            )
        });
        rows.truncate(arguments.limit);
        let (seconds, count) = (arguments.seconds, answered.len());
        arguments.output.print(
            &json!({"seconds": seconds, "members": count, "rows": Vec::from_iter(rows.iter().map(as_json))}),
            format_args!("{seconds} s, {count} of {} members\n{}", members.len(), table(&rows, seconds)),
        )?;
    }
    let errors = urls
        .iter()
        .zip(&answers)
        .filter_map(|(url, answer)| Some(format!("; {url}: {:#}", answer.as_ref().err()?)));
    let errors = String::from_iter(errors);
    let missing = Vec::from_iter(
        members
            .iter()
            // Learners and members that have never started serve no clients.
            .filter(|member| {
                !member.is_learner && !member.name.is_empty() && !answered.contains_key(&member.id)
            })
            .map(|member| &*member.name),
    );
    if missing.is_empty() || (arguments.only_endpoints && errors.is_empty()) {
        return Ok(());
    }
    let message = format!("no answer from {}{errors}", missing.join(", "));
    Err(
        match answers
            .into_iter()
            .filter_map(Result::err)
            .find(super::is_denied)
        {
            Some(denial) => denial.context(message),
            None => anyhow!(message),
        },
    )
}

fn add_up<'a>(rows: impl Iterator<Item = &'a LoadRow>) -> Vec<LoadRow> {
    let mut sums: BTreeMap<_, LoadRow> = BTreeMap::new();
    for row in rows {
        let sum = sums.entry((&row.store, &row.user, &row.address, &row.call, &row.prefix));
        sum.and_modify(|sum| *sum.load.get_or_insert_default() += row.load.unwrap_or_default())
            .or_insert_with(|| row.clone());
    }
    sums.into_values().collect()
}

fn as_json(row: &LoadRow) -> serde_json::Value {
    let load = row.load.unwrap_or_default();
    json!({
        "store": text::line(&row.store), "user": text::line(&row.user), "address": text::line(&row.address),
        "call": text::line(&row.call), "prefix": row.prefix.as_ref().map(text::line),
        "calls": load.calls, "errors": load.errors, "streams": load.streams, "microseconds": load.microseconds,
        "sent_bytes": load.sent_bytes, "received_bytes": load.received_bytes,
    })
}

fn table(rows: &[LoadRow], seconds: u64) -> String {
    let head = "STORE USER ADDRESS CALL PREFIX CALLS/S RECEIVED/S SENT/S MEAN ERRORS STREAMS"
        .split(' ')
        .map(str::to_owned);
    let skipped = usize::from(
        rows.iter()
            .all(|row| matches!(&*row.store, "" | mainstay_apply::DEFAULT_STORE_NAME)),
    );
    let name = |name: &[u8]| {
        if name.is_empty() {
            "-".to_owned()
        } else {
            text::line(name)
        }
    };
    let mut lines = vec![Vec::from_iter(head.skip(skipped))];
    for row in rows {
        let load = row.load.unwrap_or_default();
        let mean = load
            .microseconds
            .checked_div(load.calls)
            .filter(|mean| *mean > 0);
        let names =
            [&row.store, &row.user, &row.address, &row.call].map(|text| name(text.as_bytes()));
        let cells = [
            row.prefix.as_deref().map_or("(others)".to_owned(), name),
            format!("{:.1}", load.calls as f64 / seconds as f64),
            size(load.received_bytes / seconds),
            size(load.sent_bytes / seconds),
            mean.map_or("-".to_owned(), |mean| {
                format!("{:.1} ms", mean as f64 / 1000.0)
            }),
            load.errors.to_string(),
            load.streams.to_string(),
        ];
        lines.push(names.into_iter().chain(cells).skip(skipped).collect());
    }
    text::table(&lines, &[])
}
