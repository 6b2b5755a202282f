//! The ids of this member and its cluster. They are derived from the initial cluster and then
//! stored in a file.
//!
//! As in etcd, the member id is a SHA-1 hash of the peer URLs and the cluster token, and the
//! cluster id is a hash of the member ids. So tools that know this rule compute the same ids.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use mainstay_apply::{AppliedPosition, LogPosition};
use mainstay_ids::{ClusterId, MemberId};
use mainstay_proto::peer;
use prost::Message;
use sha1::{Digest, Sha1};

use crate::process::small_file;
use crate::types::Peer;

const IDENTITY_FILE: &str = "identity";
const FORMAT: &str = "mainstay-identity ";
const VERSION: u32 = 1;
/// The version of a restored member until its cluster has raised the revision. A program that cannot raise it must refuse.
const RAISING_VERSION: u32 = 2;
const RAISE_LABEL: &str = "raise-to ";
/// If this file exists, the member was removed and its data is no longer used.
const REMOVED_FILE: &str = "removed";
/// If this file exists too, the data may have acknowledged writes that the member which reported the removal lacks.
const SPLIT_OFF_FILE: &str = "split-off";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub member: MemberId,
    pub cluster: ClusterId,
}

#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("identity file {path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "identity file {path} is empty or damaged. Copy it back from a backup of this member; \
         otherwise remove the member from the cluster, delete its data, and add it again"
    )]
    Format { path: PathBuf },
    #[error(
        "a newer release wrote this data directory: {path} has format {found}, this program reads \
         format {RAISING_VERSION}. Start this member with the newer release"
    )]
    Newer { path: PathBuf, found: u32 },
    #[error("member {0} is not in the initial cluster")]
    NotListed(String),
}

/// The first members of a new cluster, and the token that distinguishes it from other clusters.
#[derive(Clone, Debug)]
pub struct InitialCluster {
    pub members: Vec<Peer>,
    pub token: String,
}

impl InitialCluster {
    pub fn member_id(&self, peer: &Peer) -> MemberId {
        let mut urls = peer.peer_urls.clone();
        urls.sort();
        let mut hash = Sha1::new();
        hash.update(urls.concat());
        hash.update(&self.token);
        MemberId(id_from_hash(&hash.finalize()))
    }

    /// The members with their ids, sorted by id.
    pub fn by_id(&self) -> Vec<(MemberId, Peer)> {
        let mut members: Vec<_> = self
            .members
            .iter()
            .map(|peer| (self.member_id(peer), peer.clone()))
            .collect();
        members.sort_by_key(|(id, _)| *id);
        members
    }

    /// The applied position for a new cluster that starts with existing data. Every member's store gets this
    /// position. Its index is the number of members, as if each member had been added by one entry. etcd's
    /// restored clusters do the same. All members must start with the same data.
    pub fn initial_position(&self) -> AppliedPosition {
        let members = self.by_id();
        let position = LogPosition {
            term: 1,
            index: members.len() as u64,
        };
        let membership = peer::Membership {
            configs: vec![peer::Voters {
                ids: members.iter().map(|(id, _)| id.0).collect(),
            }],
            nodes: members
                .into_iter()
                .map(|(id, member)| peer::Node {
                    id: id.0,
                    name: member.name,
                    peer_urls: member.peer_urls,
                    joining: false,
                    lasting: false,
                })
                .collect(),
        };
        AppliedPosition {
            log: Some(position),
            membership: Some((position, membership.encode_to_vec().into())),
        }
    }

    pub fn identity(&self, name: &str) -> Result<Identity, IdentityError> {
        let own_peer = self
            .members
            .iter()
            .find(|peer| peer.name == name)
            .ok_or_else(|| IdentityError::NotListed(name.to_owned()))?;
        let mut hash = Sha1::new();
        for (id, _) in self.by_id() {
            hash.update(id.0.to_be_bytes());
        }
        Ok(Identity {
            member: self.member_id(own_peer),
            cluster: ClusterId(id_from_hash(&hash.finalize())),
        })
    }
}

pub(crate) fn id_from_hash(digest: &[u8]) -> u64 {
    digest
        .iter()
        .take(8)
        .fold(0, |id, byte| id << 8 | u64::from(*byte))
}

/// The stored identity of a member that has started before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavedIdentity {
    pub identity: Identity,
    /// The member was added to a running cluster, so it must never form a new one.
    pub joined: bool,
    /// The member was permanently removed from its cluster.
    pub removed: bool,
    /// The lowest revision at which the restored cluster of this member may serve.
    pub raise_to: Option<i64>,
}

/// Reads the stored identity from `dir`; `None` if there is none.
pub fn load(dir: &Path) -> Result<Option<SavedIdentity>, IdentityError> {
    let path = dir.join(IDENTITY_FILE);
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(IdentityError::Io { path, source }),
    };
    let mut lines = text.lines();
    let version = lines.next().and_then(|line| line.strip_prefix(FORMAT));
    let version: Option<u32> = version.and_then(|version| version.parse().ok());
    if let Some(found) = version.filter(|found| *found > RAISING_VERSION) {
        return Err(IdentityError::Newer { path, found });
    }
    let mut id = |label: &str| {
        let value = lines.next()?.strip_prefix(label)?;
        u64::from_str_radix(value, 16).ok()
    };
    let (member, cluster) = (id("member "), id("cluster "));
    let is_raising = version == Some(RAISING_VERSION);
    let raise_to = is_raising.then(|| id(RAISE_LABEL)).flatten();
    match (
        version == Some(VERSION) || raise_to.is_some(),
        member,
        cluster,
    ) {
        (true, Some(member), Some(cluster)) => Ok(Some(SavedIdentity {
            identity: Identity {
                member: MemberId(member),
                cluster: ClusterId(cluster),
            },
            joined: lines.next() == Some("joined"),
            removed: dir.join(REMOVED_FILE).exists(),
            raise_to: raise_to.map(u64::cast_signed),
        })),
        _ => Err(IdentityError::Format { path }),
    }
}

/// Writes the identity file atomically: temporary file, sync, rename, sync of the directory.
pub fn save(dir: &Path, identity: Identity, joined: bool) -> Result<(), IdentityError> {
    let Identity { member, cluster } = identity;
    let joined = if joined { "joined\n" } else { "" };
    let text = format!("{FORMAT}{VERSION}\nmember {member}\ncluster {cluster}\n{joined}");
    write(dir, IDENTITY_FILE, &text)
}

/// Like [`save`], for a restored member whose cluster must raise its revisions to at least `raise_to` before it serves.
pub fn save_raising(dir: &Path, identity: Identity, raise_to: i64) -> Result<(), IdentityError> {
    let Identity { member, cluster } = identity;
    let text = format!(
        "{FORMAT}{RAISING_VERSION}\nmember {member}\ncluster {cluster}\n{RAISE_LABEL}{raise_to:x}\n"
    );
    write(dir, IDENTITY_FILE, &text)
}

/// Deletes the stored identity. Call this only before raft starts.
pub fn delete(dir: &Path) -> Result<(), IdentityError> {
    let path = dir.join(IDENTITY_FILE);
    match fs::remove_file(&path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(IdentityError::Io { path, source })
        }
        _ => Ok(()),
    }
}

/// Writes a file into `dir` which says that this member was removed from its cluster.
pub fn save_removed(dir: &Path) -> Result<(), IdentityError> {
    write(
        dir,
        REMOVED_FILE,
        "this member was removed from its cluster\n",
    )
}

/// Notes that a forced start has removed the member. Call this before [`save_removed`].
pub fn save_split_off(dir: &Path) -> Result<(), IdentityError> {
    write(
        dir,
        SPLIT_OFF_FILE,
        "another member was forced to continue alone, and may lack writes of this one\n",
    )
}

/// Undoes [`save_removed`] and [`save_split_off`], for a member that is forced itself.
pub(crate) fn clear_split_off(dir: &Path) -> io::Result<()> {
    [REMOVED_FILE, SPLIT_OFF_FILE]
        .iter()
        .try_for_each(|name| small_file::set_number(&dir.join(name), None))
}

pub fn is_split_off(dir: &Path) -> bool {
    dir.join(SPLIT_OFF_FILE).exists()
}

fn write(dir: &Path, name: &str, text: &str) -> Result<(), IdentityError> {
    let path = dir.join(name);
    small_file::write(&path, text).map_err(|source| IdentityError::Io { path, source })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ids that etcd 3.7.1 gives a single default member.
    #[test]
    fn ids_are_the_same_as_in_etcd() {
        let cluster = InitialCluster {
            members: vec![Peer {
                name: "default".into(),
                peer_urls: vec!["http://localhost:2380".into()],
                joining: false,
                lasting: false,
            }],
            token: "etcd-cluster".into(),
        };
        let identity = cluster.identity("default").unwrap();
        assert_eq!(identity.member, MemberId(0x8e9e_05c5_2164_694d));
        assert_eq!(identity.cluster, ClusterId(0xcdf8_1819_4e3a_8c32));
    }

    #[test]
    fn a_saved_identity_is_loaded_and_an_unknown_format_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(load(dir.path()).unwrap(), None);
        let identity = Identity {
            member: MemberId(7),
            cluster: ClusterId(u64::MAX),
        };
        for joined in [false, true] {
            save(dir.path(), identity, joined).unwrap();
            let saved = SavedIdentity {
                identity,
                joined,
                removed: false,
                raise_to: None,
            };
            assert_eq!(load(dir.path()).unwrap(), Some(saved));
        }
        save_raising(dir.path(), identity, i64::MAX).unwrap();
        assert_eq!(load(dir.path()).unwrap().unwrap().raise_to, Some(i64::MAX));
        save_removed(dir.path()).unwrap();
        assert!(load(dir.path()).unwrap().unwrap().removed);
        fs::write(dir.path().join(IDENTITY_FILE), "mainstay-identity 3\n").unwrap();
        assert!(matches!(
            load(dir.path()),
            Err(IdentityError::Newer { found: 3, .. })
        ));
        fs::write(dir.path().join(IDENTITY_FILE), "").unwrap();
        assert!(matches!(
            load(dir.path()),
            Err(IdentityError::Format { .. })
        ));
    }
}
