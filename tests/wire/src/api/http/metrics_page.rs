//! Generates the manual's page of metrics from what a member and an archiver report.
//!
//! So every name on the page exists. Many metrics appear only in some states, so the test also reads the names in the
//! sources, and fails until its cluster reports each of them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_harness::background::Background;
use mainstay_harness::generated::{check_page, metric_rows};
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;
use mainstay_proto::admin::ReplayRequest;
use mainstay_proto::etcdserverpb::alarm_request::AlarmAction;
use mainstay_proto::etcdserverpb::{AlarmRequest, AlarmType, MemberPromoteRequest};
use tokio::time::sleep;
use xtask::paths;

use crate::operations::stores::hosting::{self, Hosting};
use crate::support::cluster::Plan;
use crate::support::options::Options;
use crate::support::plain_http::call;

const WAIT: Duration = Duration::from_secs(60);
const STORE: &str = "tenant";
/// The beginnings of the names of all metrics.
const PREFIXES: &[&str] = &[
    "etcd_",
    "go_",
    "grpc_server_",
    "mainstay_",
    "os_",
    "process_",
    "promhttp_",
];
/// The page only names the metrics that begin like this.
const NOT_DESCRIBED: [&str; 2] = ["etcd_debugging_", "go_"];

const MEMBER: &str = "# Metrics\n\n\
    [Monitoring](../monitoring.md) says which metrics to start with.\n\n\
    ## A member\n\n\
    A member serves these at `/metrics`. Those that begin with `mainstay_` are our own. The others have the names and types of etcd's. \
    A metric is absent while it has no sample: for example, those of peers need a second member, `mainstay_tls_*` needs TLS, and \
    `mainstay_store_*` needs a [store](../stores.md#see-who-uses-what).\n\n";
const ARCHIVER: &str = "\n## The archiver\n\n\
    [`mainstay archive run --listen`](../continuous-backup.md#prove-that-it-works) serves these at `/metrics`.\n\n";

fn member_rows(metrics: &str) -> String {
    let is_named = |name: &str| NOT_DESCRIBED.iter().any(|prefix| name.starts_with(prefix));
    let is_described = |line: &&str| !line.strip_prefix("# HELP ").is_some_and(is_named);
    let rows = metric_rows(&Vec::from_iter(metrics.lines().filter(is_described)).join("\n"));
    let names = families(metrics).into_iter().filter(|name| is_named(name));
    let names = Vec::from_iter(names.map(|name| format!("`{name}`"))).join(", ");
    format!(
        "{rows}\nA member also serves etcd's metrics for debugging and for the Go runtime. `/metrics` describes them: {names}.\n"
    )
}

pub async fn check(options: &Options) -> Result<()> {
    if options.flags.etcd_as_subject {
        return Ok(());
    }
    let plan = Plan {
        metrics: true,
        ..hosting::plan(options, 2).flag("--metrics=extensive")
    };
    let mut hosting = Hosting::start(&plan, &[STORE]).await?;
    let archiver_port = free_port()?;
    let archiver = start_archiver(&mut hosting, archiver_port)?;
    cause_rare_metrics(&mut hosting).await?;

    let declared = names_in_sources(&paths::checkout()?.join("store"))?;
    let member_port = hosting.cluster.metrics_ports[0];
    let mut page = String::new();
    let mut missing = Vec::new();
    let waited = wait_async("all metrics appear", WAIT, sleep, async || {
        // The archiver may not listen yet.
        let Ok(of_archiver) = call(archiver_port, "GET", "/metrics").await else {
            return Ok(false);
        };
        let of_member = call(member_port, "GET", "/metrics").await?;
        let reported = [&of_member, &of_archiver].map(|response| families(&response.body));
        let is_missing = |name: &&String| !reported.iter().any(|names| names.contains(*name));
        missing = declared.iter().filter(is_missing).collect();
        page = [
            MEMBER,
            &member_rows(&of_member.body),
            ARCHIVER,
            &metric_rows(&with_total_suffixes(&of_archiver.body)),
        ]
        .concat();
        let unknown = Vec::from_iter(
            reported
                .iter()
                .flat_map(|names| names.difference(&declared)),
        );
        ensure!(
            unknown.is_empty(),
            "`names_in_sources` does not find {unknown:?}, so it may miss other metrics too"
        );
        Ok(missing.is_empty())
    });
    waited.await.with_context(|| {
        let log = archiver.log_tail();
        format!("missing: {missing:?}; extend `cause_rare_metrics`. The archiver's log:\n{log}")
    })?;
    let command = "cargo run --package mainstay-wire-tests http::reference";
    check_page("docs/reference/metrics.md", &page, command)
}

fn start_archiver(hosting: &mut Hosting, port: u16) -> Result<Background> {
    let line = format!("archive run --dir=archive --scratch-dir=. --listen=127.0.0.1:{port}");
    let log = hosting.cluster.dir().join("archiver.log");
    Background::start(hosting.command(&line)?.as_std_mut(), &log)
}

/// Does to the first member what some metrics need for their first sample.
async fn cause_rare_metrics(hosting: &mut Hosting) -> Result<()> {
    let cluster = &hosting.cluster;
    call(cluster.metrics_ports[0], "GET", "/readyz").await?;
    // The handshake fails, whatever the client then gets.
    let _ = call(cluster.members[0].client_port, "GET", "/version").await;

    let mut root = hosting.act_as(hosting::ROOT)?.connect(0).await?;
    let promotion = root.cluster.member_promote(MemberPromoteRequest { id: 1 });
    ensure!(promotion.await.is_err(), "an unknown member was promoted");

    hosting.store(&format!("backup {STORE} standby.db")).await?;
    hosting
        .store("restore standby standby.db --standby")
        .await?;
    let store = hosting
        .root
        .stores()
        .get("standby")
        .await?
        .context("no standby")?
        .id;
    let replay = ReplayRequest {
        store,
        lag_milliseconds: 1,
        ..ReplayRequest::default()
    };
    mainstay_migrate::calls::replay(&hosting.root, &replay).await?;

    let mut tenant = hosting.act_as(STORE)?.connect(0).await?;
    for client in [&mut tenant, &mut root] {
        let alarm = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: 1,
            alarm: AlarmType::Nospace.into(),
        };
        client.maintenance.alarm(alarm).await?;
    }
    Ok(())
}

/// The names in a page of metrics.
fn families(metrics: &str) -> BTreeSet<String> {
    let types = metrics
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE "));
    let names = types.filter_map(|line| line.split(' ').next());
    names.map(str::to_owned).collect()
}

/// OpenMetrics describes a counter without the `_total` that its samples have, and that users query.
fn with_total_suffixes(metrics: &str) -> String {
    let mut renamed = metrics.to_owned();
    for name in families(metrics) {
        if metrics.contains(&format!("# TYPE {name} counter")) {
            renamed = renamed.replace(&format!(" {name} "), &format!(" {name}_total "));
        }
    }
    renamed
}

/// Each string in the Rust files below this folder that has the form of a metric's name. Leaves out tests.
fn names_in_sources(folder: &Path) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.file_stem().is_some_and(|stem| stem == "tests") {
            continue;
        }
        if path.is_dir() {
            names.extend(names_in_sources(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path)?;
            let code = text.split("\nmod tests {").next().unwrap_or_default();
            let strings = code.split('"').filter(|string| is_metric_name(string));
            names.extend(strings.map(str::to_owned));
        }
    }
    Ok(names)
}

fn is_metric_name(string: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    PREFIXES.iter().any(|prefix| string.starts_with(prefix)) && string.chars().all(is_allowed)
}
