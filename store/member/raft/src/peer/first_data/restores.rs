//! Tells two restores of one member apart. Marks cannot do that if the backup was the same, or if the cluster has no mark.
//!
//! Each restore gives the directory a random id, and a member keeps the id that each other member first showed. So a machine
//! that was off while the others were restored does not bring back its old log.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use mainstay_ids::MemberId;

use crate::process::{random, small_file};

const OWN_FILE: &str = "restore-id";
/// Has the index at which a restore has left the member. It exists until the member has first taken part in its cluster.
const INDEX_FILE: &str = "restored-at";
/// With the id of another member.
const OTHERS_PREFIX: &str = "restore-id-of-";
pub const NOT_RESTORED: u64 = 0;

#[derive(Debug, Default)]
pub struct Restores {
    dir: Option<PathBuf>,
    pub own: u64,
    index: Option<u64>,
    of_others: BTreeMap<MemberId, u64>,
}

impl Restores {
    /// An import in place gets an id too, but has no `index`: its member is in the cluster already.
    pub fn save_new(dir: &Path, index: Option<u64>) -> io::Result<()> {
        small_file::set_number(&dir.join(OWN_FILE), Some(random::number() | 1))?;
        small_file::set_number(&dir.join(INDEX_FILE), index)
    }

    pub fn load(dir: &Path) -> io::Result<Restores> {
        let mut of_others = BTreeMap::new();
        for entry in dir.read_dir()? {
            let name = entry?.file_name();
            let member = name
                .to_str()
                .and_then(|name| u64::from_str_radix(name.strip_prefix(OTHERS_PREFIX)?, 16).ok());
            if let Some(member) = member {
                of_others
                    .extend(small_file::number(&dir.join(name))?.map(|id| (MemberId(member), id)));
            }
        }
        Ok(Restores {
            dir: Some(dir.to_owned()),
            own: small_file::number(&dir.join(OWN_FILE))?.unwrap_or(NOT_RESTORED),
            index: small_file::number(&dir.join(INDEX_FILE))?,
            of_others,
        })
    }

    /// An earlier release may have used the directory since the restore. Then it has a later index.
    pub fn is_new(&self, last_index: u64) -> bool {
        self.index == Some(last_index)
    }

    /// Until this member takes part, the others may still be restored.
    pub fn expected(&self, member: MemberId) -> Option<u64> {
        self.of_others
            .get(&member)
            .copied()
            .filter(|_| self.index.is_none())
    }

    pub fn remember(&mut self, member: MemberId, id: u64) -> io::Result<()> {
        if self.expected(member).is_some() {
            return Ok(());
        }
        self.of_others.insert(member, id);
        match self.index {
            Some(_) => Ok(()),
            None => self.save(&format!("{OTHERS_PREFIX}{member}"), Some(id)),
        }
    }

    pub fn take_part(&mut self) -> io::Result<()> {
        if self.index.take().is_none() {
            return Ok(());
        }
        for (member, id) in std::mem::take(&mut self.of_others) {
            self.remember(member, id)?;
        }
        self.save(INDEX_FILE, None)
    }

    fn save(&self, name: &str, number: Option<u64>) -> io::Result<()> {
        self.dir.as_ref().map_or(Ok(()), |dir| {
            small_file::set_number(&dir.join(name), number)
        })
    }
}

pub fn is_another(expected: Option<u64>, shown: u64) -> bool {
    shown != NOT_RESTORED && expected.is_some_and(|expected| expected != shown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ids_of_the_others_are_fixed_when_the_member_takes_part() {
        let dir = tempfile::tempdir().unwrap();
        Restores::save_new(dir.path(), Some(3)).unwrap();
        let mut restores = Restores::load(dir.path()).unwrap();
        assert!(restores.is_new(3) && !restores.is_new(4));
        for id in [10, 11] {
            restores.remember(MemberId(1), id).unwrap();
            assert_eq!(restores.expected(MemberId(1)), None);
        }
        restores.take_part().unwrap();
        restores.remember(MemberId(1), 12).unwrap();
        restores.remember(MemberId(2), 20).unwrap();
        for restores in [restores, Restores::load(dir.path()).unwrap()] {
            assert!(!restores.is_new(3));
            assert_eq!(
                [1, 2, 3].map(|member| restores.expected(MemberId(member))),
                [Some(11), Some(20), None]
            );
        }
    }
}
