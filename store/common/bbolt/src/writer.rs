//! Writes a new file. Buckets must come in the order of their names, rows in the order of their
//! keys.

use std::fs::File;
use std::io::Write;

use super::meta::Meta;
use super::page::{BUCKET_HEADER_BYTES, PAGE_BYTES};
use super::tree::{FinishedTree, Pages, Tree};
use crate::{Error, Form, Output};

/// The first page after the two meta pages.
const FIRST_PAGE: u64 = 2;
/// A bucket of at most this size is stored in its parent's leaf, as in bbolt.
const INLINE_BYTES_MAX: usize = PAGE_BYTES / 4;

/// A file that is being written. It is valid only after [`Writer::finish`] or [`Writer::finish_stream`].
pub struct Writer<W: Write = Output> {
    pages: Pages<W>,
    buckets: Tree,
}

/// The rows of one bucket.
pub struct BucketWriter<'a, W: Write = Output> {
    writer: &'a mut Writer<W>,
    name: &'a [u8],
    rows: Tree,
}

/// What the first pages of a file say about its last ones. It depends only on the rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    root: u64,
    pages: u64,
}

impl Layout {
    /// The size of the file.
    pub fn bytes(&self) -> u64 {
        self.pages * PAGE_BYTES as u64
    }

    pub(crate) fn meta_pages(&self) -> Vec<u8> {
        let meta = |transaction| Meta {
            page_bytes: PAGE_BYTES as u32,
            root: self.root,
            pages: self.pages,
            transaction,
        };
        [meta(2).page(), meta(1).page()].concat()
    }
}

impl Writer {
    /// Begins a backup in an empty file, which must be readable too.
    pub fn new(file: File, form: Form) -> Result<Writer, Error> {
        Ok(Writer::after_meta_pages(Output::without_start(file, form)?))
    }

    /// Writes the root and the meta pages, and reads the file once for its checksum. Returns the file without syncing it.
    pub fn finish(self) -> Result<File, Error> {
        self.finish_with_progress(|_, _| {})
    }

    /// Like [`Writer::finish`]. Calls `progress` with the length of each part that it has read, and that of all.
    pub fn finish_with_progress(self, progress: impl FnMut(u64, u64)) -> Result<File, Error> {
        let (output, layout) = self.finish_stream()?;
        output.seal(&layout.meta_pages(), progress)
    }
}

impl<W: Write> Writer<W> {
    /// Begins a database that is written from its first byte to its last, without a checksum. The result is valid only if
    /// `layout` is what [`Writer::finish_stream`] returns. So write the same rows to [`std::io::Sink`] first.
    pub fn stream(mut out: W, layout: Layout) -> Result<Writer<W>, Error> {
        out.write_all(&layout.meta_pages())?;
        Ok(Writer::after_meta_pages(out))
    }

    pub(crate) fn after_meta_pages(out: W) -> Writer<W> {
        let next = FIRST_PAGE;
        Writer {
            pages: Pages { out, next },
            buckets: Tree::default(),
        }
    }

    /// Begins a bucket. Names must ascend.
    pub fn bucket<'a>(&'a mut self, name: &'a [u8]) -> BucketWriter<'a, W> {
        BucketWriter {
            writer: self,
            name,
            rows: Tree::default(),
        }
    }

    /// Writes the root.
    pub fn finish_stream(mut self) -> Result<(W, Layout), Error> {
        let root = match self.buckets.finish(&mut self.pages)? {
            FinishedTree::Root(root) => root,
            FinishedTree::Unwritten(leaf) => self.pages.write(&leaf)?,
        };
        let Pages { out, next: pages } = self.pages;
        Ok((out, Layout { root, pages }))
    }
}

impl<W: Write> BucketWriter<'_, W> {
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        self.rows.add_row(&mut self.writer.pages, key, value, false)
    }

    pub fn finish(self) -> Result<(), Error> {
        let BucketWriter { writer, name, rows } = self;
        let (root, inline) = match rows.finish(&mut writer.pages)? {
            FinishedTree::Root(root) => (root, Vec::new()),
            FinishedTree::Unwritten(leaf) if leaf.bytes() <= INLINE_BYTES_MAX => {
                (0, leaf.encode(0, 0))
            }
            FinishedTree::Unwritten(leaf) => (writer.pages.write(&leaf)?, Vec::new()),
        };
        let mut value = Vec::with_capacity(BUCKET_HEADER_BYTES + inline.len());
        value.extend_from_slice(&root.to_le_bytes());
        value.extend_from_slice(&0_u64.to_le_bytes());
        value.extend_from_slice(&inline);
        writer
            .buckets
            .add_row(&mut writer.pages, name, &value, true)
    }
}
