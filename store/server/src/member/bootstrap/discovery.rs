//! Finds the members of the initial cluster if no flag lists them. The list comes from DNS, or from another
//! cluster (`registry.rs`).
//!
//! The DNS names, and the keys in that other cluster, are the same as in etcd. So etcd and Mainstay can use the same
//! lists.

mod registry;

use anyhow::{Context as _, Result, bail};
use mainstay_transport::Resolver;

use crate::flags::cluster::{self, Members};
use crate::settings::{Discovery, Settings};

/// The members of the initial cluster, including this one.
pub async fn members(
    discovery: &Discovery,
    settings: &Settings,
    resolver: &Resolver,
) -> Result<Members> {
    match discovery {
        Discovery::Srv { domain, suffix } => by_srv(domain, suffix, settings, resolver).await,
        Discovery::Registry(registry) => registry::join(registry, settings, resolver).await,
    }
}

/// The members from SRV records: `_etcd-server-ssl._tcp` for https and `_etcd-server._tcp` for http. The records
/// contain no member names. The record that resolves to an address of this member gets the name of this member, and the
/// others get numbers as names.
async fn by_srv(
    domain: &str,
    suffix: &str,
    settings: &Settings,
    resolver: &Resolver,
) -> Result<Members> {
    let suffix = match suffix {
        "" => String::new(),
        suffix => format!("-{suffix}"),
    };
    let own_addresses = own_addresses(settings, resolver).await?;
    let mut records = Vec::new();
    let mut reasons = Vec::new();
    for (scheme, service) in [("https", "etcd-server-ssl"), ("http", "etcd-server")] {
        let name = format!("_{service}{suffix}._tcp.{domain}.");
        match resolver.services(&name).await {
            Ok(services) => records.extend(
                services
                    .into_iter()
                    .map(|(host, port)| (scheme, host, port)),
            ),
            Err(error) => reasons.push(error.to_string()),
        }
    }
    if records.is_empty() {
        bail!("error querying DNS SRV records: {}", reasons.join("; "));
    }
    let mut entries = Vec::new();
    let mut next_number = 0;
    for (scheme, host, port) in &records {
        let is_own = match resolver.lookup(host).await {
            Ok(addresses) => addresses
                .iter()
                .any(|ip| own_addresses.contains(&(*ip, *port))),
            Err(error) => {
                tracing::warn!(%error, "cannot resolve a member from the SRV records");
                false
            }
        };
        let name = match is_own {
            true => settings.name.clone(),
            false => next_number.to_string(),
        };
        next_number += usize::from(!is_own);
        entries.push(format!("{name}={scheme}://{host}:{port}"));
    }
    tracing::info!(
        domain,
        members = entries.join(","),
        "found the initial cluster in SRV records"
    );
    let members = parse_discovered(&entries.join(","))?;
    if !members.iter().any(|(name, _)| *name == settings.name) {
        bail!(
            "cannot find local etcd member {:?} in SRV records",
            settings.name
        );
    }
    Ok(members)
}

/// The peer addresses that this member advertises.
async fn own_addresses(
    settings: &Settings,
    resolver: &Resolver,
) -> Result<Vec<(std::net::IpAddr, u16)>> {
    let mut own = Vec::new();
    for (_, urls) in settings
        .initial_cluster
        .iter()
        .filter(|(name, _)| *name == settings.name)
    {
        for url in urls {
            let Ok((host, port)) = crate::flags::urls::host_and_port(url) else {
                continue;
            };
            let addresses = resolver.lookup(&host).await;
            let addresses = addresses
                .with_context(|| format!("cannot resolve this member's peer URL {url}"))?;
            own.extend(addresses.into_iter().map(|ip| (ip, port)));
        }
    }
    Ok(own)
}

/// Parses a discovered list of members.
fn parse_discovered(text: &str) -> Result<Members> {
    cluster::parse(text).map_err(|reason| anyhow::anyhow!("discovered cluster {text:?}: {reason}"))
}
