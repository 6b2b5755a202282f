//! Access to buckets in clouds.
//!
//! If the destination has a Secret, only its credentials are used. Otherwise the identity of the pod is used: clouds describe
//! it in environment variables and token files, or in a metadata server. Apart from the variables of this identity and
//! `AWS_REGION`, no environment variables are read. So a variable such as `AWS_ENDPOINT_URL` cannot change where a snapshot is
//! stored.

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

use super::text;
use connector::Connector;

/// The credentials for a bucket.
pub enum Access<'a> {
    /// The directory of a mounted Secret.
    Secret(&'a Path),
    /// The identity of the pod, from its environment variables.
    Pod(&'a dyn Fn(&str) -> Option<String>),
}

/// `None` if the destination is not a bucket. `secret` is the directory where its Secret is mounted, if it has one.
pub fn open(destination: &Destination, secret: &Path) -> Result<Option<Arc<dyn ObjectStore>>> {
    let environment = |name: &str| std::env::var(name).ok();
    let (access, ca) = match destination.credentials() {
        None => return Ok(None),
        Some(Credentials::Secret { .. }) => (Access::Secret(secret), Some(secret.join("ca.crt"))),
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
