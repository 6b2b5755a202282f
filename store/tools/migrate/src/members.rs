//! The members of the target. After a switch, they have the only copy.

use std::time::Duration;

use anyhow::{Result, ensure};
use mainstay_proto::admin::{DescribeRequest, MemberState};
use tokio::time::sleep;

use crate::report::retry;
use crate::store::{OLD_TARGET, Store};

/// A compaction can spoil a comparison, and the others need a moment to reach a member that has just started.
const ATTEMPTS: u32 = 4;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(250);

async fn ask(standby: &Store, with_hashes: bool) -> Result<Vec<MemberState>> {
    let request = DescribeRequest {
        with_members: true,
        with_hashes,
        ..DescribeRequest::default()
    };
    for _ in 1..ATTEMPTS {
        let members = standby.describe(request.clone()).await?.details.members;
        if failures(&members).is_none() {
            return Ok(members);
        }
        sleep(ATTEMPT_PAUSE).await;
    }
    Ok(standby.describe(request).await?.details.members)
}

fn failures(members: &[MemberState]) -> Option<String> {
    let failed = members.iter().filter(|member| !member.failure.is_empty());
    let names =
        Vec::from_iter(failed.map(|member| format!("{:?} ({})", member.name, member.failure)));
    (!names.is_empty()).then(|| format!("the target lacks these members: {}", names.join(", ")))
}

/// Names those that do not answer.
pub async fn missing(standby: &Store) -> Result<Option<String>> {
    Ok(failures(&ask(standby, false).await?))
}

/// Fails if they have different keys. Names those that have no hash.
pub async fn compare_hashes(standby: &Store) -> Result<Option<String>> {
    let members = retry(|| ask(standby, true)).await?;
    ensure!(!members.is_empty(), OLD_TARGET);
    let hashed = members.iter().filter(|member| member.failure.is_empty());
    let hashes = Vec::from_iter(hashed.map(|member| (&member.name, member.hash)));
    ensure!(
        hashes.is_sorted_by(|one, other| one.1 == other.1),
        "the members of the target have different hashes: {hashes:?}; replace the one that differs"
    );
    Ok(failures(&members))
}
