//! The record of a forced start that has left other voters behind.
//!
//! It is published like a [mark of the founding](crate::founding_mark), with its revision in place of a member's id. So it
//! needs no new format either.

use mainstay_ids::MemberId;
use mainstay_proto::entry::Publish;

use crate::Attributes;

/// No member can have this name, because `--initial-cluster` separates names and URLs with `=`.
const NAME: &str = "recovery=mark";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The forced start has raised the cluster to this revision. Of two recoveries, the one with the higher revision is the later.
    pub revision: i64,
    /// Where the members that were left behind may still run.
    pub peer_urls: Vec<String>,
}

impl Recovery {
    /// The command that adds this record, or replaces its URLs.
    pub fn command(self) -> Publish {
        Publish {
            member: self.revision.cast_unsigned(),
            name: NAME.to_owned(),
            client_urls: self.peer_urls,
        }
    }

    pub(crate) fn of((id, published): (&MemberId, &Attributes)) -> Option<Recovery> {
        (published.name == NAME).then(|| Recovery {
            revision: id.0.cast_signed(),
            peer_urls: published.client_urls.clone(),
        })
    }
}
