//! Clients with which the controllers access the keys and users of clusters.
//!
//! A client is reused until its Secrets, its user or its cluster change. It connects to the client Service, so any ready
//! member serves it.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use mainstay_client::access::AuthStatus;
use mainstay_client::stores::Store;
use mainstay_client::{Client, TlsPem};
use mainstay_operator_act::labels::CLIENT_PORT;
use mainstay_operator_act::render::ClusterInfo;
use mainstay_operator_act::render::Settings;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::secret::PasswordRef;
use mainstay_operator_api::{MainstayCluster, MainstayUser};
use parking_lot::Mutex;

/// The data keys of a TLS Secret.
const FILES: [&str; 3] = ["ca.crt", "tls.crt", "tls.key"];

/// The largest response that is accepted from a cluster, in bytes. Tenants control the values, and possibly the server.
const RESPONSE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The reason in the conditions of users, roles and key sets of a hibernated cluster. Like the cluster itself, these resources
/// count as ready during the hibernation.
pub const HIBERNATED: &str = "ClusterHibernated";
pub const AUTH_DISABLED: &str = "AuthDisabled";
pub const STANDBY: &str = "ClusterStandby";
const UNAVAILABLE: &str = "ClusterUnavailable";

/// The reason for a resource that needs authentication, while its cluster has none. If the spec enables authentication, the
/// resource only has to wait. Its reason must say so, because Argo CD stops a sync at a reason that needs a person.
pub fn without_auth(cluster: &MainstayCluster) -> SessionError {
    let name = cluster.name_any();
    if cluster.spec.auth.as_ref().is_some_and(|auth| auth.enabled) {
        let message = format!("MainstayCluster {name} has not enabled authentication yet");
        return SessionError::new(UNAVAILABLE, message);
    }
    let message =
        format!("MainstayCluster {name} has authentication disabled: enable it in spec.auth");
    SessionError::new(AUTH_DISABLED, message)
}

/// The URL of the client Service of a cluster.
pub fn endpoint(namespace: &str, cluster: &str) -> String {
    format!("https://{cluster}-client.{namespace}.svc:{CLIENT_PORT}")
}

/// The user with which a controller connects.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Identity {
    /// The user `root`.
    Operator,
    /// The `MainstayUser` of this name in the same namespace.
    User(String),
}

/// A client for a cluster.
#[derive(Clone)]
pub struct Session {
    pub client: Client,
    /// Whether authentication is enabled, and the revision of users and roles.
    pub auth: AuthStatus,
    pub cluster: Arc<MainstayCluster>,
    /// Changes when the client is replaced. Watches of the old client must then be started again.
    pub generation: u64,
    /// Shared by the sessions with this client.
    pub stores: Arc<tokio::sync::Mutex<StoreList>>,
}

impl Session {
    /// When the restore began from which the cluster has its data.
    pub fn restored_at(&self) -> Option<Timestamp> {
        Some(self.cluster.status.as_ref()?.restored_at.as_ref()?.0)
    }
}

/// The last list of the stores of a cluster.
#[derive(Default)]
pub struct StoreList {
    pub stores: Vec<Store>,
    pub read_at: Option<Instant>,
}

/// Why no client could be created. The reconcile is retried later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SessionError {
    /// The reason to report in the status condition of the caller's resource.
    pub reason: &'static str,
    pub message: String,
}

impl SessionError {
    fn new(reason: &'static str, message: impl Into<String>) -> SessionError {
        let message = message.into();
        SessionError { reason, message }
    }

    fn api_error(what: &str, error: &kube::Error) -> SessionError {
        SessionError::new("ApiServer", format!("{what} cannot be read: {error}"))
    }
}

/// Namespace, cluster and user.
type ClientKey = (String, String, Identity);

pub struct Sessions {
    kube: kube::Client,
    settings: Settings,
    clients: Mutex<HashMap<ClientKey, CachedClient>>,
    /// The number of clients that were created.
    created_count: AtomicU64,
}

#[derive(Clone)]
struct CachedClient {
    /// A copy of [`Credentials::versions`]. If one of them changes, the client is replaced.
    versions: Vec<String>,
    generation: u64,
    client: Client,
    stores: Arc<tokio::sync::Mutex<StoreList>>,
}

/// The credentials of a client, and the versions of the objects from which they come.
struct Credentials {
    tls: TlsPem,
    login: Option<(String, String)>,
    versions: Vec<String>,
}

impl Sessions {
    pub fn new(kube: kube::Client, settings: Settings) -> Sessions {
        Sessions {
            kube,
            settings,
            clients: Mutex::default(),
            created_count: AtomicU64::default(),
        }
    }

    /// Returns a client for the cluster. First reads the cluster, the user and their Secrets from the API server.
    ///
    /// # Errors
    /// [`SessionError`], with the reason for the condition of the caller's resource.
    pub async fn open(
        &self,
        namespace: &str,
        cluster: &str,
        identity: &Identity,
    ) -> Result<Session, SessionError> {
        let reader = NamespaceReader {
            sessions: self,
            namespace,
        };
        let found = reader.cluster(cluster).await?;
        if found
            .status
            .as_ref()
            .is_some_and(|status| status.is_standby())
        {
            let message = format!("MainstayCluster {cluster} is a standby: waiting until it opens");
            return Err(SessionError::new(STANDBY, message));
        }
        self.connect(reader, found, identity).await
    }

    /// Like [`Sessions::open`] for the operator, but also for a standby, whose other stores may still serve their tenants.
    pub async fn open_as_host(
        &self,
        namespace: &str,
        cluster: &str,
    ) -> Result<Session, SessionError> {
        let reader = NamespaceReader {
            sessions: self,
            namespace,
        };
        let cluster = reader.cluster(cluster).await?;
        self.connect(reader, cluster, &Identity::Operator).await
    }

    async fn connect(
        &self,
        reader: NamespaceReader<'_>,
        cluster: MainstayCluster,
        identity: &Identity,
    ) -> Result<Session, SessionError> {
        let (namespace, cluster) = (reader.namespace, Arc::new(cluster));
        let root = reader.certificate_of_root(&cluster).await?;
        let credentials = match identity {
            Identity::Operator => root,
            Identity::User(name) => reader.credentials(&cluster, name, root).await?,
        };
        let CachedClient {
            client,
            generation,
            stores,
            ..
        } = self.client(&reader, &cluster, identity, credentials)?;
        // This request needs no authentication.
        let status = client.access().status().await;
        let status =
            status.map_err(|error| SessionError::new("StoreUnreachable", error.to_string()))?;
        if *identity != Identity::Operator && !status.enabled {
            // Refuse this identity. The client of a user with a password uses the certificate of root for TLS, and it skips
            // the login while authentication is disabled. If somebody enables authentication later, the server could identify
            // the client by that certificate, and the client would act as root.
            let name = cluster.name_any();
            // Drop the client: it may have cached that no login is needed.
            let key = (namespace.to_owned(), name.clone(), identity.clone());
            self.clients.lock().remove(&key);
            return Err(without_auth(&cluster));
        }
        Ok(Session {
            client,
            auth: status,
            cluster,
            generation,
            stores,
        })
    }

    /// Drops the clients of a deleted cluster.
    pub fn forget(&self, namespace: &str, cluster: &str) {
        let mut clients = self.clients.lock();
        clients.retain(|(key_namespace, name, _), _| key_namespace != namespace || name != cluster);
    }

    fn client(
        &self,
        reader: &NamespaceReader<'_>,
        cluster: &MainstayCluster,
        identity: &Identity,
        credentials: Credentials,
    ) -> Result<CachedClient, SessionError> {
        let name = cluster.name_any();
        let key = (reader.namespace.to_owned(), name.clone(), identity.clone());
        let mut clients = self.clients.lock();
        if let Some(cached) = clients.get(&key)
            && cached.versions == credentials.versions
        {
            return Ok(cached.clone());
        }
        let generation = self.created_count.fetch_add(1, Ordering::Relaxed);
        let builder = Client::builder()
            .endpoint(endpoint(reader.namespace, &name))
            .tls_pem(credentials.tls)
            .max_response_bytes(RESPONSE_BYTES_MAX);
        let builder = match credentials.login {
            Some((name, password)) => builder.user(name, password),
            None => builder,
        };
        let client = builder.build();
        let client =
            client.map_err(|error| SessionError::new("SecretInvalid", error.to_string()))?;
        let new = CachedClient {
            versions: credentials.versions,
            generation,
            client,
            stores: Arc::default(),
        };
        clients.insert(key, new.clone());
        Ok(new)
    }
}

struct NamespaceReader<'a> {
    sessions: &'a Sessions,
    namespace: &'a str,
}

impl NamespaceReader<'_> {
    async fn cluster(&self, name: &str) -> Result<MainstayCluster, SessionError> {
        let api: Api<MainstayCluster> = Api::namespaced(self.sessions.kube.clone(), self.namespace);
        let found = api.get_opt(name).await;
        let found = found.map_err(|error| SessionError::api_error("the cluster", &error))?;
        let Some(cluster) = found else {
            let message = format!("there is no MainstayCluster {name}: create it");
            return Err(SessionError::new("ClusterMissing", message));
        };
        let conditions = cluster.status.iter().flat_map(|status| &status.conditions);
        let mut conditions = conditions.into_iter();
        let available = conditions.find(|condition| condition.type_ == "Available");
        match available {
            Some(available) if available.status == "True" => Ok(cluster),
            Some(available) if available.reason == Reason::Hibernated.to_string() => {
                let message =
                    format!("MainstayCluster {name} is hibernated: waiting until it is woken");
                Err(SessionError::new(HIBERNATED, message))
            }
            _ => {
                let message = format!("MainstayCluster {name} is not available");
                Err(SessionError::new(UNAVAILABLE, message))
            }
        }
    }

    async fn certificate_of_root(
        &self,
        cluster: &MainstayCluster,
    ) -> Result<Credentials, SessionError> {
        let name = cluster.name_any();
        let info = ClusterInfo {
            name: &name,
            namespace: self.namespace,
            uid: "",
            annotations: cluster.annotations(),
            spec: &cluster.spec,
            settings: &self.sessions.settings,
        };
        let secret = self.secret(&info.secrets().operator).await?;
        Ok(Credentials {
            tls: pem(&secret)?,
            login: None,
            versions: vec![cluster.uid().unwrap_or_default(), version(&secret)],
        })
    }

    /// Uses the certificate of the user if it has one, otherwise its password.
    async fn credentials(
        &self,
        cluster: &MainstayCluster,
        name: &str,
        root: Credentials,
    ) -> Result<Credentials, SessionError> {
        let api: Api<MainstayUser> = Api::namespaced(self.sessions.kube.clone(), self.namespace);
        let found = api.get_opt(name).await;
        let found = found.map_err(|error| SessionError::api_error("the user", &error))?;
        let Some(user) = found else {
            let message = format!("there is no MainstayUser {name}: create it");
            return Err(SessionError::new("UserMissing", message));
        };
        let cluster_of_user = &user.spec.cluster;
        if *cluster_of_user != cluster.name_any() {
            let message =
                format!("MainstayUser {name} belongs to MainstayCluster {cluster_of_user}");
            return Err(SessionError::new("UserMissing", message));
        }
        let conditions = user.status.iter().flat_map(|status| &status.conditions);
        if !conditions
            .into_iter()
            .any(|condition| condition.type_ == "Ready" && condition.status == "True")
        {
            let message = format!("MainstayUser {name} is not ready: see its conditions");
            return Err(SessionError::new("UserNotReady", message));
        }
        let mut versions = root.versions.clone();
        versions.extend(user.uid());
        versions.push(user.user_name().to_owned());
        if let Some(certificate) = &user.spec.certificate {
            let secret = self.secret(&certificate.secret_name).await?;
            versions.push(version(&secret));
            return Ok(Credentials {
                tls: pem(&secret)?,
                login: None,
                versions,
            });
        }
        let Some(password) = &user.spec.password else {
            let message = format!("MainstayUser {name} has neither password nor certificate");
            return Err(SessionError::new("UserNotReady", message));
        };
        let secret = self.secret(&password.secret.name).await?;
        let Some(text) = password.secret.read(&secret) else {
            let PasswordRef { name, key } = &password.secret;
            let message = format!("the Secret {name} has no text under the key {key}");
            return Err(SessionError::new("SecretMissing", message));
        };
        versions.push(version(&secret));
        Ok(Credentials {
            tls: root.tls,
            login: Some((user.user_name().to_owned(), text.to_owned())),
            versions,
        })
    }

    async fn secret(&self, name: &str) -> Result<Secret, SessionError> {
        let api: Api<Secret> = Api::namespaced(self.sessions.kube.clone(), self.namespace);
        let found = api.get_opt(name).await;
        let found = found.map_err(|error| SessionError::api_error("a Secret", &error))?;
        found
            .ok_or_else(|| SessionError::new("SecretMissing", format!("there is no Secret {name}")))
    }
}

fn pem(secret: &Secret) -> Result<TlsPem, SessionError> {
    let data = secret.data.clone().unwrap_or_default();
    let part = |key: &str| {
        let found = data.get(key).map(|bytes| bytes.0.clone());
        let name = secret.name_any();
        found.ok_or_else(|| {
            SessionError::new("SecretMissing", format!("the Secret {name} lacks {key}"))
        })
    };
    let [bundle, certificate, key] = FILES;
    Ok(TlsPem {
        trusted_ca: part(bundle)?,
        certificate: part(certificate)?,
        key: part(key)?,
    })
}

/// Identifies the version of a Secret.
fn version(secret: &Secret) -> String {
    let uid = secret.uid().unwrap_or_default();
    format!("{uid}/{}", secret.resource_version().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn authentication_that_is_about_to_be_enabled_is_not_called_disabled() {
        let secret = json!({"name": "root"});
        for (auth, reason) in [
            (json!(null), AUTH_DISABLED),
            (
                json!({"enabled": false, "rootSecret": secret}),
                AUTH_DISABLED,
            ),
            (json!({"rootSecret": secret}), UNAVAILABLE),
        ] {
            let spec = serde_json::from_value(json!({"auth": auth})).unwrap();
            let cluster = MainstayCluster::new("db", spec);
            assert_eq!(without_auth(&cluster).reason, reason, "{auth}");
        }
    }
}
