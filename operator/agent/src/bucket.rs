//! Access to buckets in clouds.
//!
//! If the destination has a Secret, the agent uses only the credentials in the Secret. Otherwise it uses the identity of the pod.
//! Clouds provide this identity in environment variables and token files, or through a metadata server.
//!
//! The agent reads only the environment variables of this identity, those of a proxy, and `AWS_REGION`. So a variable such as
//! `AWS_ENDPOINT_URL` cannot change where a snapshot is stored.

mod azure;
mod gcs;
mod s3;

use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, bail};
use mainstay_bucket::{Bucket, Clients, Environment, network};
use mainstay_operator_api::backup::{
    AzureDestination, Credentials, Destination, GcsDestination, S3Checksum, S3Destination,
};
use object_store::client::HttpConnector;
use object_store::{ClientOptions, ObjectStore};

use super::read_text;

const CA: &str = "ca.crt";
const SECRET_FILES: [&str; 7] = [
    CA,
    S3Destination::ACCESS_KEY_ID,
    S3Destination::SECRET_ACCESS_KEY,
    S3Destination::SESSION_TOKEN,
    GcsDestination::KEY_FILE,
    AzureDestination::ACCESS_KEY,
    AzureDestination::SAS_TOKEN,
];

/// The credentials for a bucket.
enum Access<'a> {
    /// The directory of a mounted Secret.
    Secret(&'a Path),
    /// The identity of the pod, from its environment variables.
    Pod(Environment<'a>),
}

/// Returns `None` if the destination is not a bucket. If the destination has a Secret, `secret_dir` is where the Secret
/// is mounted.
pub fn open(destination: &Destination, secret_dir: &Path) -> Result<Option<Bucket>> {
    let secret = match destination.credentials() {
        None => return Ok(None),
        Some(Credentials::Secret { .. }) => Some(secret_dir.to_owned()),
        Some(Credentials::Pod) => {
            tracing::info!("the destination has no credentialsSecret: using the pod's identity");
            None
        }
    };
    let files = Vec::from_iter(
        secret
            .iter()
            .flat_map(|dir| SECRET_FILES.map(|name| dir.join(name))),
    );
    let own = destination.clone();
    Bucket::new(destination.prefix().unwrap_or_default(), files, move || {
        clients(&own, secret.as_deref())
    })
    .map(Some)
}

fn clients(destination: &Destination, secret: Option<&Path>) -> Result<Clients> {
    let environment = |name: &str| std::env::var(name).ok();
    let access = secret.map_or(Access::Pod(&environment), Access::Secret);
    let connector = network::Connector {
        private_ca: secret.map(|dir| dir.join(CA)).filter(|ca| ca.exists()),
    };
    let options = options(destination, &environment)?;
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
    Ok(Clients {
        store: open(destination)?,
        without_checksums,
    })
}

fn options(destination: &Destination, environment: Environment<'_>) -> Result<ClientOptions> {
    network::options(
        destination.endpoint(),
        destination.proxy.as_deref(),
        environment,
    )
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
