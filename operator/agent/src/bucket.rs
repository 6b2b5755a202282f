//! Access to buckets in clouds.
//!
//! If the destination has a Secret, the agent uses only the credentials in the Secret. Otherwise it uses the identity of the pod.
//! Clouds provide this identity in environment variables and token files, or through a metadata server.
//!
//! The agent reads only the environment variables of this identity, those of a proxy, and `AWS_REGION`. So a variable such as
//! `AWS_ENDPOINT_URL` cannot change where a snapshot is stored.

mod azure;
mod gcs;
mod network;
mod s3;
mod upload;

use std::path::Path;
use std::pin::pin;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use mainstay_operator_api::backup::{Credentials, Destination, S3Checksum};
use object_store::client::HttpConnector;
use object_store::path::Path as Key;
use object_store::{ClientOptions, ObjectStore};

use super::read_text;

/// Reads an environment variable.
type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The credentials for a bucket.
enum Access<'a> {
    /// The directory of a mounted Secret.
    Secret(&'a Path),
    /// The identity of the pod, from its environment variables.
    Pod(Environment<'a>),
}

/// A bucket of any cloud.
#[derive(Debug)]
pub struct Bucket {
    pub store: Arc<dyn ObjectStore>,
    /// The start of all keys. It can be empty.
    pub prefix: Key,
    /// The same bucket, for stores that refuse checksums. `None` if the destination says whether to send them.
    without_checksums: Option<Arc<dyn ObjectStore>>,
}

impl Bucket {
    /// Returns `None` if the destination is not a bucket. If the destination has a Secret, `secret_dir` is where the Secret
    /// is mounted.
    pub fn open(destination: &Destination, secret_dir: &Path) -> Result<Option<Bucket>> {
        let environment = |name: &str| std::env::var(name).ok();
        let (access, ca) = match destination.credentials() {
            None => return Ok(None),
            Some(Credentials::Secret { .. }) => {
                (Access::Secret(secret_dir), Some(secret_dir.join("ca.crt")))
            }
            Some(Credentials::Pod) => {
                tracing::info!(
                    "the destination has no credentialsSecret: using the pod's identity"
                );
                (Access::Pod(&environment), None)
            }
        };
        let connector = network::Connector {
            private_ca: ca.filter(|ca| ca.exists()),
        };
        let options = network::options(destination, &environment)?;
        let open = |destination: &Destination| {
            connect(destination, &access, options.clone(), connector.clone())
        };
        let mut plain = destination.clone();
        let without_checksums = match &mut plain.s3 {
            Some(s3) if s3.checksum.is_none() && s3.endpoint.is_some() => {
                s3.checksum = Some(S3Checksum::None);
                Some(open(&plain)?)
            }
            _ => None,
        };
        Ok(Some(Bucket {
            store: open(destination)?,
            prefix: parse_key(destination.prefix().unwrap_or_default().trim_matches('/'))?,
            without_checksums,
        }))
    }

    /// The key of the object with this name below the prefix.
    pub fn key(&self, name: &str) -> Result<Key> {
        Ok(self
            .prefix
            .parts()
            .chain(parse_key(name)?.parts())
            .collect())
    }

    /// Stores a file. Fails if `stop` resolves while the data is being sent.
    pub async fn upload(&self, key: &Key, from: &Path, stop: impl Future) -> Result<()> {
        let mut stop = pin!(stop);
        let sent = upload::upload(&*self.store, key, from, &mut stop).await;
        match (sent, &self.without_checksums) {
            (Err(error), Some(store)) if s3::refuses_checksums(&error) => {
                tracing::warn!("the store refuses checksums; sending none: {error:#}");
                upload::upload(&**store, key, from, stop).await
            }
            (sent, _) => sent,
        }
    }

    #[cfg(test)]
    pub fn in_memory(prefix: &str) -> Bucket {
        Bucket {
            store: Arc::new(object_store::memory::InMemory::new()),
            prefix: prefix.into(),
            without_checksums: None,
        }
    }
}

fn parse_key(text: &str) -> Result<Key> {
    Key::parse(text).with_context(|| format!("{text:?} is not a valid object key"))
}

/// Tests pass a connector that sends all requests to a local server.
fn connect(
    destination: &Destination,
    access: &Access<'_>,
    options: ClientOptions,
    connector: impl HttpConnector,
) -> Result<Arc<dyn ObjectStore>> {
    if let Some(s3) = &destination.s3 {
        return s3::open(s3, access, options, connector);
    }
    if let Some(gcs) = &destination.gcs {
        return gcs::open(gcs, access, options, connector);
    }
    if let Some(azure) = &destination.azure {
        return azure::open(azure, access, options, connector);
    }
    bail!("the destination is not a bucket")
}

#[cfg(test)]
mod tests;
