//! Reads untrusted files. Every number is checked before it is used. Each page is visited at most
//! once, so reading always ends. Only one page per level of the tree is in memory.

use std::fs::File;

use super::meta::Meta;
use super::page::{self, BRANCH, BUCKET_HEADER_BYTES, HEADER_BYTES, Header, LEAF, u64_at};
use crate::{Error, Input, trailer};

/// Maximum number of levels in a tree. With pages of 4096 bytes, six levels already hold more than
/// any disk.
const DEPTH_MAX: usize = 32;
/// Maximum size of a page with its overflow pages. bbolt puts at least two values on a page, even if
/// they are long. Each value is at most as large as a request, so this limit leaves enough room.
const NODE_BYTES_MAX: u64 = 1 << 30;
/// Maximum number of buckets in a file. etcd has ten, and each other store adds eleven.
const BUCKETS_MAX: usize = 32_768;

/// An open file.
pub struct Db {
    input: Input,
    meta: Meta,
}

/// A bucket found in a file.
#[derive(Debug, Clone)]
pub struct Bucket {
    pub name: Vec<u8>,
    location: BucketLocation,
}

#[derive(Debug, Clone)]
enum BucketLocation {
    Root(u64),
    /// A small leaf page, stored as a value in the parent's leaf.
    Inline(Vec<u8>),
}

/// One scan of a file. Buckets can be read in any order, but each only once.
pub struct Scan<'a> {
    db: &'a Db,
    visited: VisitedPages,
    progress: &'a dyn Fn(u64),
}

impl Db {
    /// Opens a database of either form, with or without a checksum at its end. The checksum is not verified.
    pub fn open(file: &File) -> Result<Db, Error> {
        let input = Input::open(file)?;
        let meta = Meta::newest(&input)?;
        let bytes = trailer::database_bytes(input.bytes());
        if meta.bytes() > bytes {
            return Err(Error::damaged(format!(
                "it has {bytes} bytes, but its header says {} pages of {} bytes",
                meta.pages, meta.page_bytes
            )));
        }
        Ok(Db { input, meta })
    }

    /// Size of all pages; etcd reports it as the database size.
    pub fn bytes(&self) -> u64 {
        self.meta.bytes()
    }

    /// Begins a scan of the file.
    pub fn scan(&self) -> Scan<'_> {
        self.scan_with_progress(&|_| {})
    }

    /// Like [`Db::scan`]. Calls `progress` with the size of each page that the scan has read.
    pub fn scan_with_progress<'a>(&'a self, progress: &'a dyn Fn(u64)) -> Scan<'a> {
        Scan {
            db: self,
            progress,
            visited: VisitedPages::new(self.meta.pages),
        }
    }

    /// Reads a page with its overflow pages.
    fn node(&self, id: u64) -> Result<(Header, Vec<u8>), Error> {
        let outside_error = || Error::damaged(format!("page {id} is outside of the file"));
        let page_bytes = u64::from(self.meta.page_bytes);
        let start = id.checked_mul(page_bytes).ok_or_else(outside_error)?;
        if id >= self.meta.pages {
            return Err(outside_error());
        }
        let mut head = [0; HEADER_BYTES];
        self.input.read_exact_at(&mut head, start)?;
        let header = Header::read(&head)?;
        if header.id != id {
            return Err(Error::damaged(format!(
                "page {id} has the id {} in its header",
                header.id
            )));
        }
        let count = u64::from(header.overflow) + 1;
        let bytes = count * page_bytes;
        if id.saturating_add(count) > self.meta.pages || bytes > NODE_BYTES_MAX {
            return Err(Error::damaged(format!("page {id} is too long")));
        }
        let mut node = vec![0; usize::try_from(bytes).map_err(|_| outside_error())?];
        self.input.read_exact_at(&mut node, start)?;
        Ok((header, node))
    }
}

impl Scan<'_> {
    /// The buckets of the file, sorted by name.
    pub fn buckets(&mut self) -> Result<Vec<Bucket>, Error> {
        let mut buckets = Vec::new();
        let root = BucketLocation::Root(self.db.meta.root);
        self.walk::<Error>(&root, &mut |row| {
            if !row.is_bucket {
                return Err(Error::damaged("a row is outside of all buckets"));
            }
            if buckets.len() >= BUCKETS_MAX {
                return Err(Error::damaged("it has too many buckets"));
            }
            buckets.push(Bucket {
                name: row.key.to_vec(),
                location: location(row.value)?,
            });
            Ok(())
        })?;
        Ok(buckets)
    }

    /// Passes the rows of a bucket to `take`, in the order of their keys. An error of `take` ends
    /// the scan.
    pub fn rows<E: From<Error>>(
        &mut self,
        bucket: &Bucket,
        mut take: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        self.walk(&bucket.location, &mut |row| match row.is_bucket {
            true => Err(Error::damaged("a bucket is inside another bucket").into()),
            false => take(row.key, row.value),
        })
    }

    fn walk<E: From<Error>>(
        &mut self,
        location: &BucketLocation,
        take: &mut dyn FnMut(page::Row<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut order = KeyOrder::default();
        let root = match location {
            BucketLocation::Inline(leaf) => {
                return leaf_rows(leaf, Header::read(leaf)?, &mut order, take);
            }
            BucketLocation::Root(root) => *root,
        };
        let mut parents: Vec<Branch> = Vec::new();
        let mut next = Some(root);
        loop {
            let id = match next.take() {
                Some(id) => id,
                None => match parents.last_mut() {
                    None => return Ok(()),
                    Some(branch) => match branch.next(&mut order)? {
                        Some(id) => id,
                        None => {
                            parents.pop();
                            continue;
                        }
                    },
                },
            };
            let (header, node) = self.db.node(id)?;
            self.visited.visit(id, header.overflow)?;
            (self.progress)(node.len() as u64);
            match header.kind {
                LEAF => leaf_rows(&node, header, &mut order, take)?,
                BRANCH if parents.len() < DEPTH_MAX => parents.push(Branch {
                    node,
                    count: header.count,
                    at: 0,
                }),
                BRANCH => return Err(Error::damaged("its tree is too deep").into()),
                _ => {
                    return Err(Error::damaged(format!(
                        "page {id} is neither a leaf nor a branch"
                    ))
                    .into());
                }
            }
        }
    }
}

fn leaf_rows<E: From<Error>>(
    node: &[u8],
    header: Header,
    order: &mut KeyOrder,
    take: &mut dyn FnMut(page::Row<'_>) -> Result<(), E>,
) -> Result<(), E> {
    if header.kind != LEAF {
        return Err(Error::damaged("an inline bucket is not a leaf").into());
    }
    let mut row_bytes = 0;
    for at in 0..header.count {
        let row = page::row(node, at)?;
        // Otherwise a small file could have thousands of rows that all point to one large value.
        row_bytes += row.key.len() + row.value.len();
        if row_bytes > node.len() {
            return Err(Error::damaged("the rows of a page overlap").into());
        }
        order.check_row(row.key)?;
        take(row)?;
    }
    Ok(())
}

fn location(bucket: &[u8]) -> Result<BucketLocation, Error> {
    match u64_at(bucket, 0)? {
        0 => {
            let leaf = bucket.get(BUCKET_HEADER_BYTES..).unwrap_or_default();
            Header::read(leaf)?;
            Ok(BucketLocation::Inline(leaf.to_vec()))
        }
        root => Ok(BucketLocation::Root(root)),
    }
}

/// A branch page that is being read.
struct Branch {
    node: Vec<u8>,
    count: u16,
    at: u16,
}

impl Branch {
    fn next(&mut self, order: &mut KeyOrder) -> Result<Option<u64>, Error> {
        if self.at >= self.count {
            return Ok(None);
        }
        let (key, id) = page::child(&self.node, self.at)?;
        order.check_child(key)?;
        self.at += 1;
        Ok(Some(id))
    }
}

/// Checks that keys ascend. A branch stores a first key for each child; no key in that child may be smaller.
#[derive(Default)]
struct KeyOrder {
    last: Vec<u8>,
    /// The first key of the current child, according to its parent.
    child_start: Vec<u8>,
}

impl KeyOrder {
    fn check_row(&mut self, key: &[u8]) -> Result<(), Error> {
        if key <= self.last.as_slice() || key < self.child_start.as_slice() {
            return Err(Error::damaged("its keys are out of order"));
        }
        self.last.clear();
        self.last.extend_from_slice(key);
        Ok(())
    }

    fn check_child(&mut self, key: &[u8]) -> Result<(), Error> {
        if key <= self.last.as_slice() || key < self.child_start.as_slice() {
            return Err(Error::damaged("its branches are out of order"));
        }
        self.child_start.clear();
        self.child_start.extend_from_slice(key);
        Ok(())
    }
}

/// One bit per page, to detect pages that are reached twice. Without this check, reading might
/// never end.
struct VisitedPages(Vec<u64>);

impl VisitedPages {
    fn new(pages: u64) -> VisitedPages {
        let words = usize::try_from(pages.div_ceil(64)).unwrap_or(0);
        VisitedPages(vec![0; words])
    }

    fn visit(&mut self, id: u64, overflow: u32) -> Result<(), Error> {
        for page in id..=id.saturating_add(overflow.into()) {
            let word = usize::try_from(page / 64).ok();
            let Some(word) = word.and_then(|word| self.0.get_mut(word)) else {
                return Err(Error::damaged(format!(
                    "page {page} is outside of the file"
                )));
            };
            let bit = 1 << (page % 64);
            if *word & bit != 0 {
                return Err(Error::damaged(format!("page {page} is used twice")));
            }
            *word |= bit;
        }
        Ok(())
    }
}
