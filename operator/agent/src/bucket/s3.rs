//! Amazon S3, and stores with the same API.

use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use mainstay_operator_api::backup::{S3AddressingStyle, S3Checksum, S3Destination};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::client::HttpConnector;
use object_store::{ClientOptions, ObjectStore};
use url::Url;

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

pub(super) fn open(
    destination: &S3Destination,
    access: &Access<'_>,
    options: ClientOptions,
    connector: impl HttpConnector,
) -> Result<Arc<dyn ObjectStore>> {
    let mut region = destination.region.clone();
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(&destination.bucket)
        // Not all stores support bulk deletion.
        .with_disable_bulk_delete(true)
        .with_client_options(options)
        .with_http_connector(connector);
    match access {
        Access::Secret(folder) => {
            builder = builder
                .with_access_key_id(read_text(&folder.join(S3Destination::ACCESS_KEY_ID))?)
                .with_secret_access_key(read_text(&folder.join(S3Destination::SECRET_ACCESS_KEY))?);
            let token_file = folder.join(S3Destination::SESSION_TOKEN);
            if token_file.exists() {
                builder = builder.with_token(read_text(&token_file)?);
            }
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
    if destination.checksum != Some(S3Checksum::None) {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    let is_in_host = destination.addressing_style == Some(S3AddressingStyle::VirtualHosted);
    builder = builder.with_virtual_hosted_style_request(is_in_host);
    if let Some(endpoint) = &destination.endpoint {
        builder = builder.with_endpoint(match is_in_host {
            true => with_bucket_in_host(endpoint, &destination.bucket)?,
            false => endpoint.clone(),
        });
    }
    let region = region.unwrap_or_else(|| DEFAULT_REGION.to_owned());
    let store = builder.with_region(region).build();
    Ok(Arc::new(store.context("the S3 destination is invalid")?))
}

fn with_bucket_in_host(endpoint: &str, bucket: &str) -> Result<String> {
    let mut url = Url::parse(endpoint).with_context(|| format!("{endpoint} is not a valid URL"))?;
    let Some(domain) = url.domain() else {
        bail!(
            "{endpoint} has an IP address, so the bucket cannot be in its host name: set addressingStyle to Path"
        );
    };
    let host = format!("{bucket}.{domain}");
    url.set_host(Some(&host))
        .with_context(|| format!("{host} is not a valid host name"))?;
    Ok(url.as_str().trim_end_matches('/').to_owned())
}
