//! `mainstay certs`: writes what a first cluster with TLS needs. Each member and each client gets a
//! directory that has all its files.
//!
//! There are two CAs, so that the certificate of a client is useless on the port between members.

mod authority;
mod files;
mod names;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use mainstay_cli::stdio::named_path;
use mainstay_transport::issue::{CertificateRequest, Purpose, hosts_of};
use time::Duration;

use authority::Authority;
use files::Files;
use names::Member;

/// A member also serves clients on its own machine.
const LOCAL_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("subjects").args(["members", "clients", "nameless_clients"]).required(true).multiple(true))]
pub struct Arguments {
    /// The directory for all files. If it already has CAs, they sign the new certificates.
    #[arg(long, default_value = "certs", value_parser = named_path())]
    dir: PathBuf,
    /// A member, with the host names and IP addresses at which others reach it and from which it connects. Repeat the flag for each member.
    #[arg(long = "member", value_name = "NAME=HOST,...", value_parser = names::member)]
    members: Vec<Member>,
    /// A client. With authentication, this is its user name. Repeat the flag for each client.
    #[arg(long = "client", value_name = "NAME", value_parser = names::name)]
    clients: Vec<String>,
    /// A client whose certificate has no common name, and which logs in with a password. With authentication, the JSON API accepts only such certificates. NAME is only the name of the directory.
    #[arg(long = "nameless-client", value_name = "NAME", value_parser = names::name)]
    nameless_clients: Vec<String>,
    /// How many days the certificates are valid. New CAs are valid for ten years, or for this time if it is longer.
    #[arg(long, default_value_t = 730, value_parser = clap::value_parser!(u16).range(1..=36500))]
    days: u16,
    /// Replaces the certificates of members and clients that already have one. The old ones stay valid.
    #[arg(long)]
    renew: bool,
}

pub fn run(arguments: &Arguments) -> Result<()> {
    let member_dir = |member: &Member| arguments.dir.join("members").join(&member.name);
    let client_dir = |name: &String| arguments.dir.join("clients").join(name);
    let named = arguments
        .clients
        .iter()
        .map(|name| (client_dir(name), name.as_str()));
    let nameless = arguments
        .nameless_clients
        .iter()
        .map(|name| (client_dir(name), ""));
    let clients: Vec<(PathBuf, &str)> = named.chain(nameless).collect();
    let dirs = arguments.members.iter().map(member_dir);
    let dirs: Vec<PathBuf> = dirs
        .chain(clients.iter().map(|(dir, _)| dir.clone()))
        .collect();
    let kept = kept_dirs(&dirs, arguments.renew)?;

    for member in &arguments.members {
        if kept.contains(&member_dir(member)) {
            check_hosts(&member_dir(member).join("peer.crt"), member)?;
        }
    }

    // No running member would trust new CAs.
    let (has_cas, shown) = (arguments.dir.join("ca").exists(), arguments.dir.display());
    ensure!(
        !arguments.renew || has_cas,
        "{shown} has no CAs, so there is nothing to renew; check --dir"
    );
    ensure!(
        kept.is_empty() || has_cas,
        "{shown} has certificates, but not their CAs; put the directory `ca` back"
    );

    let _lock = files::lock(&arguments.dir)?;
    let (now, lifetime) = (SystemTime::now(), Duration::days(arguments.days.into()));
    let [ca, peer_ca] = authority::open_or_create(&arguments.dir, lifetime, now)?;
    let add = |files: &mut Files, file: &str, ca: &Authority, name: &str, names, purpose| {
        let request = CertificateRequest {
            common_name: name.to_owned(),
            names,
            purpose,
            lifetime,
        };
        files.add_certificate(ca.name, ca.certificate());
        ca.issue(request, now)
            .map(|pair| files.add_pair(file, &pair))
    };
    let mut outputs = Vec::new();
    for member in arguments
        .members
        .iter()
        .filter(|member| !kept.contains(&member_dir(member)))
    {
        let (mut files, name) = (Files::default(), &member.name);
        let mut hosts = BTreeSet::from_iter(member.hosts.iter().cloned());
        hosts.extend(LOCAL_NAMES.map(str::to_owned));
        add(
            &mut files,
            "server",
            &ca,
            name,
            Vec::from_iter(hosts),
            Purpose::Server,
        )?;
        add(
            &mut files,
            "peer",
            &peer_ca,
            name,
            member.hosts.clone(),
            Purpose::Member,
        )?;
        outputs.push((member_dir(member), files));
    }
    for (dir, common_name) in clients.into_iter().filter(|(dir, _)| !kept.contains(dir)) {
        let mut files = Files::default();
        add(
            &mut files,
            "client",
            &ca,
            common_name,
            Vec::new(),
            Purpose::Client,
        )?;
        outputs.push((dir, files));
    }
    for dir in kept {
        println!("kept {}; --renew replaces its certificates", dir.display());
    }
    for (dir, files) in outputs {
        files.write(&dir)?;
    }
    Ok(())
}

/// The directories that stay as they are. It is an error if nothing else is requested.
fn kept_dirs(dirs: &[PathBuf], renew: bool) -> Result<BTreeSet<&PathBuf>> {
    let mut seen = BTreeSet::new();
    for dir in dirs {
        let shown = dir.display();
        ensure!(
            seen.insert(dir),
            "{shown} is requested twice; use each name once"
        );
    }
    seen.retain(|dir| !renew && dir.exists());
    if let Some(dir) = seen.first().filter(|_| seen.len() == dirs.len()) {
        bail!(
            "{} already exists; add --renew to replace its certificates",
            dir.display()
        );
    }
    Ok(seen)
}

/// A certificate that stays must have all hosts of its member.
fn check_hosts(file: &Path, member: &Member) -> Result<()> {
    let shown = file.display();
    let pem = std::fs::read_to_string(file).with_context(|| format!("cannot read {shown}"))?;
    let hosts = hosts_of(&pem).unwrap_or_default();
    match member.hosts.iter().find(|host| !hosts.contains(host)) {
        Some(host) => bail!("{shown} lacks {host}; add --renew to replace the certificates"),
        None => Ok(()),
    }
}
