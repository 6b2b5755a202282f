//! A file system that simulates power cuts.
//!
//! It works on a real directory but keeps in memory what is not durable. A write stays in memory until its file
//! is synced. The creation, renaming or removal of a file stays in memory until the directory is synced.
//!
//! So after the process is killed or [`PowerCut::cut`] is called, the directory looks as it would after a
//! power cut. `kill -9` alone does not test durability, because the kernel still writes its page cache.

use std::collections::HashMap;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use mainstay_wal::storage::{Disk, File, Storage};
use parking_lot::Mutex;

/// Prefix of the temporary name of a file whose real name is not durable yet.
const HIDDEN: &str = ".unsynced-";

/// The simulated file system. All clones lose their power together.
///
/// Everything that is not synced stays in memory, so do not write large amounts without a sync.
#[derive(Clone, Default)]
pub struct PowerCut(Arc<Mutex<Inner>>);

/// A change that is not durable. A power cut may keep or lose it.
pub enum Piece {
    /// Part of an unsynced write. Its length is at most the `piece_bytes` of [`PowerCut::cut_keeping`].
    Data { offset: u64, len: usize },
    /// A created, renamed or removed file. File systems keep these changes in order, so after the first
    /// lost one all later ones are lost too.
    Name,
}

#[derive(Default)]
struct Inner {
    power_off: bool,
    /// File names as the running process sees them; `None` if the file was removed.
    names: HashMap<PathBuf, Option<Arc<Node>>>,
    changes: Vec<Change>,
    /// Number of hidden files that were created so far.
    hidden_count: u64,
}

enum Change {
    Create { hidden: PathBuf, path: PathBuf },
    Rename { from: PathBuf, to: PathBuf },
    Remove { path: PathBuf },
}

struct Node {
    file: fs::File,
    pending: Mutex<Pending>,
}

struct Pending {
    /// Length as the running process sees it.
    len: u64,
    writes: Vec<(u64, Vec<u8>)>,
}

impl PowerCut {
    /// A file system with the power on.
    pub fn new() -> Self {
        Self::default()
    }

    /// Cuts the power: everything that was not synced is lost and every later call fails.
    pub fn cut(&self) {
        self.cut_keeping(usize::MAX, |_| false);
    }

    /// Cuts the power, but some unsynced changes reach the disk, as on real disks. Unsynced writes are split
    /// at multiples of `piece_bytes` in the file, for example 512 for sectors or 4096 for pages, and `keep`
    /// returns true for each piece that reaches the disk.
    pub fn cut_keeping(&self, piece_bytes: usize, mut keep: impl FnMut(&Piece) -> bool) {
        let mut inner = self.0.lock();
        inner.power_off = true;
        for node in inner.names.values().flatten() {
            for (offset, data) in node.pending.lock().writes.drain(..) {
                for (offset, data) in pieces(offset, &data, piece_bytes) {
                    let len = data.len();
                    if keep(&Piece::Data { offset, len }) {
                        // The disk may lose the piece, so a failed write does not matter.
                        let _lost = node.file.write_all_at(data, offset);
                    }
                }
            }
        }
        let changes = std::mem::take(&mut inner.changes);
        let mut kept = true;
        for change in changes {
            kept = kept && keep(&Piece::Name);
            if kept {
                let _lost = change.apply();
            } else if let Change::Create { hidden, .. } = change {
                let _left = fs::remove_file(hidden);
            }
        }
    }

    fn lock_if_powered(&self) -> io::Result<parking_lot::MutexGuard<'_, Inner>> {
        let inner = self.0.lock();
        if inner.power_off {
            Err(io::Error::other("the power is cut"))
        } else {
            Ok(inner)
        }
    }
}

impl Change {
    fn target(&self) -> &Path {
        match self {
            Self::Create { path, .. } | Self::Remove { path } => path,
            Self::Rename { to, .. } => to,
        }
    }

    fn apply(&self) -> io::Result<()> {
        match self {
            Self::Create { hidden, path } => fs::rename(hidden, path),
            Self::Rename { from, to } => fs::rename(from, to),
            Self::Remove { path } => fs::remove_file(path),
        }
    }
}

/// Splits a write where the offset in the file is a multiple of `bytes`.
fn pieces(offset: u64, data: &[u8], bytes: usize) -> Vec<(u64, &[u8])> {
    let mut out = Vec::new();
    let (mut at, mut rest) = (offset, data);
    while !rest.is_empty() {
        let to_boundary = bytes - usize::try_from(at % bytes as u64).unwrap_or(0);
        let (head, tail) = rest.split_at(to_boundary.min(rest.len()));
        out.push((at, head));
        at += head.len() as u64;
        rest = tail;
    }
    out
}

impl Inner {
    fn node(&mut self, path: &Path) -> io::Result<Arc<Node>> {
        match self.names.get(path) {
            Some(Some(node)) => return Ok(Arc::clone(node)),
            Some(None) => return Err(io::ErrorKind::NotFound.into()),
            None => {}
        }
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        self.insert(path, file)
    }

    fn insert(&mut self, path: &Path, file: fs::File) -> io::Result<Arc<Node>> {
        let len = file.metadata()?.len();
        let node = Arc::new(Node {
            file,
            pending: Mutex::new(Pending {
                len,
                writes: Vec::new(),
            }),
        });
        self.names
            .insert(path.to_path_buf(), Some(Arc::clone(&node)));
        Ok(node)
    }
}

impl Storage for PowerCut {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        drop(self.lock_if_powered()?);
        Disk.create_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let inner = self.lock_if_powered()?;
        let mut names = Vec::new();
        for name in Disk.list(dir)? {
            let path = dir.join(&name);
            if name.starts_with(HIDDEN) {
                let is_ours = inner.changes.iter().any(
                    |change| matches!(change, Change::Create { hidden, .. } if *hidden == path),
                );
                if !is_ours {
                    fs::remove_file(path)?; // From a process that was killed.
                }
            } else if !inner.names.contains_key(&path) {
                names.push(name);
            }
        }
        for (path, node) in &inner.names {
            if node.is_some()
                && path.parent() == Some(dir)
                && let Some(name) = path.file_name().and_then(|name| name.to_str())
            {
                names.push(name.to_owned());
            }
        }
        Ok(names)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let mut inner = self.lock_if_powered()?;
        let exists = match inner.names.get(path) {
            Some(node) => node.is_some(),
            None => path.try_exists()?,
        };
        if exists {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        inner.hidden_count += 1;
        let name = format!("{HIDDEN}{}-{}", std::process::id(), inner.hidden_count);
        let hidden = path.with_file_name(name);
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(&hidden)?;
        let node = inner.insert(path, file)?;
        inner.changes.push(Change::Create {
            hidden,
            path: path.to_path_buf(),
        });
        Ok(Arc::new(PowerCutFile {
            power: self.clone(),
            node,
        }))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let node = self.lock_if_powered()?.node(path)?;
        Ok(Arc::new(PowerCutFile {
            power: self.clone(),
            node,
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut inner = self.lock_if_powered()?;
        let node = inner.node(from)?;
        inner.names.insert(from.to_path_buf(), None);
        inner.names.insert(to.to_path_buf(), Some(node));
        inner.changes.push(Change::Rename {
            from: from.to_path_buf(),
            to: to.to_path_buf(),
        });
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut inner = self.lock_if_powered()?;
        inner.node(path)?;
        inner.names.insert(path.to_path_buf(), None);
        inner.changes.push(Change::Remove {
            path: path.to_path_buf(),
        });
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut inner = self.lock_if_powered()?;
        let (in_dir, elsewhere): (Vec<_>, Vec<_>) = std::mem::take(&mut inner.changes)
            .into_iter()
            .partition(|change| change.target().parent() == Some(dir));
        inner.changes = elsewhere;
        in_dir.iter().try_for_each(Change::apply)
    }
}

struct PowerCutFile {
    power: PowerCut,
    node: Arc<Node>,
}

impl File for PowerCutFile {
    fn len(&self) -> io::Result<u64> {
        drop(self.power.lock_if_powered()?);
        Ok(self.node.pending.lock().len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        drop(self.power.lock_if_powered()?);
        let mut pending = self.node.pending.lock();
        pending.len = pending.len.max(len);
        Ok(())
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        drop(self.power.lock_if_powered()?);
        let pending = self.node.pending.lock();
        let end = offset + buf.len() as u64;
        if end > pending.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        buf.fill(0);
        let durable_len = self.node.file.metadata()?.len().saturating_sub(offset);
        let durable_len = usize::try_from(durable_len)
            .unwrap_or(usize::MAX)
            .min(buf.len());
        if let Some(head) = buf.get_mut(..durable_len) {
            self.node.file.read_exact_at(head, offset)?;
        }
        for (at, data) in &pending.writes {
            let (from, to) = (offset.max(*at), end.min(at + data.len() as u64));
            if from < to {
                // Both ranges are within their buffers, so they fit usize.
                let (len, target) = ((to - from) as usize, (from - offset) as usize);
                let source = (from - at) as usize;
                buf[target..target + len].copy_from_slice(&data[source..source + len]);
            }
        }
        Ok(())
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        drop(self.power.lock_if_powered()?);
        let mut pending = self.node.pending.lock();
        pending.len = pending.len.max(offset + buf.len() as u64);
        pending.writes.push((offset, buf.to_vec()));
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        // Hold the lock, so that a power cut happens before or after a sync, not during it.
        let _inner = self.power.lock_if_powered()?;
        let mut pending = self.node.pending.lock();
        for (offset, data) in pending.writes.drain(..) {
            self.node.file.write_all_at(&data, offset)?;
        }
        if self.node.file.metadata()?.len() < pending.len {
            self.node.file.set_len(pending.len)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(storage: &dyn Storage, path: &Path, len: usize) -> Vec<u8> {
        let mut buf = vec![0; len];
        storage.open(path).unwrap().read_at(&mut buf, 0).unwrap();
        buf
    }

    #[test]
    fn a_power_cut_loses_only_unsynced_changes() {
        let dir = tempfile::tempdir().unwrap();
        let (kept, lost) = (dir.path().join("kept"), dir.path().join("lost"));
        let power = PowerCut::new();
        let file = power.create(&kept).unwrap();
        file.write_at(b"durable", 0).unwrap();
        file.sync().unwrap();
        power.sync_dir(dir.path()).unwrap();
        file.write_at(b"DUR", 0).unwrap();
        power.create(&lost).unwrap().sync().unwrap();
        assert_eq!(read(&power, &kept, 7), b"DURable");
        let mut names = power.list(dir.path()).unwrap();
        names.sort();
        assert_eq!(names, ["kept", "lost"]);
        power.cut();
        assert!(file.write_at(b"x", 0).is_err() && file.sync().is_err());
        assert!(power.list(dir.path()).is_err());
        assert_eq!(Disk.list(dir.path()).unwrap(), ["kept"]);
        assert_eq!(read(&Disk, &kept, 7), b"durable");
    }

    #[test]
    fn renames_and_removals_are_durable_after_a_directory_sync() {
        let dir = tempfile::tempdir().unwrap();
        let [a, b, c] = ["a", "b", "c"].map(|name| dir.path().join(name));
        fs::write(&a, "a").unwrap();
        fs::write(&b, "b").unwrap();
        let power = PowerCut::new();
        power.rename(&a, &c).unwrap();
        power.remove(&b).unwrap();
        assert_eq!(power.list(dir.path()).unwrap(), ["c"]);
        assert!(power.open(&a).is_err() && power.open(&b).is_err());
        power.sync_dir(dir.path()).unwrap();
        assert_eq!(Disk.list(dir.path()).unwrap(), ["c"]);
        power.rename(&c, &a).unwrap();
        power.cut();
        assert_eq!(Disk.list(dir.path()).unwrap(), ["c"]);
    }

    #[test]
    fn unsynced_writes_are_split_and_each_piece_is_kept_or_lost() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        fs::write(&path, [0; 2048]).unwrap();
        let power = PowerCut::new();
        power
            .open(&path)
            .unwrap()
            .write_at(&[1; 1000], 300)
            .unwrap();
        let mut seen_pieces = Vec::new();
        power.cut_keeping(512, |piece| {
            if let Piece::Data { offset, len } = piece {
                seen_pieces.push((*offset, *len));
            }
            seen_pieces.len() == 2
        });
        assert_eq!(seen_pieces, [(300, 212), (512, 512), (1024, 276)]);
        let bytes = fs::read(&path).unwrap();
        let ones = bytes
            .iter()
            .enumerate()
            .filter(|(_, byte)| **byte == 1)
            .map(|(at, _)| at);
        assert_eq!(ones.collect::<Vec<_>>(), (512..1024).collect::<Vec<_>>());
    }

    #[test]
    fn temporary_files_of_a_killed_process_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let killed = PowerCut::new();
        let _file = killed.create(&dir.path().join("file")).unwrap();
        assert_eq!(Disk.list(dir.path()).unwrap().len(), 1);
        assert!(PowerCut::new().list(dir.path()).unwrap().is_empty());
        assert!(Disk.list(dir.path()).unwrap().is_empty());
    }
}
