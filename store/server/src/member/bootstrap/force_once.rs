//! `--force-new-cluster` and `--force-as` take effect only once, however long they stay in the configuration.
//!
//! A file records that a start with the flag has succeeded. A start without the flag deletes it, so the flag works again in
//! the next disaster. A flag that is refused loses its effect too: a supervisor repeats the start, and would get
//! through at the next broken link, without a person. With an intent file, the incarnation tells one recovery from the next instead.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use mainstay_raft::{Force, identity, is_rehearsal};

use crate::data_dir::sync;

const FILE: &str = "forced";
/// Has one byte for each forced start in a row that was refused.
const REFUSALS_FILE: &str = "force-refused";
/// etcd's flag may be tried again after its refusal. A supervisor uses these attempts up within a minute.
const PLAIN_REFUSALS_MAX: u64 = 10;

/// How this start is forced, if the flags say `force`. `member` is the member's directory.
pub fn due(member: &Path, force: Option<Force>) -> Result<Option<Force>> {
    let (forced, refusals) = (member.join(FILE), member.join(REFUSALS_FILE));
    if matches!(force, Some(Force::Rehearsal | Force::Failover)) {
        let saved = identity::load(member)?.with_context(|| {
            format!(
                "--force-as needs the data of a member, but {} has none. Check --data-dir",
                member.display()
            )
        })?;
        // Whatever an earlier start has recorded, a rehearsal must never run as a member of production.
        if force == Some(Force::Rehearsal) && !is_rehearsal(saved.identity.cluster) {
            remove(&forced)?;
        }
    }
    let Some(force) = force else {
        remove(&forced)?;
        return remove(&refusals).map(|()| None);
    };
    if has_forced(&forced)? {
        return remove(&refusals).map(|()| None);
    }
    let refusals_max = match force {
        Force::Plain => PLAIN_REFUSALS_MAX,
        _ => 1,
    };
    ensure!(
        !refusals.metadata().is_ok_and(|it| it.len() >= refusals_max),
        "{} was refused at an earlier start, so it has no effect any more; the log of that start has the reason. Remove \
         the setting. To try again, delete {}",
        force.flag(),
        refusals.display()
    );
    Ok(Some(force))
}

fn has_forced(path: &Path) -> Result<bool> {
    let has_forced = path
        .try_exists()
        .with_context(|| path.display().to_string())?;
    if has_forced {
        tracing::warn!(
            "--force-new-cluster is ignored, and so is --force-as, because this member has already been forced. If this is a new recovery, delete {}, and \
             start again. Otherwise remove the flag",
            path.display()
        );
    }
    Ok(has_forced)
}

fn remove(path: &Path) -> Result<()> {
    mainstay_durable::remove(path).with_context(|| format!("cannot remove {}", path.display()))
}

pub fn record_refusal(member: &Path) -> Result<()> {
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(member.join(REFUSALS_FILE))?;
    file.write_all(b"\n")?;
    file.sync_all()?;
    sync(member)
}

/// A failure is only logged, because a member must be able to start on a full disk.
pub fn record(member: &Path) {
    let created = File::create(member.join(FILE)).map_err(anyhow::Error::new);
    let recorded = created.and_then(|_| sync(member));
    if let Err(error) = recorded.and_then(|()| remove(&member.join(REFUSALS_FILE))) {
        tracing::warn!(
            error = format!("{error:#}"),
            "the next start may be forced too; remove --force-new-cluster and --force-as"
        );
    }
}
