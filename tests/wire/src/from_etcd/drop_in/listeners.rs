//! Tests the addresses on which members listen, and the addresses that they advertise.

mod idle;
mod key_files;
mod scenario;
mod wrong_port;

use std::path::Path;

use anyhow::{Result, ensure};
use mainstay_harness::ports::free_port;

use crate::compare::results::compare_servers;
use crate::support::case::{Case, case};
use crate::support::certificates::Certificates;
use crate::support::options::Options;
use scenario::Scenario;

pub fn cases() -> Vec<Case> {
    vec![
        case_for_both("0.0.0.0 accepts IPv4 and IPv6", ipv4_and_ipv6),
        case_for_both("listen on 0.0.0.0, advertise [::1]", advertised_over_ipv6),
        case_for_both("0.0.0.0 on a host without IPv6", without_ipv6),
        case_for_both("http and https on one address", plain_and_tls),
        case_for_both("the same address twice", given_twice),
        case_for_both("unix sockets for clients", unix_clients),
        case_for_both("unix sockets for peers", unix_members),
        case_for_both("idle connections do not block others", idle::run),
        case("listeners: wrong port or protocol", wrong_port::run),
        case("listeners: unusable keys and certificates", key_files::run),
    ]
}

/// A case that runs the same steps with etcd and with the subject.
fn case_for_both(
    name: &str,
    steps: impl AsyncFn(&mut Scenario) -> Result<()> + Send + 'static,
) -> Case {
    case(
        format!("listeners: {name}"),
        async move |options: &Options| run(options, steps).await,
    )
}

/// Runs the same steps with both servers and compares the results that each `Scenario` has recorded.
async fn run(options: &Options, steps: impl AsyncFn(&mut Scenario) -> Result<()>) -> Result<()> {
    let record = compare_servers(options, async |binary: &Path, label| {
        let mut scenario = Scenario::new(options, binary, label)?;
        steps(&mut scenario).await?;
        Ok(scenario.into_record())
    });
    let record = record.await?;
    ensure!(!record.is_empty(), "nothing was compared");
    Ok(())
}

/// URLs to listen on and to advertise.
type Urls<'a> = (&'a str, &'a str);

fn flags(name: &str, clients: Urls<'_>, peers: Urls<'_>, cluster: &str) -> Vec<String> {
    vec![
        format!("--name={name}"),
        format!("--listen-client-urls={}", clients.0),
        format!("--advertise-client-urls={}", clients.1),
        format!("--listen-peer-urls={}", peers.0),
        format!("--initial-advertise-peer-urls={}", peers.1),
        format!("--initial-cluster={cluster}"),
    ]
}

/// Flags of a single member, with its peer port on loopback.
fn single_member(clients: Urls<'_>) -> Result<Vec<String>> {
    let peer = format!("http://127.0.0.1:{}", free_port()?);
    let cluster = format!("m0={peer}");
    Ok(flags("m0", clients, (&peer, &peer), &cluster))
}

async fn ipv4_and_ipv6(scenario: &mut Scenario) -> Result<()> {
    for wildcard in ["0.0.0.0", "[::]"] {
        let (client, metrics) = (free_port()?, free_port()?);
        let listen = format!("http://{wildcard}:{client}");
        let advertise = format!("http://127.0.0.1:{client}");
        let mut flags = single_member((&listen, &advertise))?;
        flags.push(format!("--listen-metrics-urls=http://{wildcard}:{metrics}"));
        scenario.start("m0", flags)?;
        for host in ["127.0.0.1", "[::1]"] {
            let url = format!("http://{host}:{client}");
            scenario.wait_ready(&url).await?;
            scenario.ctl(&url, &format!("put key {host}")).await?;
            for port in [client, metrics] {
                scenario.record_http_status(host, port, "/health").await?;
            }
        }
        scenario.stop().await?;
    }
    Ok(())
}

async fn advertised_over_ipv6(scenario: &mut Scenario) -> Result<()> {
    let listen = |port: u16| format!("http://0.0.0.0:{port}");
    let advertise = |port: u16| format!("http://[::1]:{port}");
    let peers = [free_port()?, free_port()?, free_port()?];
    let cluster = peers.iter().enumerate();
    let cluster = cluster.map(|(at, port)| format!("m{at}={}", advertise(*port)));
    let cluster = cluster.collect::<Vec<_>>().join(",");
    let mut urls = Vec::new();
    for (at, peer) in peers.iter().enumerate() {
        let (name, client) = (format!("m{at}"), free_port()?);
        let flags = flags(
            &name,
            (&listen(client), &advertise(client)),
            (&listen(*peer), &advertise(*peer)),
            &cluster,
        );
        scenario.start(&name, flags)?;
        urls.push(advertise(client));
    }
    write_to_all(scenario, &urls).await
}

async fn write_to_all(scenario: &mut Scenario, urls: &[String]) -> Result<()> {
    for url in urls {
        scenario.wait_ready(url).await?;
        scenario.ctl(url, "put key value").await?;
    }
    Ok(())
}

async fn without_ipv6(scenario: &mut Scenario) -> Result<()> {
    if !scenario.can_create_network_namespace().await {
        println!("skipped: the test without IPv6 needs root to create a network namespace");
        scenario.note("skipped");
        return Ok(());
    }
    let flags = single_member(("http://0.0.0.0:2379", "http://127.0.0.1:2379"))?;
    scenario.put_without_ipv6(flags).await
}

async fn plain_and_tls(scenario: &mut Scenario) -> Result<()> {
    let certificates = Certificates::new(scenario.dir())?;
    let client = free_port()?;
    let plain = format!("http://127.0.0.1:{client}");
    let tls = format!("https://127.0.0.1:{client}");
    let mut flags = single_member((&format!("{plain},{tls}"), &tls))?;
    flags.extend(certificates.issue_for_member("m0")?);
    flags.retain(|flag| !flag.starts_with("--peer-"));
    scenario.start("m0", flags)?;
    scenario.wait_ready(&plain).await?;
    scenario.ctl(&plain, "put key plain").await?;
    let [ca, cert, key] = certificates.command_flags();
    let get = format!("{ca} {cert} {key} get key");
    scenario.ctl(&tls, &get).await?;
    // TLS connections still need a client certificate.
    let get = format!("{ca} --command-timeout=1s get key");
    let without_certificate = scenario.outcome(&tls, &get).await?;
    scenario.note(&format!("without a certificate: {without_certificate}"));
    scenario
        .record_http_status("127.0.0.1", client, "/health")
        .await
}

async fn given_twice(scenario: &mut Scenario) -> Result<()> {
    const CLIENTS: &str = "--listen-client-urls";
    const HTTP: &str = "--listen-client-http-urls";
    const METRICS: &str = "--listen-metrics-urls";
    const PEERS: &str = "--listen-peer-urls";
    for (flag, first, second) in [
        (CLIENTS, "127.0.0.1", "127.0.0.1"),
        (CLIENTS, "127.0.0.1", "0.0.0.0"),
        (CLIENTS, "0.0.0.0", "[::]"),
        (HTTP, "127.0.0.1", "127.0.0.1"),
        (HTTP, "127.0.0.1", "0.0.0.0"),
        (METRICS, "127.0.0.1", "127.0.0.1"),
        (METRICS, "0.0.0.0", "127.0.0.1"),
        (PEERS, "127.0.0.1", "127.0.0.1"),
    ] {
        let port = free_port()?;
        let own_url = format!("http://127.0.0.1:{}", free_port()?);
        let mut flags = single_member((&own_url, &own_url))?;
        flags.retain(|given| given.split('=').next() != Some(flag));
        flags.push(format!(
            "{flag}=http://{first}:{port},http://{second}:{port}"
        ));
        let url = match flag {
            CLIENTS => format!("http://127.0.0.1:{port}"),
            _ => own_url,
        };
        let outcome = scenario.start_outcome(flags, &url).await?;
        scenario.note(&format!("{flag}, {first} and {second}: {outcome}"));
    }
    let port = free_port()?;
    let own_url = format!("http://127.0.0.1:{port}");
    let mut flags = single_member((&format!("{own_url},http://0.0.0.0:{port}"), &own_url))?;
    flags.push("--socket-reuse-port".to_owned());
    let outcome = scenario.start_outcome(flags, &own_url).await?;
    scenario.note(&format!("--socket-reuse-port: {outcome}"));
    // Separate URLs for gRPC and HTTP must have different addresses.
    let own_url = format!("http://127.0.0.1:{}", free_port()?);
    let mut flags = single_member((&own_url, &own_url))?;
    flags.push(format!("{HTTP}={own_url}"));
    let outcome = scenario.start_outcome(flags, &own_url).await?;
    scenario.note(&format!("{HTTP} and {CLIENTS}: {outcome}"));
    Ok(())
}

async fn unix_clients(scenario: &mut Scenario) -> Result<()> {
    let absolute = format!("unix://{}", scenario.dir().join("client.sock").display());
    for url in [absolute.as_str(), "unix://localhost:23790"] {
        scenario.start("m0", single_member((url, url))?)?;
        scenario.wait_ready(url).await?;
        scenario.ctl(url, "put key value").await?;
        // A killed member does not remove its socket file.
        scenario.kill_and_restart("m0").await?;
        scenario.wait_ready(url).await?;
        scenario.ctl(url, "get key").await?;
        scenario.record_members(url).await?;
        scenario.stop().await?;
    }
    Ok(())
}

async fn unix_members(scenario: &mut Scenario) -> Result<()> {
    let url = |at: usize| format!("unix://m{at}.peer:1");
    let cluster = [0, 1, 2].map(|at| format!("m{at}={}", url(at))).join(",");
    let mut urls = Vec::new();
    for at in 0..3 {
        let (name, peer) = (format!("m{at}"), url(at));
        let client = format!("http://127.0.0.1:{}", free_port()?);
        let flags = flags(&name, (&client, &client), (&peer, &peer), &cluster);
        scenario.start(&name, flags)?;
        urls.push(client);
    }
    write_to_all(scenario, &urls).await?;
    let add = "member add m3 --learner --peer-urls=unix://m3.peer:1";
    let outcome = scenario.outcome(&urls[0], add).await?;
    scenario.note(&format!("member add: {outcome}"));
    Ok(())
}
