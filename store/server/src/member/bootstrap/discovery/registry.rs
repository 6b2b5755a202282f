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
use mainstay_api::Error;
use mainstay_proto::etcdserverpb::{
    AuthenticateRequest, PutRequest, RangeRequest, auth_client::AuthClient, kv_client::KvClient,
};
use mainstay_raft::{InitialCluster, Peer};
use mainstay_transport::{ClientTls, Resolver};
use tokio::time::{sleep, timeout};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;

use crate::dial;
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
    let tls = registry.tls.as_ref();
    let tls = tls.map(|files| ClientTls::open(files, &[b"h2"]));
    let id = own_id(registry, settings);
    let own_urls: Vec<String> = settings
        .initial_cluster
        .iter()
        .flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")))
        .collect();
    let mut registrar = Registrar {
        registry,
        resolver,
        tls: tls.transpose().context("TLS with the discovery service")?,
        own_key: format!("{PREFIX}/{}/members/{id:x}", registry.token),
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
fn own_id(registry: &Registry, settings: &Settings) -> u64 {
    let own_entries = settings.initial_cluster.iter();
    let own_entries = own_entries.filter(|(name, _)| *name == settings.name);
    let peer = Peer {
        name: settings.name.clone(),
        peer_urls: own_entries.flat_map(|(_, urls)| urls.clone()).collect(),
        joining: false,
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

impl RegistryError {
    fn timed_out() -> RegistryError {
        RegistryError::Temporary("the discovery service did not respond in time".to_owned())
    }
}

/// Registers this member and reads the registered members.
struct Registrar<'a> {
    registry: &'a Registry,
    resolver: &'a Resolver,
    tls: Option<ClientTls>,
    own_key: String,
    own_urls: String,
    is_registered: bool,
    /// The connection is reused until a request fails, because the service computes a password hash for each login.
    service: Option<Service>,
}

impl Registrar<'_> {
    /// Reads the size and the members, and registers this member if the cluster is not full.
    async fn attempt(&mut self) -> Result<Registrations, RegistryError> {
        let mut service = match self.service.take() {
            Some(service) => service,
            None => Service::open(self.registry, self.tls.as_ref(), self.resolver).await?,
        };
        let token = &self.registry.token;
        let size = service.size(token).await?;
        let mut members = service.members(token).await?;
        if !self.is_registered {
            let is_listed = members.iter().any(|(key, _)| *key == self.own_key);
            if !is_listed && members.len() >= size {
                return Err(RegistryError::Permanent("discovery: cluster is full"));
            }
            service.register(&self.own_key, &self.own_urls).await?;
            self.is_registered = true;
            members = service.members(token).await?;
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

/// A connection to the discovery service, with the token from the login if `--discovery-user` is set.
struct Service {
    kv: KvClient<Channel>,
    auth_token: Option<MetadataValue<tonic::metadata::Ascii>>,
    request_timeout: Duration,
}

impl Service {
    async fn open(
        registry: &Registry,
        tls: Option<&ClientTls>,
        resolver: &Resolver,
    ) -> Result<Service, RegistryError> {
        let mut last_error = "no endpoint is set".to_owned();
        for url in &registry.endpoints {
            let limit = registry.dial_timeout;
            match dial::channel(url, tls.cloned(), limit, resolver.clone()).await {
                Ok(channel) => return Service::log_in(registry, channel).await,
                Err(error) => last_error = format!("{error:#}"),
            }
        }
        Err(RegistryError::Temporary(last_error))
    }

    async fn log_in(registry: &Registry, channel: Channel) -> Result<Service, RegistryError> {
        let mut auth_token = None;
        if let Some((name, password)) = registry.login.clone() {
            let mut auth = AuthClient::new(channel.clone());
            let response = auth.authenticate(AuthenticateRequest { name, password });
            let response = timeout(registry.request_timeout, response).await;
            auth_token = match response.map_err(|_| RegistryError::timed_out())? {
                Ok(response) => {
                    let token = MetadataValue::try_from(response.into_inner().token);
                    let token = token.map_err(|_| "discovery: the auth token from the discovery service is not ASCII text");
                    Some(token.map_err(RegistryError::Permanent)?)
                }
                // The service has authentication disabled, so requests need no token.
                Err(status) if status.message() == Error::AuthNotEnabled.text() => None,
                Err(status) if status.message() == Error::AuthFailed.text() => {
                    return Err(RegistryError::Permanent(Error::AuthFailed.text()));
                }
                Err(status) => return Err(RegistryError::Temporary(status.to_string())),
            };
        }
        Ok(Service {
            kv: KvClient::new(channel),
            auth_token,
            request_timeout: registry.request_timeout,
        })
    }

    fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        if let Some(token) = &self.auth_token {
            request.metadata_mut().insert("token", token.clone());
        }
        request
    }

    async fn size(&mut self, token: &str) -> Result<usize, RegistryError> {
        let key = format!("{PREFIX}/{token}/_config/size");
        let range = self.request(RangeRequest {
            key: key.into(),
            ..RangeRequest::default()
        });
        let found = within(self.request_timeout, self.kv.range(range)).await?;
        let found = found.into_inner().kvs;
        let size = found.first();
        let size = size.ok_or(RegistryError::Permanent("discovery: size key not found"))?;
        let size = std::str::from_utf8(&size.value).ok();
        let size = size
            .and_then(|text| text.parse().ok())
            .filter(|size| *size > 0);
        size.ok_or(RegistryError::Permanent("discovery: size key is bad"))
    }

    async fn members(&mut self, token: &str) -> Result<Vec<(String, String)>, RegistryError> {
        // `0` is the next character after `/` in ASCII, so the range has all keys that begin with `.../members/`.
        let range = self.request(RangeRequest {
            key: format!("{PREFIX}/{token}/members/").into(),
            range_end: format!("{PREFIX}/{token}/members0").into(),
            ..RangeRequest::default()
        });
        let found = within(self.request_timeout, self.kv.range(range)).await?;
        let mut found = found.into_inner().kvs;
        found.sort_by_key(|kv| kv.create_revision);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        let members = found.iter().map(|kv| (text(&kv.key), text(&kv.value)));
        // Ignore keys that were not written by a member.
        Ok(members.filter(|(_, value)| value.contains('=')).collect())
    }

    async fn register(&mut self, key: &str, urls: &str) -> Result<(), RegistryError> {
        let put = self.request(PutRequest {
            key: key.to_owned().into(),
            value: urls.to_owned().into(),
            ..PutRequest::default()
        });
        within(self.request_timeout, self.kv.put(put)).await?;
        Ok(())
    }
}

async fn within<T, E: std::fmt::Display>(
    limit: Duration,
    call: impl Future<Output = Result<T, E>>,
) -> Result<T, RegistryError> {
    match timeout(limit, call).await {
        Ok(response) => response.map_err(|error| RegistryError::Temporary(error.to_string())),
        Err(_) => Err(RegistryError::timed_out()),
    }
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
