//! What the members of a cluster know: the format of commands and of the store, and the version of
//! etcd's API.
//!
//! A member ignores fields that it does not know, so its data would differ from that of newer
//! members without an error. Therefore a feature with a new format must call
//! [`ClusterVersions::require_format`] before it proposes its first command. Nothing is cached,
//! because a member may be restarted with an older release at any time.

use std::collections::BTreeMap;

use mainstay_ids::MemberId;
use mainstay_proto::peer;
use prost::encoding::decode_varint;

use crate::codec::{KIND_COMMAND, KIND_MEMBERSHIP};
use crate::peer::protocol::PROTOCOL;
use crate::types::AppendRequest;

/// The first byte of a command: the key of its field `format`.
const FORMAT_KEY: u8 = 0x08;

/// The newest versions that a member knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    pub protocol: u32,
    /// The format of commands and of the store.
    pub format: u32,
    /// Major and minor version of etcd's API.
    pub api: (u32, u32),
}

impl Versions {
    pub const OWN: Versions = Versions {
        protocol: PROTOCOL as u32,
        format: mainstay_apply::FORMAT,
        api: (3, 7),
    };

    pub(crate) fn encode(self) -> peer::Versions {
        peer::Versions {
            protocol: self.protocol,
            format: self.format,
            api_major: self.api.0,
            api_minor: self.api.1,
        }
    }

    pub(crate) fn decode(message: peer::Versions) -> Versions {
        Versions {
            protocol: message.protocol,
            format: message.format,
            api: (message.api_major, message.api_minor),
        }
    }
}

/// The versions of each voter and learner; `None` for a member that did not respond.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterVersions(pub BTreeMap<MemberId, Option<Versions>>);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    #[error("format {needed} is needed, but member {member} knows only format {known}; upgrade it")]
    TooOld {
        member: MemberId,
        known: u32,
        needed: u32,
    },
    #[error(
        "format {needed} is needed, but member {member} does not say which formats it knows; \
         start or remove it"
    )]
    Unknown { member: MemberId, needed: u32 },
}

impl FormatError {
    pub fn member(&self) -> MemberId {
        let (FormatError::TooOld { member, .. } | FormatError::Unknown { member, .. }) = self;
        *member
    }
}

impl ClusterVersions {
    /// Fails unless every member knows this format. The error names a member that does not.
    pub fn require_format(&self, needed: u32) -> Result<(), FormatError> {
        for (&member, versions) in &self.0 {
            let known = versions
                .ok_or(FormatError::Unknown { member, needed })?
                .format;
            if known < needed {
                return Err(FormatError::TooOld {
                    member,
                    known,
                    needed,
                });
            }
        }
        Ok(())
    }

    /// The newest version of the API that all members know; `None` if a member did not respond.
    pub fn api(&self) -> Option<(u32, u32)> {
        let each = self
            .0
            .values()
            .map(|versions| versions.map(|versions| versions.api));
        each.min().flatten()
    }
}

/// Returns an error message if a newer release wrote this entry. Reads only its first bytes.
pub(crate) fn newer_entry(index: u64, kind: u8, payload: &[u8]) -> Option<String> {
    if kind > KIND_MEMBERSHIP {
        return Some(format!(
            "a newer release wrote entry {index}: it has the unknown kind {kind}"
        ));
    }
    let (KIND_COMMAND, Some((&FORMAT_KEY, mut rest))) = (kind, payload.split_first()) else {
        return None;
    };
    let (found, known) = (decode_varint(&mut rest).ok()?, Versions::OWN.format);
    (found > u64::from(known)).then(|| {
        format!("a newer release wrote entry {index}: it has format {found}, this program reads format {known}")
    })
}

/// Like [`newer_entry`], for an append. Such an entry must not get into the log: this member would
/// count in the quorum of an entry that it cannot apply.
pub(crate) fn newer_append(request: &AppendRequest) -> Option<String> {
    request.entries.iter().find_map(|entry| {
        let openraft::EntryPayload::Normal(command) = &entry.payload else {
            return None;
        };
        let reason = newer_entry(entry.log_id.index, KIND_COMMAND, &command.0)?;
        Some(format!(
            "{reason}. The entry was not stored. Upgrade this member"
        ))
    })
}

#[cfg(test)]
mod tests;
