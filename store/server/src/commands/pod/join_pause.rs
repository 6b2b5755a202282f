//! No member joins while `shrink` runs, or soon after it. Its pod may be about to go away, and would leave a dead voter.
//!
//! The pause is a lease with a fixed ID. `shrink` holds it before it reads the members, and a new member looks for it after it
//! was added. So at least one of them notices the other.

use std::time::Duration;

use anyhow::{Result, ensure};
use mainstay_client::{Client, Error, Lease};

const LEASE: i64 = i64::from_be_bytes(*b"shrinkms");
/// The time that Helm or Argo CD has to delete the pods.
const TTL: Duration = Duration::from_secs(30);

/// The pause ends some time after the result is dropped.
pub async fn begin(client: &Client) -> Result<Option<Lease>> {
    if client.lease_info(LEASE).await?.is_none() {
        match client.grant_lease_with_id(LEASE, TTL).await {
            // A full store grants no lease, but a rollback must still work.
            Err(error @ Error::Refused { .. }) => {
                eprintln!("warning: cannot keep new members from joining: {error}");
                return Ok(None);
            }
            granted => granted?,
        }
    }
    Ok(Some(client.adopt_lease(LEASE).await?))
}

pub async fn check_over(client: &Client) -> Result<()> {
    let is_over = client.lease_info(LEASE).await?.is_none();
    ensure!(is_over, "replicaCount has just been lowered");
    Ok(())
}
