//! What a removed member notes in its directory and in its log.

use std::path::Path;

use anyhow::Result;
use mainstay_raft::{Node, identity};

pub const SPLIT_OFF: &str = "another member was forced to continue alone while this one had a quorum, and may lack its writes; \
    keep this data, and save it with `mainstay snapshot save FILE --data-dir DIR`";

/// `node` is `None` before raft has started.
pub async fn save(dir: &Path, member: u64, node: Option<&Node>) -> Result<()> {
    if let Some(node) = node
        && node.is_split_off().await
    {
        identity::save_split_off(dir)?;
    }
    log(dir, member);
    Ok(identity::save_removed(dir)?)
}

pub fn log(dir: &Path, member: u64) {
    let member = format!("{member:x}");
    if identity::is_split_off(dir) {
        tracing::error!(member, "{SPLIT_OFF}");
    } else {
        // Bitnami's entry point deletes the data when it reads this.
        tracing::warn!(
            member,
            "the member has been permanently removed from the cluster"
        );
    }
}
