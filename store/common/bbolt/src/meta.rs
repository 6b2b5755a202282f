//! The two meta pages of a bbolt file. Each contains the id of the root page and the number of pages.

use std::hash::Hasher;

use fnv::FnvHasher;

use super::page::{HEADER_BYTES, Header, META, PAGE_BYTES, u32_at, u64_at};
use crate::{Error, Input};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// The page number that means "no freelist". Like etcd, we write no freelist. bbolt then
/// treats every page that is not in the tree as free.
const NO_FREELIST: u64 = u64::MAX;
/// Number of bytes that the checksum covers.
const SUMMED_BYTES: usize = 56;
/// Used bytes of a meta page, from its beginning.
const META_BYTES: usize = HEADER_BYTES + SUMMED_BYTES + 8;

/// Supported page sizes. If the first meta page is broken, bbolt begins its search for the second
/// one at the smallest size.
const PAGE_BYTES_MIN: u32 = 1024;
const PAGE_BYTES_MAX: u32 = 1 << 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Meta {
    pub page_bytes: u32,
    /// Root page of the tree of buckets.
    pub root: u64,
    /// Number of pages. Page ids must be smaller.
    pub pages: u64,
    /// Of two valid meta pages, the one with the higher transaction number is used.
    pub transaction: u64,
}

impl Meta {
    /// Returns the valid meta page with the higher transaction number. The offset of the second meta page
    /// is the page size. If the first meta page is broken, the page size is unknown, so all sizes are tried
    /// (as in bbolt).
    pub fn newest(input: &Input) -> Result<Meta, Error> {
        let read = |start: u64| -> Result<Option<Meta>, Error> {
            let mut page = [0; META_BYTES];
            if start.saturating_add(META_BYTES as u64) > input.bytes() {
                return Ok(None);
            }
            input.read_exact_at(&mut page, start)?;
            Meta::read(&page)
        };
        let first = read(0)?;
        let mut second = None;
        let mut size = first.map_or(PAGE_BYTES_MIN, |meta| meta.page_bytes);
        let size_max = first.map_or(PAGE_BYTES_MAX, |meta| meta.page_bytes);
        while second.is_none() && size <= size_max {
            second = read(size.into())?.filter(|meta| meta.page_bytes == size);
            size = size.saturating_mul(2);
        }
        let newest = [first, second]
            .into_iter()
            .flatten()
            .max_by_key(|meta| meta.transaction);
        newest.ok_or_else(|| Error::damaged("it is not a bbolt database"))
    }

    /// The size of all pages.
    pub fn bytes(&self) -> u64 {
        self.pages.saturating_mul(self.page_bytes.into())
    }

    /// Reads a meta page. `None` if it is not valid.
    pub fn read(page: &[u8]) -> Result<Option<Meta>, Error> {
        let at = |offset: usize| HEADER_BYTES + offset;
        let Some(summed) = page.get(HEADER_BYTES..at(SUMMED_BYTES)) else {
            return Ok(None);
        };
        let is_valid = u32_at(page, at(0))? == MAGIC
            && u32_at(page, at(4))? == VERSION
            && u64_at(page, at(SUMMED_BYTES))? == checksum(summed);
        let page_bytes = u32_at(page, at(8))?;
        let sizes = PAGE_BYTES_MIN..=PAGE_BYTES_MAX;
        if !is_valid || !page_bytes.is_power_of_two() || !sizes.contains(&page_bytes) {
            return Ok(None);
        }
        Ok(Some(Meta {
            page_bytes,
            root: u64_at(page, at(16))?,
            pages: u64_at(page, at(40))?,
            transaction: u64_at(page, at(48))?,
        }))
    }

    /// Encodes the whole page. As in bbolt, the transaction number determines the page id.
    pub fn page(&self) -> Vec<u8> {
        let mut page = Vec::with_capacity(PAGE_BYTES);
        let header = Header {
            id: self.transaction % 2,
            kind: META,
            count: 0,
            overflow: 0,
        };
        header.write(&mut page);
        for word in [MAGIC, VERSION, self.page_bytes, 0] {
            page.extend_from_slice(&word.to_le_bytes());
        }
        let sequence = 0;
        let rest = [
            self.root,
            sequence,
            NO_FREELIST,
            self.pages,
            self.transaction,
        ];
        for word in rest {
            page.extend_from_slice(&word.to_le_bytes());
        }
        let sum = checksum(page.get(HEADER_BYTES..).unwrap_or_default());
        page.extend_from_slice(&sum.to_le_bytes());
        page.resize(PAGE_BYTES, 0);
        page
    }
}

fn checksum(bytes: &[u8]) -> u64 {
    let mut hash = FnvHasher::default();
    hash.write(bytes);
    hash.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metas_round_trip_and_every_flipped_bit_is_detected() {
        let meta = Meta {
            page_bytes: 4096,
            root: 7,
            pages: 9,
            transaction: 3,
        };
        let page = meta.page();
        assert_eq!(Meta::read(&page).unwrap(), Some(meta));
        for bit in HEADER_BYTES * 8..META_BYTES * 8 {
            let mut flipped = page.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Meta::read(&flipped).unwrap(), None, "bit {bit}");
        }
        assert_eq!(Meta::read(&page[..META_BYTES - 9]).unwrap(), None);
    }
}
