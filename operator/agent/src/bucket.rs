//! Access to buckets in clouds.
//!
//! If the destination has a Secret, the agent uses only the credentials in the Secret. Otherwise it uses the identity of the pod.
//! Clouds provide this identity in environment variables and token files, or through a metadata server.
//!
//! The agent reads only the environment variables of this identity, and `AWS_REGION`. So a variable such as `AWS_ENDPOINT_URL`
//! cannot change where a snapshot is stored.

mod azure;
mod connector;
mod gcs;
mod s3;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, bail};
use mainstay_operator_api::backup::{Credentials, Destination};
use object_store::ObjectStore;
use object_store::client::HttpConnector;

use super::read_text;
use connector::Connector;

/// The credentials for a bucket.
pub enum Access<'a> {
    /// The directory of a mounted Secret.
    Secret(&'a Path),
    /// The identity of the pod, from its environment variables.
    Pod(&'a dyn Fn(&str) -> Option<String>),
}

/// Returns `None` if the destination is not a bucket. If the destination has a Secret, `secret_dir` is where the Secret is
/// mounted.
pub fn open(destination: &Destination, secret_dir: &Path) -> Result<Option<Arc<dyn ObjectStore>>> {
    let environment = |name: &str| std::env::var(name).ok();
    let (access, ca) = match destination.credentials() {
        None => return Ok(None),
        Some(Credentials::Secret { .. }) => {
            (Access::Secret(secret_dir), Some(secret_dir.join("ca.crt")))
        }
        Some(Credentials::Pod) => {
            tracing::info!("the destination has no credentialsSecret: using the pod's identity");
            (Access::Pod(&environment), None)
        }
    };
    let connector = Connector::new(ca.filter(|ca: &PathBuf| ca.exists()))?;
    connect(destination, &access, connector).map(Some)
}

fn connect(
    destination: &Destination,
    access: &Access<'_>,
    connector: impl HttpConnector,
) -> Result<Arc<dyn ObjectStore>> {
    if let Some(s3) = &destination.s3 {
        return s3::open(s3, access, connector);
    }
    if let Some(gcs) = &destination.gcs {
        return gcs::open(gcs, access, connector);
    }
    if let Some(azure) = &destination.azure {
        return azure::open(azure, access, connector);
    }
    bail!("the destination is not a bucket")
}

#[cfg(test)]
mod tests;
