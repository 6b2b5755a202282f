//! Writes an ordinary backup from an archive. No server runs meanwhile, so no lease can expire.

mod stores;

use std::fs::File;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use jiff::Timestamp;
use mainstay_intent::revision_after_restore;
use tempfile::NamedTempFile;

use crate::backup::Backup;
use crate::catalogue::{Base, Timeline};
use crate::changes::Changes;
use crate::{Archive, Millis, Target, blocking, timestamp};

#[derive(Clone, Debug, Default, Args)]
#[group(skip)]
pub struct Restore {
    #[command(flatten)]
    pub target: Target,
    /// Restores even if users or roles changed after the last base. A deleted user may then be back.
    #[arg(long)]
    pub accept_older_users: bool,
    /// Does not raise the revision. Use this only if no client knew the old cluster.
    #[arg(long)]
    pub keep_revision: bool,
    /// Restores only the default store. Each other store is a complete archive in `stores/NAME`.
    #[arg(long)]
    pub without_stores: bool,
}

#[derive(Clone, Debug)]
pub struct Restored {
    pub timeline: String,
    pub revision: i64,
    /// A time at which the cluster had this revision, if the archive knows one.
    pub time: Option<Timestamp>,
    /// The revision at which the restored cluster starts.
    pub new_revision: i64,
    pub keys: usize,
    /// The number of other stores. The fields above describe the default store.
    pub stores: usize,
}

impl Restore {
    /// The file appears only when it is complete. Temporary files are beside it.
    pub async fn write(&self, archive: &Archive, path: &Path) -> Result<Restored> {
        let shown = path.display();
        ensure!(!path.exists(), "{shown} already exists");
        let dir = path
            .parent()
            .filter(|dir| !dir.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        let (mut file, mut restored, time) = self.rebuild_at(archive, &self.target, dir).await?;
        if !self.without_stores {
            (file, restored.stores) = self.add_stores(archive, file, time, dir).await?;
        }
        let save = || -> Result<()> {
            // `tempfile` cannot give a name to a file that has none. The name is random, because restores can overlap.
            let mut part = NamedTempFile::with_suffix_in(".part", dir)?;
            std::io::copy(&mut &file, part.as_file_mut())?;
            part.as_file().sync_all()?;
            part.persist(path)?;
            Ok(File::open(dir)?.sync_all()?)
        };
        save().with_context(|| format!("cannot write {shown}"))?;
        Ok(restored)
    }

    /// A temporary backup of one store. Also returns the time of the target, or `None` for the newest state.
    async fn rebuild_at(
        &self,
        archive: &Archive,
        target: &Target,
        scratch: &Path,
    ) -> Result<(File, Restored, Option<Millis>)> {
        let timelines = archive.timelines().await?;
        let found = target.find(archive, &timelines).await?;
        let (base, revision) = (found.base()?, found.revision);
        ensure!(
            self.accept_older_users || found.mark.is_none_or(|mark| mark.users <= base.users),
            "users or roles changed after the base of {}, and the archive has only those of the base. A deleted \
             user may come back. To restore anyway, accept older users",
            timestamp(base.time)
        );
        let highest = timelines
            .iter()
            .map(Timeline::last_revision)
            .max()
            .unwrap_or(revision);
        let raised =
            (!self.keep_revision).then(|| revision_after_restore(highest, SystemTime::now()));
        let (file, keys) =
            rebuild(archive, found.timeline, base, revision, raised, scratch).await?;
        let time = match target {
            Target {
                time: Some(time), ..
            } => Some(time.as_millisecond()),
            Target {
                revision: None,
                timeline: None,
                ..
            } => None,
            _ => Some(found.mark.map_or(base.time, |mark| mark.time)),
        };
        let restored = Restored {
            timeline: found.timeline.id.clone(),
            revision,
            time: found
                .mark
                .filter(|mark| mark.revision == revision)
                .map(|mark| timestamp(mark.time)),
            new_revision: raised.unwrap_or(revision),
            keys,
            stores: 0,
        };
        Ok((file, restored, time))
    }
}

/// A temporary backup at `revision`, to be read from its start, and the number of its keys.
pub(crate) async fn rebuild(
    archive: &Archive,
    timeline: &Timeline,
    base: &Base,
    revision: i64,
    raised: Option<i64>,
    scratch: &Path,
) -> Result<(File, usize)> {
    let (backup, changes) = download(archive, timeline, base, revision, scratch).await?;
    let mut file = crate::files::temporary(scratch)?;
    blocking(move || {
        let keys = backup.rebuild(&changes, revision, raised, &file)?;
        std::io::Seek::rewind(&mut file)?;
        Ok((file, keys))
    })
    .await
}

/// A base, and the changes up to `revision`.
pub(crate) async fn download(
    archive: &Archive,
    timeline: &Timeline,
    base: &Base,
    revision: i64,
    scratch: &Path,
) -> Result<(Backup, Changes)> {
    let changes = Changes::download(archive, timeline, base.revision, revision, scratch).await?;
    let (name, expected) = (timeline.base_name(base), base.revision);
    let file = archive.download(&name, scratch).await?;
    blocking(move || {
        let backup = Backup::open(file)?;
        ensure!(
            backup.revision()? == expected,
            "{name} has another revision than its name says"
        );
        Ok((backup, changes))
    })
    .await
}
