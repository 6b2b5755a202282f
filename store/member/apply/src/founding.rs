//! The random marks that tell two foundings of a cluster apart. The ids cannot, because they depend only on flags.
//!
//! A mark is published like the name of a member, with the mark in place of the member's id. So it needs no new format:
//! every release stores it, hashes it, and sends it with a snapshot, and none lists it as a member. A cluster can have
//! several marks, because its founders propose theirs at the same time. No mark is ever replaced, so all members that
//! know a mark share the first one.

use mainstay_proto::entry::Publish;

use crate::Attributes;

/// No member can have this name, because `--initial-cluster` separates names and URLs with `=`.
const NAME: &str = "founding=mark";

/// The command that adds this mark to the cluster.
pub fn founding_mark(mark: u64) -> Publish {
    Publish {
        member: mark,
        name: NAME.to_owned(),
        client_urls: Vec::new(),
    }
}

impl Attributes {
    pub(crate) fn is_founding_mark(&self) -> bool {
        self.name == NAME && self.client_urls.is_empty()
    }
}
