//! What a removed member notes in its directory and in its log.

use std::path::Path;

use anyhow::Result;
use mainstay_apply::RemovedBy;
use mainstay_ids::MemberId;
use mainstay_raft::identity;

use crate::data_dir::SPLIT_OFF;

pub fn save(dir: &Path, member: MemberId, by: RemovedBy) -> Result<()> {
    if by == RemovedBy::Force {
        identity::save_split_off(dir)?;
    }
    log(dir, member);
    Ok(identity::save_removed(dir)?)
}

pub fn log(dir: &Path, member: MemberId) {
    let member = member.to_string();
    if identity::is_split_off(dir) {
        tracing::error!(
            member,
            "{SPLIT_OFF}. If this member has the right data, start it with --force-as=failover, which stops the other side"
        );
    } else {
        // Bitnami's entry point deletes the data when it reads this.
        tracing::warn!(
            member,
            "the member has been permanently removed from the cluster"
        );
    }
}
