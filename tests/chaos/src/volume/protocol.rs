//! The messages of FUSE, version 7.31, as `linux/fuse.h` defines them. All numbers have the byte
//! order of the machine.

use std::{
    ffi::OsStr,
    fs::{File, Metadata},
    io::{self, Write},
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
};

use rustix::io::Errno;

pub const LOOKUP: u32 = 1;
pub const FORGET: u32 = 2;
pub const GETATTR: u32 = 3;
pub const SETATTR: u32 = 4;
pub const MKDIR: u32 = 9;
pub const UNLINK: u32 = 10;
pub const RMDIR: u32 = 11;
pub const RENAME: u32 = 12;
pub const LINK: u32 = 13;
pub const OPEN: u32 = 14;
pub const READ: u32 = 15;
pub const WRITE: u32 = 16;
pub const STATFS: u32 = 17;
pub const RELEASE: u32 = 18;
pub const FSYNC: u32 = 20;
pub const INIT: u32 = 26;
pub const OPENDIR: u32 = 27;
pub const READDIR: u32 = 28;
pub const RELEASEDIR: u32 = 29;
pub const FSYNCDIR: u32 = 30;
pub const CREATE: u32 = 35;
pub const BATCH_FORGET: u32 = 42;
pub const FALLOCATE: u32 = 43;

const WRITE_BYTES_MAX: u32 = 1 << 20;
pub const REQUEST_BYTES_MAX: usize = WRITE_BYTES_MAX as usize + 4096;
const HEADER_BYTES: usize = 40;

/// What a request needs from the device of a real file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// Nothing: the kernel's caches have the answer.
    Cached,
    Bytes(u32),
    Sync,
}

#[derive(Debug)]
pub struct Request<'a> {
    pub operation: u32,
    id: u64,
    /// The file or directory that the request is about.
    pub node: u64,
    pub body: &'a [u8],
}

impl<'a> Request<'a> {
    pub fn parse(bytes: &'a [u8]) -> Option<Request<'a>> {
        let (header, body) = bytes.split_at_checked(HEADER_BYTES)?;
        Some(Request {
            operation: u32::from_ne_bytes(field(header, 4)),
            id: u64::from_ne_bytes(field(header, 8)),
            node: u64::from_ne_bytes(field(header, 16)),
            body,
        })
    }

    pub fn cost(&self) -> Cost {
        match self.operation {
            READ | WRITE => Cost::Bytes(self.u32(16)),
            FSYNC | FSYNCDIR => Cost::Sync,
            SETATTR | MKDIR | UNLINK | RMDIR | RENAME | LINK | CREATE | FALLOCATE => Cost::Bytes(0),
            _ => Cost::Cached,
        }
    }

    pub fn u32(&self, offset: usize) -> u32 {
        u32::from_ne_bytes(field(self.body, offset))
    }

    pub fn u64(&self, offset: usize) -> u64 {
        u64::from_ne_bytes(field(self.body, offset))
    }

    /// The file name that begins at `offset` of the body.
    pub fn name(&self, offset: usize) -> &OsStr {
        let mut names = self.body[offset..].split(|byte| *byte == 0);
        OsStr::from_bytes(names.next().unwrap_or_default())
    }

    pub fn reply(&self, mut device: &File, result: io::Result<Reply>) {
        if matches!(self.operation, FORGET | BATCH_FORGET) {
            return;
        }
        let (error, body) = match result {
            Ok(reply) => (0, reply.0),
            Err(error) => (
                Errno::from_io_error(&error)
                    .unwrap_or(Errno::IO)
                    .raw_os_error(),
                vec![],
            ),
        };
        let header = Reply::default().u32s(&[16 + body.len() as u32, (-error).cast_unsigned()]);
        // This fails only if the volume was unmounted or the caller no longer waits.
        let _ = device.write(&header.u64s(&[self.id]).bytes(&body).0);
    }
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> [u8; N] {
    let field = bytes.get(offset..).and_then(<[u8]>::first_chunk);
    field.copied().unwrap_or([0; N])
}

/// The body of a reply.
#[derive(Debug, Default)]
pub struct Reply(pub Vec<u8>);

impl Reply {
    pub fn init() -> Reply {
        const BIG_WRITES: u32 = 1 << 5;
        const PARALLEL_DIROPS: u32 = 1 << 18;
        const MAX_PAGES: u32 = 1 << 22;
        let (read_ahead, flags) = (128 << 10, BIG_WRITES | PARALLEL_DIROPS | MAX_PAGES);
        let head = Reply::default().u32s(&[7, 31, read_ahead, flags, 0, WRITE_BYTES_MAX, 1]);
        let pages = (WRITE_BYTES_MAX / 4096) as u16;
        head.bytes(&pages.to_ne_bytes()).bytes(&[0; 34])
    }

    /// A file that was found or created. The kernel may not cache the name or the attributes, because
    /// tests also change the backing directory.
    pub fn entry(file: &Metadata) -> Reply {
        Reply::default().u64s(&[file.ino(), 0, 0, 0, 0]).stat(file)
    }

    pub fn attributes(file: &Metadata) -> Reply {
        Reply::default().u64s(&[0, 0]).stat(file)
    }

    fn stat(self, file: &Metadata) -> Reply {
        let times = [file.atime(), file.mtime(), file.ctime()].map(i64::cast_unsigned);
        let (mode, links) = (file.mode(), file.nlink() as u32);
        self.u64s(&[file.ino(), file.size(), file.blocks()])
            .u64s(&times)
            .u32s(&[0, 0, 0, mode, links, file.uid(), file.gid(), 0, 4096, 0])
    }

    /// One name in a directory. `next` is the position of the name after it. The type is left unknown.
    pub fn name(inode: u64, next: u64, name: &OsStr) -> Reply {
        let head = Reply::default().u64s(&[inode, next]);
        let mut reply = head.u32s(&[name.len() as u32, 0]).bytes(name.as_bytes());
        reply.0.resize(reply.0.len().next_multiple_of(8), 0);
        reply
    }

    pub fn u32s(mut self, numbers: &[u32]) -> Reply {
        self.0.extend(numbers.iter().flat_map(|n| n.to_ne_bytes()));
        self
    }

    pub fn u64s(mut self, numbers: &[u64]) -> Reply {
        self.0.extend(numbers.iter().flat_map(|n| n.to_ne_bytes()));
        self
    }

    fn bytes(mut self, bytes: &[u8]) -> Reply {
        self.0.extend_from_slice(bytes);
        self
    }
}
