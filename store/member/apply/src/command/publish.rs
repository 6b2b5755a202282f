//! The replicated state about members: the membership, the attributes that members publish, and the
//! ids of removed members. Also the cluster version and the target of a downgrade.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use mainstay_ids::MemberId;
use mainstay_mvcc::{Batch, Store};
use mainstay_proto::entry::{ClusterVersion, Downgrade, Publish};
use mainstay_proto::peer::Membership;
use prost::Message;

use super::context::Context;
use crate::{
    AppliedPosition, AppliedState, Attributes, Error, Outcome, RemovedBy, error::Failure, rows,
    state::changes,
};

/// The replicated state about members and versions.
#[derive(Debug, Default)]
pub(crate) struct Members {
    membership: Arc<Membership>,
    removed_ids: Arc<HashMap<MemberId, RemovedBy>>,
    attributes: HashMap<MemberId, Attributes>,
    cluster_version: Option<String>,
    downgrade_target: Option<String>,
    changed: bool,
}

pub(crate) fn set_attributes(
    context: &mut Context<'_, '_, '_>,
    members: &mut Members,
    request: &Publish,
) -> Result<Outcome, Failure> {
    // A member can be removed after it has sent this request. Then its attributes must not appear in
    // the member list again.
    if members.removed_ids.contains_key(&MemberId(request.member)) {
        return Ok(Outcome::Done);
    }
    let (key, value) = rows::member(request);
    context.batch.put_meta(key, Some(value));
    members.insert(request.clone());
    members.changed = true;
    Ok(Outcome::Done)
}

pub(crate) fn set_cluster_version(
    context: &mut Context<'_, '_, '_>,
    members: &mut Members,
    request: &ClusterVersion,
) -> Result<Outcome, Failure> {
    let text = Bytes::copy_from_slice(request.version.as_bytes());
    context
        .batch
        .put_meta(Bytes::from_static(rows::CLUSTER_VERSION), Some(text));
    members.cluster_version = Some(request.version.clone());
    if members.downgrade_target == members.cluster_version {
        // etcd's procedure for a downgrade waits for this line on every member.
        let target = request.version.as_str();
        tracing::info!(
            "target-version" = target,
            "The server is ready to downgrade"
        );
    }
    members.changed = true;
    Ok(Outcome::Done)
}

/// Starts or ends a downgrade job. `server/src/member/upkeep/cluster_version.rs` then changes the cluster version.
pub(crate) fn set_downgrade(
    context: &mut Context<'_, '_, '_>,
    members: &mut Members,
    request: &Downgrade,
) -> Result<Outcome, Failure> {
    let target = Some(request.target_version.clone()).filter(|target| !target.is_empty());
    let text = target.clone().map(Bytes::from);
    let key = Bytes::from_static(rows::DOWNGRADE);
    context.batch.put_meta(key, text);
    members.downgrade_target = target;
    members.changed = true;
    Ok(Outcome::Done)
}

impl Members {
    pub(crate) fn load(store: &Store, applied: &AppliedPosition) -> Result<Members, Error> {
        let mut members = Members::default();
        if let Some((position, bytes)) = &applied.membership {
            members.membership = Arc::new(decode(position.index, bytes)?);
        }
        for (key, _) in store.meta_scan(rows::REMOVED)? {
            let id = rows::removed_of(&key)?;
            let split_off = store.meta(&rows::split_off_key(id))?;
            let by = split_off.map_or(RemovedBy::Quorum, |_| RemovedBy::Force);
            Arc::make_mut(&mut members.removed_ids).insert(id, by);
        }
        for (key, value) in store.meta_scan(rows::MEMBERS)? {
            members.insert(rows::member_of(&key, value)?);
        }
        if let Some(text) = store.meta(rows::CLUSTER_VERSION)? {
            members.cluster_version = Some(rows::version_of(&text)?);
        }
        if let Some(text) = store.meta(rows::DOWNGRADE)? {
            members.downgrade_target = Some(rows::version_of(&text)?);
        }
        Ok(members)
    }

    /// Applies a new membership. The ids of removed members are blocked forever, and their
    /// attributes are deleted.
    pub(crate) fn change(
        &mut self,
        batch: &mut Batch<'_>,
        index: u64,
        bytes: &Bytes,
    ) -> Result<(), Error> {
        let new_membership = decode(index, bytes)?;
        let remaining_ids: HashSet<u64> = new_membership.nodes.iter().map(|node| node.id).collect();
        let is_forced = self.membership.configs.iter().any(|voters| {
            let removed = voters.ids.iter().filter(|id| !remaining_ids.contains(id));
            removed.count() > voters.ids.len() / 2
        });
        let by = if is_forced {
            RemovedBy::Force
        } else {
            RemovedBy::Quorum
        };
        for node in &self.membership.nodes {
            if remaining_ids.contains(&node.id) {
                continue;
            }
            let id = MemberId(node.id);
            batch.put_meta(rows::removed_key(id), Some(Bytes::new()));
            batch.put_meta(rows::split_off_key(id), is_forced.then(Bytes::new));
            batch.put_meta(rows::member_key(id), None);
            Arc::make_mut(&mut self.removed_ids).insert(id, by);
            self.attributes.remove(&id);
        }
        changes::log_members(index, &self.membership, &new_membership);
        self.membership = Arc::new(new_membership);
        self.changed = true;
        Ok(())
    }

    /// Makes the current state visible to readers.
    pub(crate) fn publish_to(&self, applied_state: &AppliedState) {
        applied_state.set_membership(self.membership.clone(), self.removed_ids.clone());
        applied_state.set_attributes(self.attributes.clone());
        applied_state.set_versions(self.cluster_version.clone(), self.downgrade_target.clone());
    }

    /// Whether something changed since the last call.
    pub(crate) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    fn insert(&mut self, published: Publish) {
        let Publish {
            member,
            name,
            client_urls,
        } = published;
        self.attributes
            .insert(MemberId(member), Attributes { name, client_urls });
    }
}

fn decode(index: u64, bytes: &Bytes) -> Result<Membership, Error> {
    Membership::decode(bytes.clone()).map_err(|source| Error::Undecodable { index, source })
}
