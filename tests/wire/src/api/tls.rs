pub mod client;
pub mod cluster;
pub mod idle;
mod refusals;
mod rotation;

use std::path::Path;

use anyhow::{Result, bail, ensure};
use tokio::process::Command;

use crate::support::case::{Case, SharedCases, case, start, step};
use crate::support::command;
use crate::support::options::{Flags, Options};
use cluster::TlsCluster;

/// Three members with TLS on every listener. The last cases replace their certificates.
pub fn cases(_flags: &Flags) -> Vec<Case> {
    let mut cases = SharedCases::new(start(async |options: &Options| {
        TlsCluster::start(options.subject()).await
    }));
    cases.add("etcdctl with a certificate", step(check_etcdctl));
    cases.add("mainstay snapshot save", step(check_backup));
    for listener in refusals::LISTENERS {
        cases.add(
            format!("refused connections to the {listener} port"),
            step(async move |_, cluster| refusals::run(cluster, listener).await),
        );
    }
    cases.add("HTTP/1 without ALPN", step(refusals::without_alpn));
    cases.add("2,000 idle connections", step(idle::run));
    cases.add(
        "rotation of certificates and revocation list under load",
        step(rotation::replace_certificates),
    );
    cases.add("rotation of the CA under load", step(rotation::replace_ca));
    let mut cases = cases.into_cases();
    cases.push(case("--auto-tls and --peer-auto-tls", check_auto_tls));
    cases
}

async fn check_etcdctl(options: &Options, cluster: &mut TlsCluster) -> Result<()> {
    let etcdctl = options.program("etcdctl")?;
    let endpoints = format!("--endpoints={}", cluster.endpoints());
    let tls = cluster.command_flags();
    let [ca, cert, key] = tls.each_ref().map(String::as_str);
    for (line, expected) in [
        ("put over tls", "OK"),
        ("get over", "over\ntls"),
        ("endpoint health --cluster", ""),
        ("member list", "https://127.0.0.1"),
    ] {
        let out = run_command(&etcdctl, &[&endpoints, ca, cert, key], line).await?;
        ensure!(out.contains(expected), "{line}: {out}");
    }
    Ok(())
}

/// `mainstay snapshot save` supports the same TLS flags as etcdctl and reports the reason of a
/// failed handshake.
async fn check_backup(options: &Options, cluster: &mut TlsCluster) -> Result<()> {
    let mainstay = options.subject();
    let file = cluster.path("backup.db");
    let line = format!("snapshot save {}", file.display());
    let endpoint = format!("--endpoints={}", cluster.members[0].client_url());
    let tls = cluster.command_flags();
    let [ca, cert, key] = tls.each_ref().map(String::as_str);
    let endpoint = endpoint.as_str();
    let out = run_command(mainstay, &[endpoint, ca, cert, key], &line).await?;
    ensure!(out.contains("Snapshot saved at") && file.is_file(), "{out}");
    let without_ca = [endpoint, "--insecure-skip-tls-verify", cert, key];
    run_command(mainstay, &without_ca, &line).await?;
    for (flags, reason) in [
        (&[endpoint, ca][..], "CertificateRequired"),
        (&[endpoint, cert, key], "unknown authority"),
    ] {
        match run_command(mainstay, flags, &line).await {
            Ok(out) => bail!("expected a failure with {flags:?}, got: {out}"),
            Err(error) if format!("{error:#}").contains(reason) => {}
            Err(error) => bail!("expected {reason}: {error:#}"),
        }
    }
    Ok(())
}

async fn run_command(binary: &Path, flags: &[&str], line: &str) -> Result<String> {
    let mut command = Command::new(binary);
    command::output(command.args(line.split(' ')).args(flags)).await
}

/// Members that create their own certificates.
async fn check_auto_tls(options: &Options) -> Result<()> {
    let etcdctl = options.program("etcdctl")?;
    let cluster = TlsCluster::start_with_auto_tls(options.subject()).await?;
    let endpoints = format!("--endpoints={}", cluster.endpoints());
    let flags = [
        "--insecure-skip-tls-verify",
        "--insecure-transport=false",
        &endpoints,
    ];
    run_command(&etcdctl, &flags, "put over auto").await?;
    let out = run_command(&etcdctl, &flags, "get over").await?;
    ensure!(out.contains("auto"), "{out}");
    Ok(())
}
