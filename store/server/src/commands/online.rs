//! The commands that are clients of a running cluster.

pub mod archive;
pub mod doctor;
pub mod download;
pub mod keys;
pub mod migrate;
pub mod replica;
pub mod store;
pub mod top;
pub mod usage;

use anyhow::Result;
use mainstay_client::Client;
use mainstay_connect::Server;

pub fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let outcome = runtime.block_on(work);
    // Do not wait for a name server.
    runtime.shutdown_background();
    outcome
}

/// Whether a member has refused the credentials or the permissions.
pub fn is_denied(error: &anyhow::Error) -> bool {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref());
    causes.any(mainstay_client::Error::is_denied)
}

async fn reach(server: &Server, store: Option<&str>) -> Result<Client> {
    let client = server.reach().await?;
    match store {
        Some(name) => store::visit(&client, name).await,
        None => Ok(client),
    }
}
