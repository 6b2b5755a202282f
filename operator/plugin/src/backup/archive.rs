//! `kubectl mainstay restore --archive`: a second or a revision of a continuous backup.

use anyhow::{Result, ensure};
use clap::Args;
use jiff::Timestamp;
use mainstay_operator_api::MainstayBackupSchedule;
use mainstay_operator_api::archive::ArchiveSource;
use mainstay_operator_api::bootstrap::RestoreSource;

use super::restore::Source;
use crate::Target;

#[derive(Debug, Args)]
pub struct ArchiveTarget {
    /// The state at this time, with a zone: `2026-03-01T14:30:00Z`. Default: the newest state.
    #[arg(long, conflicts_with = "backup")]
    time: Option<Timestamp>,
    /// The state after this revision.
    #[arg(long, conflicts_with_all = ["backup", "time"], value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
    /// The timeline of the archive, if several have the target.
    #[arg(long, conflicts_with = "backup")]
    timeline: Option<String>,
    /// Restore even if the archive does not know the users and roles at the target. A deleted user may then be back.
    #[arg(long, conflicts_with = "backup")]
    accept_older_users: bool,
    /// Restore a store that lacks the target at its last complete state, or leave it out if it has none.
    #[arg(long, conflicts_with = "backup")]
    accept_older_stores: bool,
    /// Leave this store out: `<namespace>.<name>`. Repeat the flag for more.
    #[arg(long, value_name = "NAME", conflicts_with = "backup")]
    without_store: Vec<String>,
}

pub async fn source(target: &Target, name: &str, state: &ArchiveTarget) -> Result<Source> {
    let schedule: MainstayBackupSchedule = target.get(name).await?;
    ensure!(
        schedule.spec.continuous.is_some(),
        "the schedule {name} has no spec.continuous: restore one of its backups with --backup. If it had an archive, set the field again"
    );
    let archive = ArchiveSource {
        schedule: Some(name.to_owned()),
        time: state.time.map(|time| time.to_string()),
        revision: state.revision,
        timeline: state.timeline.clone(),
        accept_older_users: state.accept_older_users,
        accept_older_stores: state.accept_older_stores,
        without_stores: state.without_store.clone(),
        encryption_key_secret: None,
    };
    Ok(Source {
        restore_from: RestoreSource {
            archive: Some(archive),
            ..RestoreSource::default()
        },
        description: format!("the archive of the schedule {name}"),
        cluster: schedule.spec.cluster,
        size: None,
    })
}
