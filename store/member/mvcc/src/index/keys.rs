//! Byte strings in one buffer, for a node of the index: its sorted keys, or the older versions of these keys.
//!
//! A key costs its length plus four bytes. A binary search touches only a few cache lines, while
//! separately allocated keys would cost a cache miss at every step.

use std::{cmp::Ordering, ops::Range};

/// Number of elements by which full vectors grow. Doubling would leave a third of the memory
/// unused.
pub(super) const GROW_KEYS: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Keys {
    /// All keys, one after the other.
    bytes: Vec<u8>,
    /// Where each key ends in `bytes`.
    ends: Vec<u32>,
}

impl Keys {
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn total_bytes(&self) -> usize {
        self.bytes.len()
    }

    fn start(&self, at: usize) -> usize {
        at.checked_sub(1)
            .and_then(|i| self.ends.get(i))
            .map_or(0, |end| *end as usize)
    }

    pub fn key(&self, at: usize) -> &[u8] {
        let end = self.ends.get(at).map_or(0, |end| *end as usize);
        self.bytes.get(self.start(at)..end).unwrap_or_default()
    }

    /// Position of the key, or the position to insert it at.
    pub fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low + (high - low) / 2;
            match self.key(middle).cmp(key) {
                Ordering::Equal => return Ok(middle),
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    pub fn insert(&mut self, at: usize, key: &[u8]) {
        if self.ends.len() == self.ends.capacity() {
            self.ends.reserve_exact(GROW_KEYS);
        }
        self.ends.insert(at, self.start(at) as u32);
        self.replace_start(at, 0, key);
    }

    pub fn remove(&mut self, at: usize) {
        self.truncate(at, 0);
        self.ends.remove(at);
    }

    /// Replaces the first `len` bytes of the string at position `at`.
    pub fn replace_start(&mut self, at: usize, len: usize, new: &[u8]) {
        let start = self.start(at);
        self.splice(at, start..start + len, new);
    }

    /// Shortens the string at position `at` to `len` bytes.
    pub fn truncate(&mut self, at: usize, len: usize) {
        let start = self.start(at);
        self.splice(at, start + len..start + self.key(at).len(), &[]);
    }

    /// Replaces a range of `bytes` that lies in the string at position `at`.
    fn splice(&mut self, at: usize, old: Range<usize>, new: &[u8]) {
        if self.bytes.len() + new.len() > self.bytes.capacity() {
            let growth = (new.len() * GROW_KEYS).max(self.bytes.len() / GROW_KEYS);
            self.bytes.reserve_exact(growth);
        }
        for end in self.ends.iter_mut().skip(at) {
            *end = end
                .wrapping_add(new.len() as u32)
                .wrapping_sub(old.len() as u32);
        }
        self.bytes.splice(old, new.iter().copied());
    }

    pub fn release_spare(&mut self) {
        self.bytes
            .shrink_to(self.bytes.len() + self.bytes.len() / 4);
    }

    /// Removes the key at position `at` and all later keys, and returns them.
    pub fn split_off(&mut self, at: usize) -> Keys {
        let start = self.start(at);
        let right = Keys {
            bytes: self.bytes.split_off(start),
            ends: self
                .ends
                .split_off(at)
                .iter()
                .map(|end| end - start as u32)
                .collect(),
        };
        self.release_spare();
        self.ends.shrink_to(self.ends.len() + GROW_KEYS);
        right
    }

    pub fn append(&mut self, right: &Keys) {
        let offset = self.bytes.len() as u32;
        self.bytes.extend_from_slice(&right.bytes);
        self.ends.extend(right.ends.iter().map(|end| end + offset));
    }

    /// Allocated memory in bytes.
    #[cfg(test)]
    pub fn allocated(&self) -> usize {
        self.bytes.capacity() + self.ends.capacity() * size_of::<u32>()
    }
}

/// The shortest key with `left < key <= right`. Requires `left < right`.
pub(super) fn separator<'a>(left: &[u8], right: &'a [u8]) -> &'a [u8] {
    let common = left.iter().zip(right).take_while(|(a, b)| a == b).count();
    right.get(..common + 1).unwrap_or(right)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_separator_is_short_and_lies_between_both_keys() {
        assert_eq!(separator(b"apple", b"apricot"), b"apr");
        assert_eq!(separator(b"a", b"ab"), b"ab");
        assert_eq!(separator(b"", b"b"), b"b");
    }
}
