//! The versions of one key, oldest first.
//!
//! The list is changed and copied while the index is locked, and a key can have millions of
//! versions. So the list consists of chunks. No operation moves more versions than one chunk has,
//! and a clone shares the chunks with the original.

use std::{collections::VecDeque, sync::Arc};

use crate::format::revision::Revision;

/// Maximum number of versions in a chunk.
const CHUNK_VERSIONS: usize = 1024;

/// A version in a list: 16 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    pub revision: Revision,
    pub tombstone: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct VersionList {
    /// No chunk is empty.
    chunks: VecDeque<Arc<VecDeque<Version>>>,
    len: usize,
}

impl VersionList {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn iter(&self) -> impl Iterator<Item = &Version> {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }

    /// Adds a version that is newer than all others.
    pub fn push(&mut self, version: Version) {
        match self.chunks.back_mut() {
            Some(last) if last.len() < CHUNK_VERSIONS => Arc::make_mut(last).push_back(version),
            _ => self.chunks.push_back(Arc::new(VecDeque::from([version]))),
        }
        self.len += 1;
    }

    /// The newest version at or before the revision `main`.
    pub fn at(&self, main: i64) -> Option<Version> {
        let is_visible = |version: &Version| version.revision.main <= main;
        let chunks = &self.chunks;
        let after = chunks.partition_point(|chunk| chunk.front().is_some_and(is_visible));
        let chunk = chunks.get(after.checked_sub(1)?)?;
        let after = chunk.partition_point(is_visible);
        chunk.get(after.checked_sub(1)?).copied()
    }

    /// Removes the versions up to and including the revision `through`.
    pub fn forget(&mut self, through: Revision) {
        let is_forgotten = |version: &Version| version.revision <= through;
        while let Some(first) = self.chunks.front_mut() {
            let count = first.partition_point(is_forgotten);
            self.len -= count;
            if count < first.len() {
                let first = Arc::make_mut(first);
                first.drain(..count);
                release_spare(first);
                break;
            }
            self.chunks.pop_front();
        }
        release_spare(&mut self.chunks);
    }
}

/// Shrinking moves all items. So a queue shrinks only after it has lost half of them since the last
/// time. Otherwise the cost of emptying it would be quadratic.
fn release_spare<T>(queue: &mut VecDeque<T>) {
    if queue.len() * 4 < queue.capacity() {
        queue.shrink_to(queue.len() * 2);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSIONS: i64 = 20_000;

    fn version(main: i64) -> Version {
        Version {
            revision: Revision::new(main, 0),
            tombstone: false,
        }
    }

    /// Versions at the even revisions from 2 to `2 * VERSIONS`.
    fn long_list() -> VersionList {
        let mut list = VersionList::default();
        (1..=VERSIONS).for_each(|number| list.push(version(2 * number)));
        list
    }

    #[test]
    fn forgetting_versions_one_by_one_is_linear_and_each_step_is_short() {
        let mut list = long_list();
        let capacity = |list: &VersionList| list.chunks.front().map(|chunk| chunk.capacity());
        // A queue that changes its capacity moves all its items.
        let (mut moved, mut moved_at_once) = (0, 0);
        for number in 1..VERSIONS {
            let before = capacity(&list);
            list.forget(Revision::new(2 * number, 0));
            if capacity(&list) < before {
                moved += list.chunks[0].len();
                moved_at_once = moved_at_once.max(list.chunks[0].len());
            }
        }
        assert!(moved <= VERSIONS as usize, "{moved} versions were moved");
        assert!(moved_at_once <= 1024, "{moved_at_once} in one step");
        assert_eq!(list.len(), 1);
        assert!(capacity(&list) <= Some(4), "the memory must be released");
    }

    #[test]
    fn a_clone_shares_the_versions_and_does_not_see_later_changes() {
        let mut list = long_list();
        let clone = list.clone();
        list.push(version(2 * VERSIONS + 2));
        list.forget(Revision::new(2, 0));
        let chunks = list.chunks.iter();
        let copied = chunks.filter(|chunk| Arc::strong_count(chunk) == 1);
        assert!(copied.map(|chunk| chunk.len()).sum::<usize>() <= 2048);
        assert!(clone.iter().eq(long_list().iter()));
    }

    #[test]
    fn the_version_at_each_revision_is_found() {
        let mut list = long_list();
        list.forget(Revision::new(5000, 0));
        assert_eq!(list.len(), list.iter().count());
        for main in 0..=2 * VERSIONS + 1 {
            let expected = (main >= 5002).then(|| version(main / 2 * 2));
            assert_eq!(list.at(main), expected, "{main}");
        }
    }
}
