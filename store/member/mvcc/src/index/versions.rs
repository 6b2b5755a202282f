//! Lists of the versions of keys that are written often.
//!
//! A read at an older revision follows links from record to record. That is cheap for a key with
//! few versions. A key with more than [`LIST_ABOVE`] versions gets a list. A read then costs a
//! binary search. If the needed version is older than all versions in the list, the read also follows
//! at most `LIST_ABOVE` links.

use std::collections::HashMap;

use super::version_list::{Version, VersionList};
use crate::format::revision::Revision;

/// A key with more uncompacted versions than this gets a list.
pub(crate) const LIST_ABOVE: u32 = 32;

/// Where a read at an older revision starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadStart {
    /// This is the newest record at or before the revision.
    Exact(Version),
    /// This record is after the revision: follow its links.
    Follow(Revision),
}

#[derive(Debug, Default)]
pub(crate) struct Versions {
    lists: HashMap<Box<[u8]>, VersionList>,
}

impl Versions {
    /// Adds a new version of a key that now has `record_count` uncompacted versions.
    pub fn add(&mut self, key: &[u8], record_count: u32, version: Version) {
        if let Some(list) = self.lists.get_mut(key) {
            list.push(version);
        } else if record_count > LIST_ABOVE {
            self.lists.entry(Box::from(key)).or_default().push(version);
        }
    }

    /// Where a read at the revision `main` starts. `latest` is the newest record of the key, and it must be
    /// after that revision.
    pub fn start(&self, key: &[u8], latest: Revision, main: i64) -> ReadStart {
        let Some(list) = self.lists.get(key) else {
            return ReadStart::Follow(latest);
        };
        match list.at(main) {
            Some(version) => ReadStart::Exact(version),
            None => ReadStart::Follow(list.iter().next().map_or(latest, |v| v.revision)),
        }
    }

    /// Removes the versions up to and including the revision `through`. Removes the whole list if only a few
    /// versions remain.
    pub fn forget(&mut self, key: &[u8], through: Revision) {
        let Some(list) = self.lists.get_mut(key) else {
            return;
        };
        list.forget(through);
        if list.len() < LIST_ABOVE as usize / 2 {
            self.lists.remove(key);
        }
    }

    pub fn list(&self, key: &[u8]) -> Option<&VersionList> {
        self.lists.get(key)
    }

    /// Restores a list that was read from a checkpoint.
    pub fn restore(&mut self, key: &[u8], list: VersionList) {
        if list.len() > 0 {
            self.lists.insert(Box::from(key), list);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(main: i64) -> Version {
        Version {
            revision: Revision::new(main, 0),
            tombstone: false,
        }
    }

    #[test]
    fn only_keys_with_many_versions_have_a_list() {
        let (mut versions, key) = (Versions::default(), b"k".as_slice());
        for main in 1..=100 {
            versions.add(key, main as u32, version(main));
        }
        let latest = Revision::new(100, 0);
        assert_eq!(
            versions.start(key, latest, 60),
            ReadStart::Exact(version(60))
        );
        assert_eq!(
            versions.start(key, latest, 33),
            ReadStart::Exact(version(33))
        );
        assert_eq!(
            versions.start(key, latest, 32),
            ReadStart::Follow(Revision::new(33, 0))
        );
        versions.forget(key, Revision::new(80, 0));
        assert_eq!(
            versions.start(key, latest, 90),
            ReadStart::Exact(version(90))
        );
        versions.forget(key, Revision::new(90, 0));
        assert_eq!(versions.start(key, latest, 95), ReadStart::Follow(latest));
    }
}
