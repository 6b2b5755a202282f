//! Keeps the segments that a stopping archiver cannot store. They may be the last copy of these writes.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, ensure};
use mainstay_connect::backup::NewFile;

use crate::Archive;
use crate::segment::Sealed;
use crate::timeline::segment_name;

const PREFIX: &str = "mainstay-unsaved-";
const ENDING: &str = "seg";

/// Without a `folder`, returns a new one that only the owner can read. After an error, it has the first segments.
pub fn save<'a>(
    segments: impl IntoIterator<Item = &'a Sealed>,
    scratch: &Path,
    folder: Option<&Path>,
) -> Result<PathBuf> {
    let folder = match folder {
        Some(folder) => folder.to_owned(),
        None => tempfile::Builder::new()
            .prefix(PREFIX)
            .permissions(PermissionsExt::from_mode(0o700))
            .tempdir_in(scratch)?
            .keep(),
    };
    for sealed in segments {
        let new = NewFile::create(&folder.join(format!("{:012}.{ENDING}", sealed.header.number)))?;
        new.file().write_all(&sealed.file)?;
        new.rename()?;
    }
    File::open(scratch)?.sync_all()?;
    Ok(folder)
}

fn paths(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries =
        fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?;
    let mut paths = Result::<Vec<_>>::from_iter(entries.map(|entry| Ok(entry?.path())))?;
    paths.sort();
    Ok(paths)
}

fn has_our_name(folder: &Path) -> bool {
    folder
        .file_name()
        .is_some_and(|name| name.to_string_lossy().starts_with(PREFIX))
}

/// Unlike an error of the archive, a retry does not help.
#[derive(Debug, thiserror::Error)]
#[error("these segments cannot be added")]
struct Unfit;

/// Returns the number of segments. If it is interrupted, run it again.
pub async fn add(archive: &Archive, folder: &Path) -> Result<usize> {
    let mut files = paths(folder).context(Unfit)?;
    files.retain(|path| path.extension().is_some_and(|ending| ending == ENDING));
    ensure!(
        !files.is_empty(),
        anyhow!("{} has none", folder.display()).context(Unfit)
    );
    for path in &files {
        let read = || Sealed::read(fs::read(path)?.into());
        let sealed = read()
            .with_context(|| path.display().to_string())
            .context(Unfit)?;
        let header = &sealed.header;
        let name = segment_name(header.origin.timeline, header.number);
        let before = segment_name(header.origin.timeline, header.number.saturating_sub(1));
        ensure!(
            archive.surely_ends_with(&before, &header.previous).await?,
            anyhow!("they do not continue this archive: {before} is missing, or is another one")
                .context(Unfit)
        );
        archive.create(&name, sealed.file.clone()).await?;
        ensure!(
            archive.surely_ends_with(&name, &sealed.checksum).await?,
            anyhow!("an archiver has continued the timeline from its cluster").context(Unfit)
        );
    }
    // A typing error must not delete a folder of the archive itself.
    if has_our_name(folder)
        && let Err(error) = fs::remove_dir_all(folder)
    {
        tracing::warn!(?folder, %error, "cannot remove segments that were added");
    }
    Ok(files.len())
}

/// Adds what earlier archivers have left in `scratch`. Fails if that may succeed later.
pub async fn add_all(archive: &Archive, scratch: &Path) -> Result<()> {
    for folder in paths(scratch)?.iter().filter(|path| has_our_name(path)) {
        match add(archive, folder).await {
            Ok(segments) => tracing::info!(?folder, segments, "added the writes of the last stop"),
            Err(error) if error.is::<Unfit>() => tracing::warn!(?folder, "{error:#}"),
            Err(error) => {
                return Err(error.context(format!(
                    "the writes in {} still need `archive add`",
                    folder.display()
                )));
            }
        }
    }
    Ok(())
}

/// The volume of the archive may have been away at the start, which has reported why a folder does not fit.
pub async fn add_fitting(archive: &Archive, scratch: &Path) {
    for folder in paths(scratch)
        .iter()
        .flatten()
        .filter(|path| has_our_name(path))
    {
        if let Ok(segments) = add(archive, folder).await {
            tracing::info!(?folder, segments, "added the writes of the last stop");
        }
    }
}
