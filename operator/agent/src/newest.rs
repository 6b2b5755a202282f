//! `agent newest`: reports the newest backup file of a cluster in a destination, and the end of its archive there.

use std::fs::File;
use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use mainstay_archive::state_of_backup;
use mainstay_intent::newest::{BackupState, NewestBackup};

use super::destination::Destination;
use super::{FileName, SnapshotLocation, read, write_outcome};

/// The whole report must fit into the termination message of a container.
const ERROR_BYTES_MAX: usize = 500;

#[derive(Debug, Args)]
pub struct Arguments {
    /// Its name is the folder of the cluster's archive.
    #[command(flatten)]
    location: SnapshotLocation,
    #[arg(long)]
    namespace: String,
    #[arg(long)]
    cluster: String,
    /// A MainstayBackup of the cluster. Only that tells whose a file is if its name has no scope.
    #[arg(long)]
    backup: Vec<String>,
    /// A MainstayBackupSchedule of the cluster, for the same purpose.
    #[arg(long)]
    schedule: Vec<String>,
    /// File for the snapshot.
    #[arg(long)]
    file: PathBuf,
    /// File for the result as JSON: the termination message of the container.
    #[arg(long, default_value = "/dev/termination-log")]
    outcome: PathBuf,
}

pub async fn run(arguments: &Arguments) -> Result<()> {
    write_outcome(&arguments.outcome, search(arguments).await)
}

async fn search(arguments: &Arguments) -> Result<Vec<NewestBackup>> {
    let (destination, folder) = (arguments.location.open()?, &arguments.location.name);
    let files = destination.list().await?.into_iter();
    let own = files.filter(|(name, _)| arguments.is_own(name));
    let mut found = Vec::new();
    if let Some((_, name)) = own.map(|(name, stored_at)| (stored_at, name)).max() {
        let state = read_state(arguments, &destination, &name).await;
        let state = state.map_err(|error| shortened(format!("{error:#}")));
        found.push(NewestBackup { name, state });
    }
    if destination.may_have_folder(folder)? {
        let archive = destination.archive(folder, false, None)?;
        found.extend(archive.ends(folder).await?);
    }
    Ok(found)
}

impl Arguments {
    fn is_own(&self, name: &str) -> bool {
        let own = FileName::new(&self.namespace, &self.cluster, "", "");
        FileName::parse(name).is_some_and(|file| {
            let schedule = file.backup.rsplit_once('-').map(|(schedule, _)| schedule);
            let has_resource = self.backup.contains(&file.backup)
                || self.schedule.iter().any(|it| Some(&**it) == schedule);
            own.may_share_scope(&file) && (file.scope.is_some() || has_resource)
        })
    }
}

async fn read_state(
    arguments: &Arguments,
    destination: &Destination,
    name: &str,
) -> Result<BackupState> {
    let key = arguments.location.key()?;
    read::read_back(destination, name, key.as_ref(), &arguments.file).await?;
    let file = File::open(&arguments.file)?;
    tokio::task::spawn_blocking(move || state_of_backup(file)).await?
}

fn shortened(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
    text
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[tokio::test]
    async fn only_the_newest_file_of_the_cluster_is_reported_also_if_it_is_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let arguments = Arguments {
            location: SnapshotLocation::in_volume(dir.path()),
            namespace: "n".to_owned(),
            cluster: "db".to_owned(),
            backup: vec!["manual".to_owned()],
            schedule: vec!["hourly".to_owned()],
            file: dir.path().join("scratch"),
            outcome: dir.path().join("outcome"),
        };
        let scoped = |namespace, cluster| FileName::new(namespace, cluster, "x", "11111111");
        let mut expected = None;
        let files = [
            (scoped("m", "db").to_string(), false),
            (scoped("n", "db").to_string(), true),
            (scoped("n", "other").to_string(), false),
            ("hourly-202601010000-aaaaaaaa.db".to_owned(), true),
            ("daily-202601010000-aaaaaaaa.db".to_owned(), false),
            ("manual-aaaaaaaa.db".to_owned(), true),
            ("manual-20260131.db".to_owned(), false),
        ];
        for (second, (name, is_own)) in (1..).zip(files) {
            let file = File::create(dir.path().join(&name)).unwrap();
            let stored_at = UNIX_EPOCH + Duration::from_secs(second);
            file.set_modified(stored_at).unwrap();
            expected = is_own.then_some(name).or(expected);
            let found = search(&arguments).await.unwrap();
            assert!(found.iter().all(|backup| backup.state.is_err()));
            let names = Vec::from_iter(found.into_iter().map(|backup| backup.name));
            assert_eq!(names, expected.as_slice());
        }
    }
}
