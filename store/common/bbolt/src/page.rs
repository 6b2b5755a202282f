//! Headers and elements of pages. Every read checks its bounds.

use crate::Error;

/// Page size of the files that we write. bbolt uses the same size on most machines.
pub const PAGE_BYTES: usize = 4096;
/// Size of a page header.
pub const HEADER_BYTES: usize = 16;
/// Size of an element of a leaf or branch.
pub const ELEMENT_BYTES: usize = 16;

pub const BRANCH: u16 = 0x01;
pub const LEAF: u16 = 0x02;
pub const META: u16 = 0x04;

/// Flag of an element in a leaf: the value of the element is a bucket.
pub const BUCKET_FLAG: u32 = 0x01;
/// Size of a bucket's header.
pub const BUCKET_HEADER_BYTES: usize = 16;

/// The header of a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    pub id: u64,
    pub kind: u16,
    pub count: u16,
    /// Number of following pages that belong to this one.
    pub overflow: u32,
}

/// One row of a leaf.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row<'a> {
    pub is_bucket: bool,
    pub key: &'a [u8],
    pub value: &'a [u8],
}

impl Header {
    pub fn read(page: &[u8]) -> Result<Header, Error> {
        Ok(Header {
            id: u64_at(page, 0)?,
            kind: u16_at(page, 8)?,
            count: u16_at(page, 10)?,
            overflow: u32_at(page, 12)?,
        })
    }

    pub fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_le_bytes());
        out.extend_from_slice(&self.kind.to_le_bytes());
        out.extend_from_slice(&self.count.to_le_bytes());
        out.extend_from_slice(&self.overflow.to_le_bytes());
    }
}

/// Returns the row with the given index from a leaf page. `page` includes its overflow pages.
pub fn row(page: &[u8], index: u16) -> Result<Row<'_>, Error> {
    let element = element_offset(index);
    let flags = u32_at(page, element)?;
    let offset = u32_at(page, element + 4)?;
    let key_bytes = u32_at(page, element + 8)?;
    let value_bytes = u32_at(page, element + 12)?;
    let key = data(page, element, offset, 0, key_bytes)?;
    let value = data(page, element, offset, key_bytes, value_bytes)?;
    check_not_empty(key)?;
    Ok(Row {
        is_bucket: flags & BUCKET_FLAG != 0,
        key,
        value,
    })
}

/// Reads the child with the given index from a branch page. Returns its first key and its page id.
pub fn child(page: &[u8], index: u16) -> Result<(&[u8], u64), Error> {
    let element = element_offset(index);
    let offset = u32_at(page, element)?;
    let key_bytes = u32_at(page, element + 4)?;
    let id = u64_at(page, element + 8)?;
    let key = data(page, element, offset, 0, key_bytes)?;
    check_not_empty(key)?;
    Ok((key, id))
}

fn element_offset(index: u16) -> usize {
    HEADER_BYTES + ELEMENT_BYTES * usize::from(index)
}

/// Returns the bytes that an element points to. They begin `offset + skip` bytes after the start of the element.
fn data(page: &[u8], element: usize, offset: u32, skip: u32, len: u32) -> Result<&[u8], Error> {
    let to_usize = |number: u32| usize::try_from(number).ok();
    let slice = || {
        let start = element
            .checked_add(to_usize(offset)?)?
            .checked_add(to_usize(skip)?)?;
        page.get(start..start.checked_add(to_usize(len)?)?)
    };
    slice().ok_or_else(|| Error::damaged("an element points outside its page"))
}

fn check_not_empty(key: &[u8]) -> Result<(), Error> {
    if key.is_empty() {
        return Err(Error::damaged("an element has no key"));
    }
    Ok(())
}

fn fixed<const N: usize>(bytes: &[u8], at: usize) -> Result<[u8; N], Error> {
    bytes
        .get(at..)
        .and_then(|rest| rest.first_chunk::<N>())
        .copied()
        .ok_or_else(|| Error::damaged("a page is too short for its elements"))
}

pub fn u16_at(bytes: &[u8], at: usize) -> Result<u16, Error> {
    fixed(bytes, at).map(u16::from_le_bytes)
}

pub fn u32_at(bytes: &[u8], at: usize) -> Result<u32, Error> {
    fixed(bytes, at).map(u32::from_le_bytes)
}

pub fn u64_at(bytes: &[u8], at: usize) -> Result<u64, Error> {
    fixed(bytes, at).map(u64::from_le_bytes)
}
