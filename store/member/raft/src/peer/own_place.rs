//! Whether this process is the one that the other members reach at this member's URL.
//!
//! A copy of a data directory has the ids of its member, and knows the URLs of the real cluster. If it connected to them, it
//! could win an election, and write to that cluster. So a process connects to nobody before its place is confirmed
//! (`membership/own_urls.rs`).

use std::sync::Arc;

use tokio::sync::SetOnce;

/// Clones share the confirmation.
#[derive(Clone, Debug, Default)]
pub struct OwnPlace(Arc<SetOnce<()>>);

impl OwnPlace {
    pub fn confirm(&self) {
        let _already_confirmed = self.0.set(());
    }

    pub async fn wait_until_confirmed(&self) {
        self.0.wait().await;
    }
}
