//! Executes the requests of a volume in its backing directory.

use std::{
    collections::HashMap,
    ffi::OsStr,
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{
            DirBuilderExt, DirEntryExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt,
        },
    },
    path::{Path, PathBuf},
};

use rustix::{
    fs::{AtFlags, CWD, SeekFrom, fstatvfs, linkat, seek},
    io::Errno,
};

use super::protocol::*;

const ROOT: u64 = 1;

/// A flag of an open file: the kernel does not cache its pages.
const DIRECT_IO: u32 = 1;

#[derive(Debug)]
pub struct Files {
    /// By inode number. Each file stays open while the kernel knows it, so renames do not matter.
    nodes: HashMap<u64, Node>,
    /// The names in each open directory, as they were when it was opened.
    listings: HashMap<u64, Vec<Reply>>,
    last_listing: u64,
    open_flags: u32,
}

#[derive(Debug)]
struct Node {
    file: File,
    /// How often the kernel got this node and has not forgotten it.
    lookups: u64,
}

impl Files {
    pub fn new(backing: &Path, is_cached: bool) -> io::Result<Files> {
        let file = File::open(backing)?;
        Ok(Files {
            nodes: HashMap::from([(ROOT, Node { file, lookups: 1 })]),
            listings: HashMap::new(),
            last_listing: 0,
            open_flags: if is_cached { 0 } else { DIRECT_IO },
        })
    }

    pub fn execute(&mut self, request: &Request<'_>, is_full: bool) -> io::Result<Reply> {
        let (node, empty) = (request.node, Reply::default());
        let child = |offset| self.child(node, request.name(offset));
        if is_full && self.needs_space(request)? {
            return Err(Errno::NOSPC.into());
        }
        match request.operation {
            INIT => return Ok(Reply::init()),
            LOOKUP => return self.look_up(&child(0)?),
            FORGET => self.forget(node, request.u64(0)),
            BATCH_FORGET => {
                for at in (8..request.body.len()).step_by(16) {
                    self.forget(request.u64(at), request.u64(at + 8));
                }
            }
            MKDIR => {
                DirBuilder::new().mode(request.u32(0)).create(child(8)?)?;
                return self.look_up(&child(8)?);
            }
            CREATE => {
                let mut options = File::options();
                options.write(true).create_new(true).mode(request.u32(4));
                options.open(child(16)?)?;
                return Ok(self
                    .look_up(&child(16)?)?
                    .u64s(&[0])
                    .u32s(&[self.open_flags, 0]));
            }
            LINK => {
                let (from, to) = (self.path(request.u64(0))?, child(8)?);
                linkat(CWD, &from, CWD, &to, AtFlags::SYMLINK_FOLLOW)?;
                return self.look_up(&to);
            }
            UNLINK => fs::remove_file(child(0)?)?,
            RMDIR => fs::remove_dir(child(0)?)?,
            RENAME => {
                let new_name = request.name(8 + request.name(8).len() + 1);
                fs::rename(child(8)?, self.child(request.u64(0), new_name)?)?;
            }
            OPENDIR => return self.open_directory(node),
            READDIR => return Ok(self.read_directory(request)),
            RELEASEDIR => drop(self.listings.remove(&request.u64(0))),
            OPEN => return Ok(empty.u64s(&[0]).u32s(&[self.open_flags, 0])),
            RELEASE | FSYNC | FSYNCDIR => {}
            GETATTR | SETATTR | READ | WRITE | FALLOCATE | STATFS => {
                return use_file(self.file(node)?, request, is_full);
            }
            // The kernel then does without the operation, or does it itself, as for locks.
            _ => return Err(Errno::NOSYS.into()),
        }
        Ok(empty)
    }

    fn needs_space(&self, request: &Request<'_>) -> io::Result<bool> {
        let length = match request.operation {
            MKDIR | CREATE | LINK => return Ok(true),
            WRITE => request.u32(16).into(),
            FALLOCATE => request.u64(16),
            _ => return Ok(false),
        };
        Ok(request.u64(8) + length > self.file(request.node)?.metadata()?.len())
    }

    fn file(&self, node: u64) -> io::Result<&File> {
        Ok(&self.nodes.get(&node).ok_or(Errno::STALE)?.file)
    }

    fn path(&self, node: u64) -> io::Result<PathBuf> {
        Ok(format!("/proc/self/fd/{}", self.file(node)?.as_raw_fd()).into())
    }

    fn child(&self, directory: u64, name: &OsStr) -> io::Result<PathBuf> {
        Ok(self.path(directory)?.join(name))
    }

    fn look_up(&mut self, path: &Path) -> io::Result<Reply> {
        let file = File::options()
            .read(true)
            .write(!path.is_dir())
            .open(path)?;
        let metadata = file.metadata()?;
        let node = self.nodes.entry(metadata.ino());
        node.or_insert(Node { file, lookups: 0 }).lookups += 1;
        Ok(Reply::entry(&metadata))
    }

    fn forget(&mut self, number: u64, lookups: u64) {
        if let Some(node) = self.nodes.get_mut(&number) {
            node.lookups = node.lookups.saturating_sub(lookups);
            if node.lookups == 0 {
                self.nodes.remove(&number);
            }
        }
    }

    fn open_directory(&mut self, node: u64) -> io::Result<Reply> {
        let mut names = Vec::new();
        for (next, entry) in (1..).zip(fs::read_dir(self.path(node)?)?) {
            let entry = entry?;
            names.push(Reply::name(entry.ino(), next, &entry.file_name()));
        }
        self.last_listing += 1;
        self.listings.insert(self.last_listing, names);
        Ok(Reply::default().u64s(&[self.last_listing, 0]))
    }

    fn read_directory(&self, request: &Request<'_>) -> Reply {
        let names = self.listings.get(&request.u64(0)).into_iter().flatten();
        let mut reply = Reply::default();
        for name in names.skip(request.u64(8) as usize) {
            if reply.0.len() + name.0.len() > request.u32(16) as usize {
                break;
            }
            reply.0.extend(&name.0);
        }
        reply
    }
}

/// Each member fills a log segment with zeros. Storing them would cost many clusters much memory.
fn write_sparse(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    let end = offset + bytes.len() as u64;
    let is_zero = bytes.first() == Some(&0) && bytes[1..] == bytes[..bytes.len() - 1];
    let is_hole = || match seek(file, SeekFrom::Data(offset)) {
        Ok(next_data) => next_data >= end,
        Err(error) => error == Errno::NXIO,
    };
    if is_zero && is_hole() {
        // The last byte gives the file its length.
        return file.write_all_at(&[0], end - 1);
    }
    file.write_all_at(bytes, offset)
}

/// Executes a request that needs only one open file.
fn use_file(file: &File, request: &Request<'_>, is_full: bool) -> io::Result<Reply> {
    const SETS_MODE: u32 = 1;
    const SETS_SIZE: u32 = 1 << 3;
    const WRITE_HEAD_BYTES: usize = 40;
    let (offset, empty) = (request.u64(8), Reply::default());
    match request.operation {
        READ => {
            let mut bytes = vec![0; request.u32(16) as usize];
            let length = file.read_at(&mut bytes, offset)?;
            bytes.truncate(length);
            Ok(Reply(bytes))
        }
        WRITE => {
            write_sparse(file, &request.body[WRITE_HEAD_BYTES..], offset)?;
            Ok(empty.u32s(&[request.u32(16), 0]))
        }
        FALLOCATE => {
            // Only the plain mode changes what a reader sees.
            let end = offset + request.u64(16);
            if request.u32(24) == 0 && end > file.metadata()?.len() {
                file.set_len(end)?;
            }
            Ok(empty)
        }
        STATFS => {
            let disk = fstatvfs(file)?;
            let free = if is_full { 0 } else { disk.f_bavail };
            let counts = empty.u64s(&[disk.f_blocks, free, free, disk.f_files, disk.f_ffree]);
            let block = disk.f_frsize as u32;
            Ok(counts.u32s(&[block, 255, block]).u32s(&[0; 7]))
        }
        operation => {
            let changes = if operation == SETATTR {
                request.u32(0)
            } else {
                0
            };
            if changes & SETS_MODE != 0 {
                file.set_permissions(Permissions::from_mode(request.u32(68)))?;
            }
            if changes & SETS_SIZE != 0 {
                file.set_len(request.u64(16))?;
            }
            Ok(Reply::attributes(&file.metadata()?))
        }
    }
}
