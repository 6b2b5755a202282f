//! Replaces small files. After a crash or a power cut, a file has its old or its new content.
//!
//! The temporary file has the extension `tmp` and no random part, so the next write replaces what a crash has left.
//! Therefore only one thread at a time may write a given file.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// The mode that `File::create` gives a file, before the umask applies.
const SHARED: u32 = 0o666;
const PRIVATE: u32 = 0o600;

/// Returns when the content and the name are on the disk. After an error, the file can have either content.
pub fn write(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    write_with_mode(path, content.as_ref(), SHARED)
}

/// Like [`write()`], for a file that only its owner may read.
pub fn write_private(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    write_with_mode(path, content.as_ref(), PRIVATE)
}

fn write_with_mode(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(mode);
    let mut file = options.open(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    sync_parent(path)
}

/// Returns when the removal is on the disk. A missing file is no error.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| sync_parent(path)),
    }
}

/// Makes it durable that `path` was created, renamed or removed.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.with_file_name("."))?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn a_write_replaces_the_file_and_what_a_crash_has_left() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("mark");
        write_private(&path, "old").unwrap();
        assert_eq!(path.metadata().unwrap().mode() & 0o777, PRIVATE);
        fs::write(dir.path().join("mark.tmp"), "an unfinished write").unwrap();
        write(&path, "new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);

        fs::create_dir(dir.path().join("mark.tmp")).unwrap();
        assert!(write(&path, "newer").is_err());
        assert_eq!(fs::read(&path).unwrap(), b"new");
    }
}
