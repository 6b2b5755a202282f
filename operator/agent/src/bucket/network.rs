//! The settings of `object_store`'s HTTP client: name resolution, trusted CAs, the proxy and time limits.

use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use mainstay_operator_api::backup::Destination;
use mainstay_transport::Resolver;
use object_store::client::{DnsFuture, DnsResolver};
use object_store::{Certificate, ClientOptions};

use super::Environment;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for sending a request and getting the head of its response, and then for each piece of the body. A whole
/// download has no limit, because it takes as long as the backup is large.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(120);
/// The hosts that give a pod its identity. Only the node can reach them, and a proxy must not see the credentials.
const IDENTITY_HOSTS: &str = "169.254.0.0/16,fd00:ec2::/32,metadata.google.internal";
const ALL_HOSTS: &str = "*,0.0.0.0/0,::/0";

/// The CAs in the file `ca` replace those of the system, which the image has in `/etc/ssl/certs`.
pub fn options(
    destination: &Destination,
    ca: Option<&Path>,
    environment: Environment<'_>,
) -> Result<ClientOptions> {
    let endpoint = destination.endpoint().unwrap_or_default();
    let is_plain = endpoint.starts_with("http://");
    let mut options = ClientOptions::new()
        .with_allow_http(is_plain)
        .with_dns_resolver(Arc::new(Names(AssertUnwindSafe(Resolver::system()?))))
        .with_connect_timeout(CONNECT_TIMEOUT)
        .with_read_timeout(SILENCE_TIMEOUT)
        .with_timeout_disabled();
    if let Some(path) = ca {
        options = options.with_no_system_certificates(true);
        let certificates = read_certificates(path);
        for certificate in certificates.with_context(|| format!("cannot use {}", path.display()))? {
            options = options.with_root_certificate(certificate);
        }
    }
    if let Some((url, excluded)) = proxy(destination, is_plain, environment) {
        options = options.with_proxy_url(url).with_proxy_excludes(excluded);
    }
    Ok(options)
}

fn read_certificates(path: &Path) -> Result<Vec<Certificate>> {
    let certificates = Certificate::from_pem_bundle(&std::fs::read(path)?)?;
    ensure!(
        !certificates.is_empty(),
        "it has no certificate in PEM format"
    );
    Ok(certificates)
}

/// The URL of the proxy, and the hosts that are reached without it.
fn proxy(
    destination: &Destination,
    is_plain: bool,
    environment: Environment<'_>,
) -> Option<(String, String)> {
    if let Some(url) = &destination.proxy {
        return Some((url.clone(), IDENTITY_HOSTS.to_owned()));
    }
    let variable = |name: &str| {
        let value = environment(name).or_else(|| environment(&name.to_lowercase()));
        value.filter(|value| !value.is_empty())
    };
    let for_scheme = variable(if is_plain {
        "HTTP_PROXY"
    } else {
        "HTTPS_PROXY"
    });
    let Some(url) = for_scheme.or_else(|| variable("ALL_PROXY")) else {
        // Without a proxy in its options, the client would use this variable itself, also for the identity hosts.
        return Some((variable("HTTP_PROXY")?, ALL_HOSTS.to_owned()));
    };
    let excluded = variable("NO_PROXY").unwrap_or_default();
    Some((url, format!("{IDENTITY_HOSTS},{excluded}")))
}

/// The resolver of the C library does not work in a static program.
struct Names(AssertUnwindSafe<Resolver>);

impl std::fmt::Debug for Names {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Names")
    }
}

impl DnsResolver for Names {
    fn resolve(&self, host: &str) -> DnsFuture {
        let (resolver, host) = (self.0.0.clone(), host.to_owned());
        Box::pin(async move { Ok(resolver.lookup(&host).await?) })
    }
}
