//! Saves a backup. Its file is private, and gets its name only when it is complete.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use mainstay_bbolt::trailer::{self, Hasher};
use mainstay_bbolt::{Form, Input, Output, Writer, packed};
use mainstay_cli::progress;
use mainstay_client::Client;
use mainstay_client::maintenance::{Maintenance, Snapshot};
use mainstay_proto::PACKED_BACKUP_HEADER;
use tempfile::NamedTempFile;
use tokio::task::spawn_blocking;
use tonic::metadata::{MetadataMap, MetadataValue};

const PART_SUFFIX: &str = ".part";
const RANDOM_CHARACTERS: usize = 6;
/// Another thread compresses and writes so many bytes while the next ones arrive.
const BATCH_BYTES: usize = 1 << 20;
const FAILURE: &str = "cannot write the backup";
/// The name of the last step of a new backup.
const CHECKSUM: &str = "computing the checksum";

/// The metadata of a request for a backup that is saved in this form. A member that compresses it reads its store only once.
pub fn metadata(form: Form) -> MetadataMap {
    let mut metadata = MetadataMap::new();
    if form == Form::Compressed {
        metadata.insert(PACKED_BACKUP_HEADER, MetadataValue::from_static("true"));
    }
    metadata
}

/// The calls for a backup that is saved in this form.
pub fn source(client: &Client, form: Form) -> Maintenance {
    client.maintenance().with_backup_metadata(metadata(form))
}

/// Verifies the checksum, and returns the version of the member. `to` must be readable too. `progress` gets the bytes that are done, and
/// all bytes.
pub async fn save(
    snapshot: Snapshot,
    to: &File,
    form: Form,
    progress: impl FnMut(u64, u64),
) -> Result<String> {
    let received = receive(snapshot, to.try_clone()?, form, progress).await?;
    received.complete(to).await
}

/// The first half of [`save`].
pub struct Received<W> {
    pub out: W,
    version: String,
    is_packed: bool,
}

impl<W> Received<W> {
    /// `file` has all that was written.
    pub async fn complete(self, file: &File) -> Result<String> {
        let (file, is_packed) = (file.try_clone()?, self.is_packed);
        let complete = move || {
            if is_packed {
                packed::complete(&file, progress::parts(CHECKSUM))
                    .context("cannot complete the backup")?;
            }
            // Some file systems report a full disk only now.
            file.sync_all().context(FAILURE)
        };
        spawn_blocking(complete).await?.map(|()| self.version)
    }
}

pub async fn receive<W: Write + Send + 'static>(
    mut snapshot: Snapshot,
    to: W,
    form: Form,
    mut progress: impl FnMut(u64, u64),
) -> Result<Received<W>> {
    let mut batch = Vec::from(snapshot.next().await?.unwrap_or_default());
    let total = snapshot.remaining_bytes();
    let is_packed = form == Form::Compressed && packed::is_start(&batch);
    let form = if is_packed { Form::Plain } else { form };
    let mut writing = spawn_blocking(move || Output::new(to, form));
    let mut hasher = (!is_packed).then(Hasher::default);
    while let Some(piece) = snapshot.next().await? {
        batch.extend_from_slice(&piece);
        if batch.len() >= BATCH_BYTES {
            // The last bytes may be the checksum.
            let mut next = Vec::with_capacity(batch.capacity());
            next.extend(batch.drain(batch.len() - trailer::BYTES as usize..));
            let full = std::mem::replace(&mut batch, next);
            hasher.iter_mut().for_each(|hasher| hasher.add(&full));
            let mut output = writing.await?.context(FAILURE)?;
            writing = spawn_blocking(move || output.write_all(&full).map(|()| output));
        }
        progress(total.saturating_sub(snapshot.remaining_bytes()), total);
    }
    if let Some(mut hasher) = hasher {
        let (rest, checksum) = batch.split_at(batch.len().saturating_sub(trailer::BYTES as usize));
        hasher.add(rest);
        ensure!(
            checksum == hasher.finish(),
            "the backup is incomplete: its checksum is wrong"
        );
    }
    let mut output = writing.await?.context(FAILURE)?;
    let finished = spawn_blocking(move || output.write_all(&batch).and_then(|()| output.finish()));
    Ok(Received {
        out: finished.await?.context(FAILURE)?,
        version: snapshot.version().to_owned(),
        is_packed,
    })
}

/// Completes a backup that this process has written, and shows the progress. Blocks.
pub fn finish(writer: Writer) -> Result<File> {
    Ok(writer.finish_with_progress(progress::parts(CHECKSUM))?)
}

/// Writes etcd's file, whichever form the backup has. Blocks.
pub fn unpack(backup: &File, to: impl Write) -> Result<()> {
    let input = Input::open(backup)?;
    let bar = progress::bytes("unpacking", input.bytes());
    Ok(input.copy_to(&mut bar.wrap_write(to))?)
}

/// Verifies the checksum of a file, and shows the progress. Blocks.
pub fn verify(file: &File) -> Result<(), mainstay_bbolt::Error> {
    let input = Input::open(file)?;
    let bar = progress::bytes("verifying", input.bytes());
    trailer::verify_with_progress(&input, &|read| bar.inc(read))
}

fn folder_of(file: &Path) -> io::Result<PathBuf> {
    Ok(std::path::absolute(file)?.with_file_name(""))
}

/// A backup that is being written, in the file `NAME.RANDOM.part`. Each run has a file of its own, so that runs with the same
/// name can overlap. Only the owner can read it, and it is removed when this value is dropped.
pub struct NewFile {
    part: NamedTempFile,
    destination: PathBuf,
}

impl NewFile {
    pub fn create(destination: &Path) -> Result<NewFile> {
        let is_folder = destination.is_dir() || destination.to_string_lossy().ends_with('/');
        ensure!(!is_folder, "{} is a directory", destination.display());
        let name = destination.file_name();
        let name = name.with_context(|| format!("{} is no file", destination.display()))?;
        let mut prefix = name.to_owned();
        prefix.push(".");
        let dir = &folder_of(destination)?;
        if let Err(error) = remove_abandoned_parts(dir, &prefix)
            && error.kind() != io::ErrorKind::NotFound
        {
            eprintln!("warning: cannot remove incomplete backups from {dir:?}: {error}");
        }
        let part = tempfile::Builder::new()
            .prefix(&prefix)
            .rand_bytes(RANDOM_CHARACTERS)
            .suffix(PART_SUFFIX)
            .tempfile_in(dir)
            .with_context(|| destination.display().to_string())?;
        // The lock shows other runs that this one is alive. If the file system has no locks, they remove nothing.
        let _ = part.as_file().try_lock();
        Ok(NewFile {
            part,
            destination: destination.to_owned(),
        })
    }

    /// Gives the complete backup another name in the same directory.
    pub fn named(self, destination: PathBuf) -> NewFile {
        NewFile {
            destination,
            ..self
        }
    }

    pub fn file(&self) -> &File {
        self.part.as_file()
    }

    /// The form that its name asks for.
    pub fn form(&self) -> Form {
        Form::of_name(&self.destination)
    }

    /// Gives the complete backup its name.
    pub fn rename(self) -> Result<PathBuf> {
        self.file().sync_all()?;
        let renamed = self.part.persist(&self.destination);
        renamed.with_context(|| self.destination.display().to_string())?;
        // Without this, a power cut could undo the rename.
        File::open(folder_of(&self.destination)?)?.sync_all()?;
        Ok(self.destination)
    }
}

/// Removes the files that killed runs have left. Otherwise they could fill the disk.
fn remove_abandoned_parts(dir: &Path, prefix: &OsStr) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let is_part = name
            .as_encoded_bytes()
            .strip_prefix(prefix.as_encoded_bytes())
            .and_then(|rest| rest.strip_suffix(PART_SUFFIX.as_bytes()))
            .is_some_and(|random| {
                random.len() == RANDOM_CHARACTERS && random.iter().all(u8::is_ascii_alphanumeric)
            });
        if is_part && entry.file_type()?.is_file() && File::open(entry.path())?.try_lock().is_ok() {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    fn begin(destination: &Path, content: &str) -> NewFile {
        let backup = NewFile::create(destination).unwrap();
        backup.file().write_all(content.as_bytes()).unwrap();
        backup
    }

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        let mut names =
            Vec::from_iter(entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()));
        names.sort();
        names
    }

    #[test]
    fn a_backup_is_not_written_through_an_existing_link() {
        let dir = tempfile::tempdir().unwrap();
        let other_file = dir.path().join("other");
        fs::write(&other_file, "content").unwrap();
        for name in ["backup", "backup.part", "backup.abcdef.part"] {
            symlink(&other_file, dir.path().join(name)).unwrap();
        }
        let saved = begin(&dir.path().join("backup"), "new").rename().unwrap();
        assert_eq!(fs::read_to_string(&other_file).unwrap(), "content");
        assert_eq!(
            saved.metadata().unwrap().permissions().mode() & 0o777,
            0o600
        );
    }

    #[test]
    fn overlapping_runs_leave_only_a_complete_backup() {
        let dir = tempfile::tempdir().unwrap();
        let destination = dir.path().join("backup");
        let slow = begin(&destination, "complete");
        drop(begin(&destination, "failed at once"));
        let cut = begin(&destination, "half");
        slow.rename().unwrap();
        drop(cut);
        assert_eq!(fs::read_to_string(&destination).unwrap(), "complete");
        assert_eq!(names(dir.path()), ["backup"]);
    }

    #[test]
    fn only_the_parts_of_killed_runs_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let others = ["backup.1.abcdef.part", "backup.abcdef", "other.abcdef.part"];
        for name in others.iter().chain(&["backup.abcdef.part"]) {
            fs::write(dir.path().join(name), "half").unwrap();
        }
        drop(begin(&dir.path().join("backup"), "half"));
        assert_eq!(names(dir.path()), others);
    }
}
