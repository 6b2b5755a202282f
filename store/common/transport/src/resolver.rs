//! Resolves host names for all connections.
//!
//! The resolver of the C library loads shared libraries at run time. Our container image contains
//! only a static program, without such libraries. So hickory resolves names, using the same
//! `/etc/hosts` and `/etc/resolv.conf`. A cluster needs two more things:
//!
//! 1. Both files are read again when they change (`settings.rs`).
//! 2. While the name servers are silent or failing, their last answer is used (`lookups.rs`).

mod lookups;
mod settings;
#[cfg(test)]
mod tests;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use hickory_resolver::proto::rr::{Name, RData, RecordType};
use tokio::task::JoinSet;

use lookups::{Kind, Lookups};
use settings::{Settings, SettingsFiles, Sources};

/// How long a lookup waits for a new answer. Then the last answer is enough.
pub(crate) const PATIENCE: Duration = Duration::from_millis(500);
/// The same while a connection is being opened. The other side gives up after a second.
pub(crate) const CONNECT_PATIENCE: Duration = Duration::from_millis(50);

/// Clones share what they know.
#[derive(Clone)]
pub struct Resolver {
    files: Arc<SettingsFiles>,
    lookups: Arc<Lookups>,
    /// The local address of connections. If `None`, the system chooses it.
    pub(crate) source: Option<IpAddr>,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum ResolveError {
    #[error("cannot configure name resolution: {0}")]
    Settings(String),
    #[error("{name} does not resolve: {reason}")]
    Lookup { name: String, reason: String },
}

/// The addresses of a name.
#[derive(Debug, Default)]
pub(crate) struct Addresses {
    pub list: Vec<IpAddr>,
    /// Whether a name server may still report other addresses.
    pub is_provisional: bool,
}

impl Resolver {
    /// Uses the settings of the system.
    pub fn system() -> Result<Resolver, ResolveError> {
        Resolver::new(Sources::system())
    }

    fn new(sources: Sources) -> Result<Resolver, ResolveError> {
        Ok(Resolver {
            files: Arc::new(SettingsFiles::open(sources)?),
            lookups: Arc::default(),
            source: None,
        })
    }

    /// The addresses of a name. An IP address is returned as it is.
    pub async fn lookup(&self, name: &str) -> Result<Vec<IpAddr>, ResolveError> {
        Ok(self.addresses(name, PATIENCE).await?.list)
    }

    pub(crate) async fn addresses(
        &self,
        name: &str,
        patience: Duration,
    ) -> Result<Addresses, ResolveError> {
        let local = |list| Addresses {
            list,
            is_provisional: false,
        };
        if let Ok(address) = name.parse() {
            return Ok(local(vec![address]));
        }
        let settings = self.files.current().await;
        if let Some(list) = local_addresses(&settings, name) {
            return Ok(local(list));
        }
        let lookup = self.lookups.start(&settings, name, Kind::Addresses);
        let found = lookup.records(patience, |_| true).await?;
        Ok(Addresses {
            list: found.records.iter().filter_map(RData::ip_addr).collect(),
            is_provisional: found.is_provisional,
        })
    }

    /// Hosts (without a trailing dot) and ports of a service from its SRV records, ordered by
    /// priority.
    pub async fn services(&self, name: &str) -> Result<Vec<(String, u16)>, ResolveError> {
        let settings = self.files.current().await;
        let lookup = self
            .lookups
            .start(&settings, name, Kind::Records(RecordType::SRV));
        let mut services = Vec::new();
        for record in lookup.records(PATIENCE, |_| true).await?.records {
            if let RData::SRV(service) = record {
                services.push((service.priority, host_name(&service.target), service.port));
            }
        }
        services.sort();
        let services = services.into_iter();
        Ok(services.map(|(_, host, port)| (host, port)).collect())
    }

    /// Whether one of the names of a certificate stands for the address. A wildcard cannot be
    /// resolved, so it is compared with the names of the address.
    ///
    /// All names are resolved at once, so that a name without an answer does not delay the others.
    pub(crate) async fn has_address(&self, names: &[String], address: IpAddr) -> bool {
        let settings = self.files.current().await;
        let (mut domains, mut unknown) = (Vec::new(), Vec::new());
        for name in names {
            if let Some(domain) = name.strip_prefix("*.") {
                domains.push(domain.to_owned());
                continue;
            }
            match local_addresses(&settings, name) {
                Some(list) if list.contains(&address) => return true,
                Some(_) => {}
                None => unknown.push(name),
            }
        }
        let has_wildcard = !domains.is_empty();
        let matches = move |record: &RData| match record {
            RData::PTR(name) => is_in(&domains, &host_name(name)),
            record => record.ip_addr() == Some(address),
        };
        let mut questions = Vec::from_iter(unknown.into_iter().map(|name| (name, Kind::Addresses)));
        let reverse = Name::from(address).to_ascii();
        if has_wildcard {
            if settings
                .in_hosts_file(&reverse, RecordType::PTR)
                .iter()
                .any(&matches)
            {
                return true;
            }
            questions.push((&reverse, Kind::Records(RecordType::PTR)));
        }
        let mut checks = JoinSet::new();
        for (name, kind) in questions {
            let (lookup, matches) = (self.lookups.start(&settings, name, kind), matches.clone());
            checks.spawn(async move {
                let found = lookup.records(CONNECT_PATIENCE, &matches).await;
                found.is_ok_and(|found| found.records.iter().any(matches))
            });
        }
        while let Some(check) = checks.join_next().await {
            if check.unwrap_or(false) {
                return true;
            }
        }
        false
    }
}

/// The addresses of a name for which no name server may be asked.
fn local_addresses(settings: &Settings, name: &str) -> Option<Vec<IpAddr>> {
    // RFC 6761.
    if name.eq_ignore_ascii_case("localhost") {
        return Some(vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
    }
    if let Ok(address) = name.parse() {
        return Some(vec![address]);
    }
    // By itself, hickory would ask the name servers for the search domains and for the missing type.
    let records = [RecordType::A, RecordType::AAAA].map(|kind| settings.in_hosts_file(name, kind));
    let list = Vec::from_iter(records.iter().flatten().filter_map(RData::ip_addr));
    (!list.is_empty()).then_some(list)
}

/// Whether the name is directly below one of the domains.
fn is_in(domains: &[String], name: &str) -> bool {
    let parent = name.split_once('.').map(|(_, parent)| parent);
    parent.is_some_and(|parent| domains.iter().any(|it| it.eq_ignore_ascii_case(parent)))
}

fn host_name(name: &Name) -> String {
    name.to_utf8().trim_end_matches('.').to_owned()
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resolver")
    }
}
