//! The commands that are clients of a running cluster.

pub mod archive;
pub mod doctor;
pub mod download;
pub mod keys;
pub mod migrate;
pub mod store;
pub mod top;
pub mod usage;

use std::io::{self, ErrorKind};

use anyhow::{Result, anyhow};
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

/// For a command whose output may go to `head`.
pub fn print(work: impl Future<Output = Result<()>>) -> Result<()> {
    match block_on(work) {
        Err(error) if error.downcast_ref().map(io::Error::kind) == Some(ErrorKind::BrokenPipe) => {
            Ok(())
        }
        outcome => outcome.map_err(|error| anyhow!(mainstay_bucket::describe(&error))),
    }
}

async fn reach(server: &Server, store: Option<&str>) -> Result<Client> {
    let client = server.reach().await?;
    match store {
        Some(name) => store::visit(&client, name).await,
        None => Ok(client),
    }
}
