//! Google Cloud Storage.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use mainstay_operator_api::backup::GcsDestination;
use object_store::client::HttpConnector;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{ClientOptions, ObjectStore};

use super::{Access, read_text};

/// Without a Secret, Google's metadata server provides an access token. On GKE with Workload Identity, the token is for the
/// service account of the pod. Otherwise it is for the service account of the node.
pub(super) fn open(
    destination: &GcsDestination,
    access: &Access<'_>,
    options: ClientOptions,
    connector: impl HttpConnector,
) -> Result<Arc<dyn ObjectStore>> {
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(&destination.bucket)
        .with_client_options(options)
        .with_http_connector(connector);
    if let Access::Secret(folder) = access {
        let key = read_text(&folder.join(GcsDestination::KEY_FILE))?;
        builder = builder.with_service_account_key(key);
    }
    if let Some(endpoint) = &destination.endpoint {
        builder = builder.with_base_url(endpoint.trim_end_matches('/'));
    }
    let store = builder.build();
    Ok(Arc::new(store.context("the GCS destination is invalid")?))
}
