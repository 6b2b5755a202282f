//! Discovery through another cluster, the discovery service. The members register there under the discovery token, and
//! wait until the expected number of members has registered.
//!
//! ```text
//! /_etcd/registry/<token>/_config/size     the number of members
//! /_etcd/registry/<token>/members/<id>     a member: name=url,name=url
//! ```
//!
//! The members that register first form the cluster, up to the expected number. The create revisions of their keys
//! give the order. Members that register later exit with an error.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use mainstay_client::{Builder, Client, Error};
use mainstay_ids::MemberId;
use mainstay_raft::{InitialCluster, Peer};
use mainstay_transport::Resolver;
use tokio::time::sleep;

use crate::flags::cluster::Members;
use crate::settings::{Registry, Settings};

const PREFIX: &str = "/_etcd/registry";
/// Time between two reads of the registered members.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// After the first failure the pause is one second. It doubles with each further failure, at most this many times, as in
/// etcd.
const DOUBLINGS_MAX: u32 = 8;

/// Registers this member and returns the members of the initial cluster when all have registered.
pub async fn join(
    registry: &Registry,
    settings: &Settings,
    resolver: &Resolver,
) -> Result<Members> {
    let client = client_settings(registry, resolver)?;
    let id = own_id(registry, settings);
    let own_urls: Vec<String> = settings
        .initial_cluster
        .iter()
        .flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")))
        .collect();
    let mut registrar = Registrar {
        registry,
        client,
        endpoints: registry.endpoints.clone(),
        own_key: format!("{PREFIX}/{}/members/{id}", registry.token),
        own_urls: own_urls.join(","),
        is_registered: false,
        service: None,
    };
    let mut failures = 0_u32;
    loop {
        match registrar.attempt().await {
            Ok(registered) => {
                failures = 0;
                if let Some(members) = complete_list(&registered, &registrar.own_key)? {
                    tracing::info!(members, "discovery is complete");
                    return super::parse_discovered(&members);
                }
                sleep(POLL_INTERVAL).await;
            }
            Err(RegistryError::Permanent(reason)) => {
                bail!("failed to join discovery cluster ({reason})")
            }
            Err(RegistryError::Temporary(reason)) => {
                let pause = Duration::from_secs(1 << failures.min(DOUBLINGS_MAX));
                failures = failures.saturating_add(1);
                tracing::warn!(
                    reason,
                    ?pause,
                    "cannot use the discovery service; trying again"
                );
                sleep(pause).await;
            }
        }
    }
}

/// The id for the key of this member, computed from its URLs and the discovery token as in etcd.
fn own_id(registry: &Registry, settings: &Settings) -> MemberId {
    let own_entries = settings.initial_cluster.iter();
    let own_entries = own_entries.filter(|(name, _)| *name == settings.name);
    let peer = Peer {
        name: settings.name.clone(),
        peer_urls: own_entries.flat_map(|(_, urls)| urls.clone()).collect(),
        joining: false,
        lasting: false,
    };
    let cluster = InitialCluster {
        members: Vec::new(),
        token: registry.token.clone(),
    };
    cluster.member_id(&peer)
}

/// The registered members, oldest first, and the expected number of members.
struct Registrations {
    size: usize,
    /// Keys and values.
    members: Vec<(String, String)>,
}

enum RegistryError {
    Temporary(String),
    Permanent(&'static str),
}

impl From<Error> for RegistryError {
    fn from(error: Error) -> RegistryError {
        let wrong_password = mainstay_api::Error::AuthFailed.text();
        match error {
            Error::Refused { message, .. } if message == wrong_password => {
                RegistryError::Permanent(wrong_password)
            }
            error => RegistryError::Temporary(error.to_string()),
        }
    }
}

/// Registers this member and reads the registered members.
struct Registrar<'a> {
    registry: &'a Registry,
    client: Builder,
    /// In the order in which the next connection tries them.
    endpoints: Vec<String>,
    own_key: String,
    own_urls: String,
    is_registered: bool,
    /// The connection is reused until a request fails, because the service computes a password hash for each login.
    service: Option<Client>,
}

impl Registrar<'_> {
    /// Reads the size and the members, and registers this member if the cluster is not full.
    async fn attempt(&mut self) -> Result<Registrations, RegistryError> {
        let service = match self.service.take() {
            Some(service) => service,
            None => {
                let client = self.client.clone().endpoints(&self.endpoints);
                // An endpoint may accept connections and never respond. So the next attempt begins with another one.
                if !self.endpoints.is_empty() {
                    self.endpoints.rotate_left(1);
                }
                client.connect_to_first().await?
            }
        };
        let token = &self.registry.token;
        let size = read_size(&service, token).await?;
        let mut members = read_members(&service, token).await?;
        if !self.is_registered {
            let is_listed = members.iter().any(|(key, _)| *key == self.own_key);
            if !is_listed && members.len() >= size {
                return Err(RegistryError::Permanent("discovery: cluster is full"));
            }
            service.put(&self.own_key, self.own_urls.as_str()).await?;
            self.is_registered = true;
            members = read_members(&service, token).await?;
        }
        self.service = Some(service);
        Ok(Registrations { size, members })
    }
}

/// The initial cluster as `name=url,name=url`, or `None` while members are missing. Fails if this member registered too late.
fn complete_list(registered: &Registrations, own_key: &str) -> Result<Option<String>> {
    let Some(first_members) = registered.members.get(..registered.size) else {
        return Ok(None);
    };
    if !first_members.iter().any(|(key, _)| key == own_key) {
        bail!("failed to join discovery cluster (discovery: cluster is full)");
    }
    let values: Vec<&str> = first_members
        .iter()
        .map(|(_, value)| value.as_str())
        .collect();
    Ok(Some(values.join(",")))
}

/// All settings for a connection to the discovery service, except its endpoints.
fn client_settings(registry: &Registry, resolver: &Resolver) -> Result<Builder> {
    let mut builder = Client::builder()
        .resolver(resolver.clone())
        .connect_timeout(registry.dial_timeout)
        .deadline(registry.request_timeout);
    if let Some(files) = &registry.tls {
        builder = builder
            .open_tls(files.clone())
            .context("TLS with the discovery service")?;
    }
    if let Some((name, password)) = &registry.login {
        builder = builder.user(name, password);
    }
    Ok(builder)
}

async fn read_size(service: &Client, token: &str) -> Result<usize, RegistryError> {
    let key = format!("{PREFIX}/{token}/_config/size");
    let found = service.get(key).await?;
    let size = found.first();
    let size = size.ok_or(RegistryError::Permanent("discovery: size key not found"))?;
    let size = std::str::from_utf8(&size.value).ok();
    let size = size
        .and_then(|text| text.parse().ok())
        .filter(|size| *size > 0);
    size.ok_or(RegistryError::Permanent("discovery: size key is bad"))
}

async fn read_members(service: &Client, token: &str) -> Result<Vec<(String, String)>, Error> {
    let prefix = format!("{PREFIX}/{token}/members/");
    let mut found = service.get(prefix).prefix().await?.kvs;
    found.sort_by_key(|kv| kv.create_revision);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    let members = found.iter().map(|kv| (text(&kv.key), text(&kv.value)));
    // Ignore keys that were not written by a member.
    Ok(members.filter(|(_, value)| value.contains('=')).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registrations(size: usize, keys: &[&str]) -> Registrations {
        let member = |key: &&str| ((*key).to_owned(), format!("{key}=http://{key}:1"));
        Registrations {
            size,
            members: keys.iter().map(member).collect(),
        }
    }

    #[test]
    fn the_first_registered_members_form_the_cluster() {
        assert_eq!(complete_list(&registrations(2, &["a"]), "a").unwrap(), None);
        let list = "a=http://a:1,b=http://b:1";
        let full = complete_list(&registrations(2, &["a", "b", "c"]), "b").unwrap();
        assert_eq!(full.as_deref(), Some(list));
        let late = complete_list(&registrations(2, &["a", "b", "c"]), "c").unwrap_err();
        assert!(late.to_string().contains("cluster is full"), "{late}");
    }
}
