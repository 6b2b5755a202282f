//! Resolves host names for all outgoing connections.
//!
//! The resolver of the C library loads shared libraries at run time. Our container image contains
//! only a static program, without such libraries. So this crate resolves names itself, using the
//! same `/etc/resolv.conf` and `/etc/hosts`.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{LookupIpStrategy, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::ProtoError;
use hickory_resolver::proto::rr::{Name, RData};

/// Timeout for one name server.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Longest time that a DNS record or the answer "not found" is cached, whatever its time to live.
///
/// A new pod already runs before its name resolves to its new address. The member in that pod cannot become
/// ready until the other members find this address, so they must not keep an old answer for long.
///
/// For records, the hickory resolver rounds this limit down to whole seconds, which gives zero. So in
/// practice only "not found" is cached.
const CACHE_TTL_MAX: Duration = Duration::from_millis(200);

/// Asks the system's name servers. Clones share the cache.
#[derive(Clone)]
pub struct Resolver(Arc<TokioResolver>);

#[derive(Debug, thiserror::Error)]
pub enum ResolveError {
    #[error("cannot configure name resolution: {0}")]
    Settings(String),
    #[error("{name} does not resolve: {reason}")]
    Lookup { name: String, reason: String },
}

impl Resolver {
    /// Reads the system's settings. If they are unusable, only IP addresses and the names in the
    /// hosts file resolve.
    pub fn system() -> Result<Resolver, ResolveError> {
        let settings_error = |error: &dyn fmt::Display| ResolveError::Settings(error.to_string());
        let mut builder = match TokioResolver::builder_tokio() {
            Ok(builder) => builder,
            Err(error) => {
                tracing::warn!(%error, "cannot read the name server settings; only names in the hosts file resolve");
                let provider = TokioRuntimeProvider::default();
                TokioResolver::builder_with_config(ResolverConfig::default(), provider)
            }
        };
        let options = builder.options_mut();
        options.timeout = QUERY_TIMEOUT;
        options.ip_strategy = LookupIpStrategy::Ipv4AndIpv6;
        options.positive_max_ttl = Some(CACHE_TTL_MAX);
        options.negative_max_ttl = Some(CACHE_TTL_MAX);
        let resolver = builder.build().map_err(|error| settings_error(&error))?;
        Ok(Resolver(Arc::new(resolver)))
    }

    /// The addresses of a name. An IP address is returned as it is.
    pub async fn lookup(&self, name: &str) -> Result<Vec<IpAddr>, ResolveError> {
        if let Ok(address) = name.parse() {
            return Ok(vec![address]);
        }
        // RFC 6761: never ask a name server for this name.
        if name.eq_ignore_ascii_case("localhost") {
            return Ok(vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
        }
        let lookup_error = |reason: String| ResolveError::Lookup {
            name: name.to_owned(),
            reason,
        };
        let query = dns_name(name).map_err(|error| lookup_error(error.to_string()))?;
        let found = self.0.lookup_ip(query).await;
        let found: Vec<IpAddr> = found
            .map_err(|error| lookup_error(error.to_string()))?
            .iter()
            .collect();
        match found.is_empty() {
            true => Err(lookup_error("it has no address".to_owned())),
            false => Ok(found),
        }
    }

    /// Hosts (without a trailing dot) and ports of a service from its SRV records, ordered by
    /// priority.
    pub async fn services(&self, name: &str) -> Result<Vec<(String, u16)>, ResolveError> {
        let found = self.0.srv_lookup(name).await;
        let found = found.map_err(|error| ResolveError::Lookup {
            name: name.to_owned(),
            reason: error.to_string(),
        })?;
        let records = found.answers().iter();
        let mut services: Vec<_> = records
            .filter_map(|record| match &record.data {
                RData::SRV(service) => Some(service),
                _ => None,
            })
            .map(|service| {
                let host = service.target.to_utf8();
                let host = host.trim_end_matches('.').to_owned();
                (service.priority, host, service.port)
            })
            .collect();
        services.sort();
        Ok(services
            .into_iter()
            .map(|(_, host, port)| (host, port))
            .collect())
    }

    /// Host names of an address from reverse DNS, without a trailing dot; empty if there are none.
    pub async fn names_of(&self, address: IpAddr) -> Vec<String> {
        let Ok(found) = self.0.reverse_lookup(address).await else {
            return Vec::new();
        };
        let name = |data: &RData| match data {
            RData::PTR(name) => Some(name.to_utf8().trim_end_matches('.').to_owned()),
            _ => None,
        };
        let answers = found.answers().iter();
        answers.filter_map(|record| name(&record.data)).collect()
    }
}

/// Parses any name that DNS allows. Underscores are invalid in host names, but people use them.
fn dns_name(name: &str) -> Result<Name, ProtoError> {
    Name::from_utf8(name).or_else(|_| {
        let labels = name.trim_end_matches('.').split('.');
        let mut parsed = Name::from_labels(labels.map(str::as_bytes))?;
        // A relative name still goes through the system's search list.
        parsed.set_fqdn(name.ends_with('.'));
        Ok(parsed)
    })
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resolver")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_may_have_underscores() {
        for name in ["under_score", "my_app.etcd.1", "a.example."] {
            let parsed = dns_name(name).unwrap();
            assert_eq!(parsed.is_fqdn(), name.ends_with('.'), "{name}");
            assert_eq!(parsed.to_ascii(), name);
        }
    }

    #[tokio::test]
    async fn addresses_and_localhost_need_no_name_server() {
        let resolver = Resolver::system().unwrap();
        for (name, addresses) in [
            ("10.1.2.3", &["10.1.2.3"][..]),
            ("::1", &["::1"]),
            ("LocalHost", &["127.0.0.1", "::1"]),
        ] {
            let found = resolver.lookup(name).await.unwrap();
            let found: Vec<String> = found.iter().map(IpAddr::to_string).collect();
            assert_eq!(found, addresses);
        }
    }
}
