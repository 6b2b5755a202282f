//! Looks for the file of a MainstayBackup that was deleted and applied again. `agent check` tests that a known file exists.

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::Args;
use mainstay_archive::Key;

use super::destination::Destination;
use super::{FileName, Outcome, SnapshotLocation, read, report_failure};

/// The destination can be read, but does not have the file that this text describes.
#[derive(Debug)]
pub struct NotFound(pub String);

impl NotFound {
    /// The exit code of the agent after this error.
    pub const EXIT_CODE: u8 = 3;
}

impl fmt::Display for NotFound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the destination has no file {}", self.0)
    }
}

impl std::error::Error for NotFound {}

#[derive(Debug, Args)]
pub struct Arguments {
    #[command(flatten)]
    pub location: SnapshotLocation,
    /// File for the reason of a failure: the termination message of the container.
    #[arg(long, default_value = "/dev/termination-log")]
    pub outcome: PathBuf,
}

pub async fn check(arguments: &Arguments) -> Result<()> {
    let name = &arguments.location.name;
    let checked = async {
        ensure!(
            arguments.location.open()?.has(name).await?,
            NotFound(name.clone())
        );
        Ok(())
    };
    report_failure(&arguments.outcome, checked.await)
}

/// Copies the snapshot of an earlier backup with the same name into `file`, if there is one. `own_name` is the name that a
/// new snapshot would get.
pub async fn read_earlier(
    destination: &Destination,
    own_name: &str,
    key: Option<&Key>,
    file: &Path,
) -> Result<Option<Outcome>> {
    let Some(own_name) = FileName::parse(own_name) else {
        return Ok(None);
    };
    let files = destination.list().await?.into_iter();
    let files = files.filter_map(|(name, stored_at)| Some((FileName::parse(&name)?, stored_at)));
    let earlier = files.filter(|(name, _)| own_name.follows(name));
    let best = earlier.max_by_key(|(name, stored_at)| (name.scope.is_some(), *stored_at));
    let Some((name, stored_at)) = best else {
        return Ok(None);
    };
    let name = name.to_string();
    tracing::info!(name, "found the file of an earlier backup with this name");
    let stored = read::read_back(destination, &name, key, file).await?;
    Ok(Some(Outcome {
        found_from: Some(stored_at),
        ..Outcome::new(name, stored)
    }))
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use mainstay_bbolt::Form;

    use super::*;
    use crate::Bucket;
    use crate::backup::sample;

    #[tokio::test]
    async fn the_file_of_an_earlier_backup_is_found_in_a_volume_and_in_a_bucket() {
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        let snapshot = sample("content", Form::Compressed);
        let name = |namespace, uid| FileName::new(namespace, "db", "first", uid).to_string();
        let (own, earlier) = (name("n", "00000000"), name("n", "11111111"));
        for destination in [
            Destination::Folder(dir.path().join("new")),
            Destination::Bucket(Bucket::in_memory("a/b").unwrap()),
        ] {
            let put = async |name: &str, content: &[u8]| {
                std::fs::write(&from, content).unwrap();
                destination.put(name, &from, pending::<()>()).await.unwrap();
            };
            let find = async || read_earlier(&destination, &own, None, &to).await;
            assert_eq!(find().await.unwrap(), None);
            for other in [
                own.clone(),
                name("m", "22222222"),
                format!("below/{earlier}"),
            ] {
                put(&other, &snapshot).await;
            }
            assert_eq!(find().await.unwrap(), None);
            assert!(!destination.has(&earlier).await.unwrap());
            put(&earlier, &snapshot).await;
            put("first-33333333.db", &snapshot).await;
            assert!(destination.has(&earlier).await.unwrap());
            let found = find().await.unwrap().unwrap();
            assert_eq!(found.path, earlier);
            assert!(found.found_from.is_some());
            // A new snapshot must not hide the damage.
            put(&earlier, b"damaged").await;
            find().await.unwrap_err();
        }
    }
}
