//! The part of bbolt 1.5's file format that etcd uses: buckets of rows, in a B+tree of pages.
//! [`schema`] has etcd's names in such a file, and [`trailer`] the checksum of a backup. This crate needs
//! no RocksDB, so the operator can use it. [`Input`] and [`Output`] lie below all that, and hide whether a file is compressed.
//!
//! The writer streams sorted rows into a new file and builds the tree bottom-up. The reader checks
//! every bound. No existing crate does both: the Rust port of bbolt maps the file into memory and
//! trusts its content, and other crates have different formats. Numbers are little-endian, as on all
//! machines that etcd supports. Below, the numbers in parentheses are sizes in bytes.
//!
//! ```text
//! page      id (8), kind (2), number of elements (2), overflow pages (4), elements, data
//! meta      magic, version, page size, flags (4 each), root bucket (16), freelist (8),
//!           pages in the file (8), transaction (8), FNV-1a of the preceding fields (8)
//! leaf      per row: flags, offset from this element to the key, key length, value length (4 each)
//! branch    per child: offset of its first key (4), key length (4), page (8)
//! bucket    root page (8), sequence (8); if the root page is 0, a small leaf page follows
//! ```

mod error;
mod form;
mod input;
mod meta;
mod node;
mod output;
pub mod packed;
mod page;
mod reader;
pub mod revision;
pub mod schema;
pub mod trailer;
mod tree;
pub mod version;
mod writer;

pub use error::Error;
pub use form::{COMPRESSED_SUFFIX, Form};
pub use input::Input;
pub use output::Output;
pub use reader::{Bucket, Db, Scan};
pub use writer::{BucketWriter, Layout, Writer};
