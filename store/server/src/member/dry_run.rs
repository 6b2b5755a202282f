//! `--check-flags`: makes the checks of a start that change nothing, and that etcd does not disturb while it runs.

mod certificates;

use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use mainstay_raft::same_urls::{UrlComparison, compare_text};
use mainstay_snapshot::EtcdMigration;
use mainstay_transport::ListenAddress;
use rustix::fs::{Access, access};

use super::bootstrap::takeover::{self, Data, rehearsal};
use super::listeners;
use crate::data_dir::parent;
use crate::data_dir::{MEMBER, STORE};
use crate::settings::{DEFAULT_PEER_URL, LogOutput, Settings};

/// Prints the warnings of a start, and each reason why it would fail. Returns the exit code.
pub fn report(settings: &Settings) -> i32 {
    for warning in &settings.log.warnings {
        eprintln!("warning: {warning}");
    }
    let data = check_data(settings);
    let etcd = data.as_ref().ok().and_then(Option::as_ref);
    let certificates = certificates::check(settings, etcd);
    let errors: Vec<anyhow::Error> = certificates
        .into_iter()
        .chain(checks(settings))
        .chain([data.map(drop)])
        .filter_map(Result::err)
        .collect();
    for error in &errors {
        eprintln!("mainstay: {error:#}");
    }
    if errors.is_empty() {
        println!("Mainstay would start with these flags and variables.");
    }
    i32::from(!errors.is_empty())
}

fn checks(settings: &Settings) -> impl Iterator<Item = Result<()>> {
    let urls = [
        &settings.listen_client,
        &settings.listen_client_http,
        &settings.listen_peer,
        &settings.listen_metrics,
    ];
    let addresses = urls
        .into_iter()
        .flatten()
        .map(|url| can_listen(&url.address).with_context(|| format!("cannot listen on {url}")));
    let dirs = settings.wal_dir.iter().chain([&settings.data_dir]);
    let logs = settings
        .log
        .outputs
        .iter()
        .filter_map(|output| match output {
            LogOutput::File(path) if settings.log.rotation.is_some() && !path.exists() => {
                Some(can_create_all(parent(path)).context("--log-outputs"))
            }
            LogOutput::File(path) => Some(can_create(path).context("--log-outputs")),
            _ => None,
        });
    [listeners::check_separate(settings).and_then(|()| are_distinct(settings))]
        .into_iter()
        .chain(addresses)
        .chain(dirs.map(|dir| can_create_all(dir)))
        .chain(logs)
}

/// etcd may still have the port or the socket, so only the address is tried.
fn can_listen(address: &ListenAddress) -> Result<()> {
    match address {
        ListenAddress::Tcp(address) if address.ip().is_unspecified() => Ok(()),
        ListenAddress::Tcp(address) => {
            let mut any_port: SocketAddr = *address;
            any_port.set_port(0);
            Ok(TcpListener::bind(any_port).map(drop)?)
        }
        ListenAddress::Unix(path) => can_write(parent(path)),
    }
}

/// Fails if two listeners would need the same port.
fn are_distinct(settings: &Settings) -> Result<()> {
    let mut bound: Vec<SocketAddr> = Vec::new();
    for (urls, are_merged) in [
        (&settings.listen_client, true),
        (&settings.listen_client_http, true),
        (&settings.listen_peer, false),
        (&settings.listen_metrics, false),
    ] {
        let first = bound.len();
        for url in urls.iter().filter(|url| !url.reuse_port) {
            let ListenAddress::Tcp(address) = url.address else {
                continue;
            };
            if address.port() == 0
                || (are_merged && bound.iter().skip(first).any(|other| *other == address))
            {
                continue;
            }
            let overlaps = |other: &&SocketAddr| {
                let ips = [other.ip(), address.ip()];
                other.port() == address.port()
                    && (other.ip() == address.ip() || ips.iter().any(IpAddr::is_unspecified))
            };
            if let Some(other) = bound.iter().find(overlaps) {
                bail!("cannot listen on {url}: another listener has {other}");
            }
            bound.push(address);
        }
    }
    Ok(())
}

/// Prints what a start would do with the data directory. Returns the etcd member that it would import.
fn check_data(settings: &Settings) -> Result<Option<EtcdMigration>> {
    let dir = settings.data_dir.display();
    if settings.intent_file.is_some() {
        println!("{dir}: the intent file decides what happens here");
        return Ok(None);
    }
    match takeover::find_data(settings, settings.join)? {
        Data::Own => {
            mainstay_raft::check_no_difference(&settings.data_dir.join(MEMBER).join(STORE))?;
            println!("{dir}: the member would continue with its data");
        }
        Data::None => println!("{dir}: there is NO data here, so the member would be new"),
        Data::OfEtcd => {
            let etcd = rehearsal::rehearse(settings).context("--import-etcd-data")?;
            takeover::check_members(settings, etcd.as_ref())?;
            println!("{dir}: the data of etcd would be imported");
            for member in etcd.iter().flat_map(|etcd| &etcd.members) {
                let role = if member.is_learner {
                    "learner"
                } else {
                    "voter"
                };
                println!(
                    "  {role} {} {:?} {:?}",
                    member.id, member.name, member.peer_urls
                );
            }
            etcd.iter()
                .for_each(|etcd| warn_of_other_urls(settings, etcd));
            return Ok(etcd);
        }
    }
    Ok(None)
}

/// Only the other members can tell whether the listed URLs still lead here.
fn warn_of_other_urls(settings: &Settings, etcd: &EtcdMigration) {
    let advertised = &settings.advertised_peer_urls;
    if let Some(listed) = etcd.members.iter().find(|member| member.id == etcd.member)
        && etcd.members.len() > 1
        && advertised != &[DEFAULT_PEER_URL]
        && compare_text(advertised, &listed.peer_urls) != UrlComparison::Same
    {
        eprintln!(
            "warning: unlike etcd, this member stays out unless the others reach it at {:?}. If it has moved, first run: \
             etcdctl member update {} --peer-urls={}",
            listed.peer_urls,
            listed.id,
            advertised.join(",")
        );
    }
}

fn can_write(path: &Path) -> Result<()> {
    access(path, Access::WRITE_OK).with_context(|| format!("cannot write to {}", path.display()))
}

fn can_create(file: &Path) -> Result<()> {
    can_write(if file.exists() { file } else { parent(file) })
}

/// A start creates the missing parents of a directory.
fn can_create_all(dir: &Path) -> Result<()> {
    let existing = dir.ancestors().find(|dir| dir.exists());
    let existing = existing.unwrap_or(Path::new("."));
    if !existing.is_dir() {
        bail!("{} is not a directory", existing.display());
    }
    can_write(existing)
}
