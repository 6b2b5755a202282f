//! The volume of a member: its data directory, and next to it the intent file of the member.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use mainstay_intent::{Intent, Mode};
use mainstay_raft::{Identity, identity};

use crate::data_dir::{self, MEMBER, MODE, STORE, WAL};

const URL_FILE: &str = "peer-url";

pub struct Volume<'a>(pub &'a Path);

#[derive(Debug, PartialEq, Eq)]
pub enum Content {
    Empty,
    /// The data of a member that was removed from its cluster.
    Removed(Identity),
    /// Removed by a forced start of another member, which may lack its writes.
    SplitOff,
    Member(Identity),
    /// Data without a readable identity. The member says what is wrong with it.
    Unknown,
}

impl Volume<'_> {
    pub fn data_dir(&self) -> PathBuf {
        self.0.join("data")
    }

    fn intent_file(&self) -> PathBuf {
        self.0.join("intent.json")
    }

    pub fn content(&self) -> Result<Content> {
        let member = self.data_dir().join(MEMBER);
        let has = |name| member.join(name).try_exists();
        Ok(match identity::load(&member) {
            Ok(Some(_)) if identity::is_split_off(&member) => Content::SplitOff,
            Ok(Some(saved)) if saved.removed => Content::Removed(saved.identity),
            Ok(Some(saved)) => Content::Member(saved.identity),
            Ok(None) if !has(STORE)? && !has(WAL)? => Content::Empty,
            Ok(None) | Err(_) => Content::Unknown,
        })
    }

    /// The peer URL of the pod that has last used this volume. Older releases did not save it.
    pub fn last_url(&self) -> Option<String> {
        let saved = fs::read_to_string(self.0.join(URL_FILE)).ok()?;
        saved.strip_suffix('\n').map(str::to_owned)
    }

    /// A member must also start on a full volume.
    pub fn save_url(&self, url: &str) {
        if self.last_url().as_deref() != Some(url)
            && let Err(error) = fs::write(self.0.join(URL_FILE), format!("{url}\n"))
        {
            eprintln!("warning: cannot write {URL_FILE}: {error}");
        }
    }

    /// Makes room for new data. Nothing is deleted: an old data directory gets another name, which is returned.
    pub fn clear(&self) -> Result<Option<PathBuf>> {
        // With this mode, the member never forms a cluster.
        let intent = Intent {
            mode: Mode::Join,
            ..Intent::default()
        };
        let old = self.data_dir();
        let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.3fZ");
        let moved = (old.try_exists()?).then(|| self.0.join(format!("data.{time}")));
        if let Some(moved) = &moved {
            fs::rename(&old, moved).with_context(|| old.display().to_string())?;
            eprintln!("moved the old data to {}", moved.display());
        }
        self.write_intent(&intent)?;
        Ok(moved)
    }

    /// Creates the data directory of a member that was just added to a running cluster.
    pub fn save_new_member(&self, added: Identity) -> Result<()> {
        let member = self.data_dir().join(MEMBER);
        let created = DirBuilder::new().recursive(true).mode(MODE).create(&member);
        created.with_context(|| member.display().to_string())?;
        data_dir::sync(self.0)?;
        data_dir::sync(&self.data_dir())?;
        Ok(identity::save(&member, added, true)?)
    }

    pub fn read_intent(&self) -> Result<Intent> {
        let path = self.intent_file();
        let text = fs::read_to_string(&path).map_err(|error| error.to_string());
        let intent = text.and_then(|text| Intent::parse(&text));
        intent
            .map_err(anyhow::Error::msg)
            .with_context(|| path.display().to_string())
    }

    pub fn write_intent(&self, intent: &Intent) -> Result<()> {
        let path = self.intent_file();
        mainstay_durable::write_private(&path, serde_json::to_vec(intent)?)
            .with_context(|| path.display().to_string())
    }
}

#[cfg(test)]
mod tests {
    use mainstay_ids::{ClusterId, MemberId};

    use super::*;

    const ADDED: Identity = Identity {
        member: MemberId(1),
        cluster: ClusterId(2),
    };

    #[test]
    fn a_volume_with_any_data_is_not_empty() {
        let dir = tempfile::tempdir().unwrap();
        let volume = Volume(dir.path());
        let member = volume.data_dir().join(MEMBER);
        assert_eq!(volume.content().unwrap(), Content::Empty);
        volume.save_new_member(ADDED).unwrap();
        assert_eq!(volume.content().unwrap(), Content::Member(ADDED));
        fs::write(member.join("identity"), "").unwrap();
        assert_eq!(volume.content().unwrap(), Content::Unknown);
        identity::delete(&member).unwrap();
        assert_eq!(volume.content().unwrap(), Content::Empty);
        fs::create_dir(member.join(WAL)).unwrap();
        assert_eq!(volume.content().unwrap(), Content::Unknown);
    }

    #[test]
    fn the_data_of_a_removed_member_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let volume = Volume(dir.path());
        volume.save_new_member(ADDED).unwrap();
        identity::save_removed(&volume.data_dir().join(MEMBER)).unwrap();
        assert_eq!(volume.content().unwrap(), Content::Removed(ADDED));
        identity::save_split_off(&volume.data_dir().join(MEMBER)).unwrap();
        assert_eq!(volume.content().unwrap(), Content::SplitOff);
        volume.clear().unwrap();
        assert_eq!(volume.content().unwrap(), Content::Empty);
        assert_eq!(volume.read_intent().unwrap().mode, Mode::Join);
        let mut entries = fs::read_dir(dir.path()).unwrap();
        assert!(entries.any(|entry| entry.unwrap().path().join("member/identity").exists()));
    }
}
