//! Tests many kinds of certificates that people use for clients and members. The subject must accept
//! each certificate that etcd accepts, and refuse each one that etcd refuses.

mod recipes;

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use mainstay_harness::cluster;
use mainstay_harness::member::Member;
use mainstay_harness::ports::free_port;
use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::api::tls::cluster::is_ready;
use crate::support::options::Options;
use recipes::{BUNDLES, CLIENTS, Recipe, SERVERS, STRICTER, create, parse};

/// How long a server may take to start.
const START_WAIT: Duration = Duration::from_secs(30);
/// If two members have no leader after this time, the test assumes that they refuse each other's certificates.
const ELECTION_WAIT: Duration = Duration::from_secs(8);
const POLL: Duration = Duration::from_millis(50);
/// How long etcdctl tries to connect if the server refuses it.
const DIAL_WAIT: &str = "5s";
const DOES_NOT_START: &str = "does not start";
/// Number of concurrent etcdctl processes.
const CONCURRENT: usize = 12;

/// Creates the certificates of the recipes in a new directory.
async fn create_certificates(recipes: &[Recipe]) -> Result<TempDir> {
    let dir = tempfile::Builder::new()
        .prefix("mainstay-certificates-")
        .tempdir()?;
    create(dir.path(), recipes).await?;
    Ok(dir)
}

/// A member whose name is its client port, because many members have their files in `dir`.
fn new_member(binary: &Path, dir: &Path) -> Result<Member> {
    let ports = (free_port()?, free_port()?);
    Ok(Member::local(binary, format!("m{}", ports.0), ports, dir))
}

/// Starts a server with its own data directory. Returns `None` if it exits instead of serving.
async fn start(binary: &Path, dir: &Path, flags: &[String]) -> Result<Option<Member>> {
    let mut server = new_member(binary, dir)?;
    cluster::form(std::slice::from_mut(&mut server));
    server.set_client_urls(true);
    let metrics = free_port()?;
    server.set_flags([format!("--listen-metrics-urls=http://127.0.0.1:{metrics}")]);
    server.flags.extend_from_slice(flags);
    server.start()?;
    let deadline = Instant::now() + START_WAIT;
    while !is_ready(metrics).await {
        if server.exit_status().is_some() {
            return Ok(None);
        }
        if Instant::now() > deadline {
            bail!("not ready after {START_WAIT:?}\n{}", server.log_tail(9));
        }
        sleep(POLL).await;
    }
    Ok(Some(server))
}

/// Whether etcdctl can read with this client certificate and this CA file.
async fn can_read(
    etcdctl: &Path,
    dir: &Path,
    server: &Member,
    cert: &str,
    ca: &str,
) -> Result<bool> {
    let file = |name: String| dir.join(name).display().to_string();
    let mut command = Command::new(etcdctl);
    let status = command
        .args(["get", "x", "--endpoints", &server.client_url()])
        .args(["--cacert", &file(format!("{ca}.crt"))])
        .args(["--cert", &file(format!("{cert}.crt"))])
        .args(["--key", &file(format!("{cert}.key"))])
        .args(["--dial-timeout", DIAL_WAIT, "--command-timeout", DIAL_WAIT])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .status();
    Ok(status.await.context("etcdctl")?.success())
}

/// The flags for the certificate of a member, and for the CA file with which it verifies the other side.
/// `prefix` is empty for connections of clients and `peer-` for connections between members.
fn flags(dir: &Path, prefix: &str, cert: &str, ca: Option<&str>) -> Vec<String> {
    let file = |name: String| dir.join(name).display().to_string();
    let mut flags = vec![
        format!("--{prefix}cert-file={}", file(format!("{cert}.crt"))),
        format!("--{prefix}key-file={}", file(format!("{cert}.key"))),
    ];
    if let Some(ca) = ca {
        let ca = file(format!("{ca}.crt"));
        flags.push(format!("--{prefix}trusted-ca-file={ca}"));
        flags.push(format!("--{prefix}client-cert-auth"));
    }
    flags
}

/// Compares the results of both servers for each certificate. The exception: the subject must refuse the
/// certificates in [`STRICTER`], whatever etcd does.
fn compare(recipes: &[Recipe], etcd: &[String], subject: &[String]) -> Result<()> {
    let mut differences = Vec::new();
    for ((Recipe { name, .. }, etcd), subject) in recipes.iter().zip(etcd).zip(subject) {
        println!("    {name:<30} {etcd}");
        match STRICTER.iter().find(|(stricter, _)| stricter == name) {
            None if etcd != subject => {
                differences.push(format!("{name}: etcd: {etcd}, subject: {subject}"));
            }
            Some((_, reason)) if subject == "accepted" => {
                differences.push(format!("{name}: accepted, but {reason}"));
            }
            _ => {}
        }
    }
    ensure!(differences.is_empty(), "{}", differences.join("\n  "));
    Ok(())
}

fn result_text(accepted: bool) -> String {
    if accepted { "accepted" } else { "refused" }.to_owned()
}

pub async fn clients(options: &Options) -> Result<()> {
    let recipes = parse(CLIENTS);
    let dir = create_certificates(&recipes).await?;
    let dir = dir.path();
    let etcdctl = options.program("etcdctl")?;
    let mut results_by_server = Vec::new();
    for (binary, _) in options.servers() {
        let server = start(&binary, dir, &flags(dir, "", "server", Some("bundle"))).await?;
        let server = server.context("the server exited")?;
        let (etcdctl, server) = (&etcdctl, &server);
        let results = recipes.iter().map(|recipe| async move {
            let accepted = can_read(etcdctl, dir, server, recipe.name, "ca").await;
            accepted.map(result_text)
        });
        let results = stream::iter(results).buffered(CONCURRENT);
        results_by_server.push(results.try_collect::<Vec<_>>().await?);
    }
    compare(&recipes, &results_by_server[0], &results_by_server[1])
}

/// Starts both servers with the flags for each recipe, and reads with a valid client.
async fn compare_recipes(
    options: &Options,
    dir: &Path,
    recipes: &[Recipe],
    flags_for: impl Fn(&Recipe) -> (Vec<String>, &'static str),
) -> Result<()> {
    let etcdctl = options.program("etcdctl")?;
    let mut results_by_server = [Vec::new(), Vec::new()];
    for ((binary, _), results) in options.servers().iter().zip(&mut results_by_server) {
        for recipe in recipes {
            let (flags, ca) = flags_for(recipe);
            results.push(match start(binary, dir, &flags).await? {
                None => DOES_NOT_START.to_owned(),
                Some(mut server) => {
                    let accepted = can_read(&etcdctl, dir, &server, "server", ca).await?;
                    // etcd may report that it is ready before it reads its certificate. So etcd may have exited since `start`.
                    match server.exit_status().is_some() {
                        true => DOES_NOT_START.to_owned(),
                        false => result_text(accepted),
                    }
                }
            });
        }
    }
    compare(recipes, &results_by_server[0], &results_by_server[1])
}

pub async fn servers(options: &Options) -> Result<()> {
    let recipes = parse(SERVERS);
    let dir = create_certificates(&recipes).await?;
    let flags_for = |recipe: &Recipe| (flags(dir.path(), "", recipe.name, None), "bundle");
    compare_recipes(options, dir.path(), &recipes, flags_for).await
}

pub async fn bundles(options: &Options) -> Result<()> {
    let recipes = parse(BUNDLES);
    let dir = create_certificates(&recipes).await?;
    let flags_for = |recipe: &Recipe| (flags(dir.path(), "", "server", Some(recipe.name)), "ca");
    compare_recipes(options, dir.path(), &recipes, flags_for).await
}

/// Uses some of the certificates of `SERVERS` for the peer connections between two members.
pub async fn peers(options: &Options) -> Result<()> {
    let recipe_names = [
        "v3",
        "self-signed",
        "p521-pkcs8",
        "chain",
        "for-clients",
        "expired",
    ];
    let dir = create_certificates(&parse(SERVERS)).await?;
    for name in recipe_names {
        let etcd = can_form_cluster(&options.etcd(), dir.path(), name).await?;
        let subject = can_form_cluster(&options.subject, dir.path(), name).await?;
        let (etcd, subject) = (result_text(etcd), result_text(subject));
        println!("    {name:<30} {etcd}");
        ensure!(etcd == subject, "{name}: etcd: {etcd}, subject: {subject}");
    }
    Ok(())
}

/// Whether two members with this certificate can form a cluster.
async fn can_form_cluster(binary: &Path, dir: &Path, cert: &str) -> Result<bool> {
    let mut members = [new_member(binary, dir)?, new_member(binary, dir)?];
    for member in &mut members {
        member.secure = true;
    }
    cluster::form(&mut members);
    let metrics = [free_port()?, free_port()?];
    for (member, port) in members.iter_mut().zip(metrics) {
        member.set_client_urls(false);
        member.set_flags([format!("--listen-metrics-urls=http://127.0.0.1:{port}")]);
        member
            .flags
            .extend(flags(dir, "peer-", cert, Some("bundle")));
        member.start()?;
    }
    let ready = async {
        while !is_ready(metrics[0]).await {
            sleep(POLL).await;
        }
    };
    Ok(timeout(ELECTION_WAIT, ready).await.is_ok())
}

/// Has the format of the tables in the module `recipes`, but with flags for cipher suites and TLS versions instead of commands.
///
/// Go's HTTP/2 requires a cipher suite with AES_128_GCM, so etcd does not start without one. Mainstay has no such
/// requirement. The list from the CIS benchmark includes such cipher suites.
const PROTOCOLS: &str = "\
suites of the CIS benchmark: --cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_128_GCM_SHA256
unknown suite: --cipher-suites=TLS_NULL
minimum TLS 1.3: --tls-min-version=TLS1.3
maximum TLS 1.2: --tls-max-version=TLS1.2
suites with only TLS 1.3: --tls-min-version=TLS1.3 --cipher-suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
minimum TLS 1.1: --tls-min-version=TLS1.1
minimum above maximum: --tls-min-version=TLS1.3 --tls-max-version=TLS1.2
";

pub async fn suites(options: &Options) -> Result<()> {
    let dir = create_certificates(&[]).await?;
    let flags_for = |recipe: &Recipe| {
        let mut flags = flags(dir.path(), "", "server", None);
        flags.extend(recipe.commands.split(' ').map(str::to_owned));
        (flags, "ca")
    };
    compare_recipes(options, dir.path(), &parse(PROTOCOLS), flags_for).await
}
