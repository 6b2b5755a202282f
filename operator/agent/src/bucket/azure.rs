//! Azure Blob Storage.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use mainstay_operator_api::backup::AzureDestination;
use object_store::azure::{AzureConfigKey as Key, MicrosoftAzureBuilder};
use object_store::client::HttpConnector;
use object_store::{ClientOptions, ObjectStore};

use super::{Access, read_text};

/// Environment variables that Microsoft Entra Workload ID sets in a pod. Without them, the managed identity of the node is
/// used.
const IDENTITY: &[(&str, Key)] = &[
    ("AZURE_CLIENT_ID", Key::ClientId),
    ("AZURE_TENANT_ID", Key::AuthorityId),
    ("AZURE_FEDERATED_TOKEN_FILE", Key::FederatedTokenFile),
    ("AZURE_AUTHORITY_HOST", Key::AuthorityHost),
];

pub(super) fn open(
    destination: &AzureDestination,
    access: &Access<'_>,
    options: ClientOptions,
    connector: impl HttpConnector,
) -> Result<Arc<dyn ObjectStore>> {
    let mut builder = MicrosoftAzureBuilder::new()
        .with_account(&destination.account)
        .with_container_name(&destination.container)
        .with_client_options(options)
        .with_http_connector(connector);
    match access {
        Access::Secret(folder) => {
            let token_file = folder.join(AzureDestination::SAS_TOKEN);
            builder = match token_file.exists() {
                true => builder.with_config(Key::SasKey, read_text(&token_file)?),
                false => {
                    builder.with_access_key(read_text(&folder.join(AzureDestination::ACCESS_KEY))?)
                }
            };
        }
        Access::Pod(environment) => {
            for (variable, key) in IDENTITY {
                if let Some(value) = environment(variable) {
                    // Remove the slash at the end of the host: the client adds one.
                    builder = builder.with_config(*key, value.trim_end_matches('/'));
                }
            }
        }
    }
    if let Some(endpoint) = &destination.endpoint {
        builder = builder.with_endpoint(endpoint.trim_end_matches('/').to_owned());
    }
    let store = builder.build();
    Ok(Arc::new(store.context("the Azure destination is invalid")?))
}
