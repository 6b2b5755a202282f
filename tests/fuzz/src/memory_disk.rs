//! One directory in memory, for our log. On a real disk, a wrong size in a header could fill the disk.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use mainstay_wal::SEGMENT_BYTES_MAX;
use mainstay_wal::storage::{File, Storage};
use parking_lot::Mutex;

/// The disk is full for a larger file.
const FILE_BYTES_MAX: u64 = 256 << 10;

#[derive(Default)]
pub struct MemoryDisk(Mutex<BTreeMap<PathBuf, Arc<MemoryFile>>>);

#[derive(Default)]
struct MemoryFile(Mutex<Vec<u8>>);

impl MemoryDisk {
    pub fn put(&self, path: PathBuf, bytes: Vec<u8>) {
        let file = Arc::new(MemoryFile(Mutex::new(bytes)));
        self.0.lock().insert(path, file);
    }

    pub fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let files = self.0.lock();
        let files = files.iter();
        files
            .map(|(path, file)| (path.clone(), file.0.lock().clone()))
            .collect()
    }
}

impl Storage for MemoryDisk {
    fn create_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, _: &Path) -> io::Result<Vec<String>> {
        let name = |path: &PathBuf| Some(path.file_name()?.to_str()?.to_owned());
        Ok(self.0.lock().keys().filter_map(name).collect())
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        if self.0.lock().contains_key(path) {
            return Err(ErrorKind::AlreadyExists.into());
        }
        self.put(path.to_owned(), Vec::new());
        self.open(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = self.0.lock().get(path).cloned();
        let file: Arc<MemoryFile> = file.ok_or(ErrorKind::NotFound)?;
        Ok(file)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut files = self.0.lock();
        let file = files.remove(from).ok_or(ErrorKind::NotFound)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.lock().remove(path).ok_or(ErrorKind::NotFound)?;
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
}

impl File for MemoryFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.lock().len() as u64)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        assert!(len <= SEGMENT_BYTES_MAX, "the log allocates {len} bytes");
        if len > FILE_BYTES_MAX {
            return Err(ErrorKind::StorageFull.into());
        }
        let mut bytes = self.0.lock();
        let len = bytes.len().max(len as usize);
        bytes.resize(len, 0);
        Ok(())
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        let bytes = self.0.lock();
        let rest = bytes.get(offset as usize..).unwrap_or_default();
        buf.copy_from_slice(rest.get(..buf.len()).ok_or(ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.allocate(offset + buf.len() as u64)?;
        self.0.lock()[offset as usize..][..buf.len()].copy_from_slice(buf);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
