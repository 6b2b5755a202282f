//! Amazon S3, and stores with the same API.
//!
//! The name of the bucket is in the path of the URL, not in the host name, because all stores support this form.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use mainstay_operator_api::backup::S3Destination;
use object_store::ObjectStore;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::client::HttpConnector;

use super::{Access, read_text};

/// Environment variables that AWS sets in a pod with an identity: IAM roles for service accounts, or EKS Pod Identity.
/// Without them, the role of the node is used.
const IDENTITY: &[(&str, Key)] = &[
    ("AWS_ROLE_ARN", Key::RoleArn),
    ("AWS_ROLE_SESSION_NAME", Key::RoleSessionName),
    ("AWS_WEB_IDENTITY_TOKEN_FILE", Key::WebIdentityTokenFile),
    ("AWS_ENDPOINT_URL_STS", Key::StsEndpoint),
    (
        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
        Key::ContainerCredentialsRelativeUri,
    ),
    (
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        Key::ContainerCredentialsFullUri,
    ),
    (
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        Key::ContainerAuthorizationTokenFile,
    ),
];
/// The environment variable with the region of the Kubernetes cluster. AWS sets it in pods that have an identity.
const REGION: &str = "AWS_REGION";
const DEFAULT_REGION: &str = "us-east-1";

pub fn open(
    destination: &S3Destination,
    access: &Access<'_>,
    connector: impl HttpConnector,
) -> Result<Arc<dyn ObjectStore>> {
    let mut region = destination.region.clone();
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(&destination.bucket)
        // Not all stores support bulk deletion.
        .with_disable_bulk_delete(true)
        .with_http_connector(connector);
    match access {
        Access::Secret(folder) => {
            builder = builder
                .with_access_key_id(read_text(&folder.join(S3Destination::ACCESS_KEY_ID))?)
                .with_secret_access_key(read_text(&folder.join(S3Destination::SECRET_ACCESS_KEY))?);
        }
        Access::Pod(environment) => {
            region = region.or_else(|| environment(REGION));
            for (variable, key) in IDENTITY {
                if let Some(value) = environment(variable) {
                    builder = builder.with_config(*key, value);
                }
            }
        }
    }
    if let Some(endpoint) = &destination.endpoint {
        builder = builder
            .with_endpoint(endpoint)
            .with_allow_http(endpoint.starts_with("http://"));
    }
    let region = region.unwrap_or_else(|| DEFAULT_REGION.to_owned());
    let store = builder.with_region(region).build();
    Ok(Arc::new(store.context("the S3 destination is invalid")?))
}
