//! Changes of the membership. Each is repeated until it has taken effect, because a response may be lost.

use anyhow::{Context, Result};
use mainstay_harness::member::Member;
use mainstay_proto::etcdserverpb::{
    Member as Listed, MemberAddRequest, MemberListRequest, MemberRemoveRequest, MemberUpdateRequest,
};

use super::judge::{self, call, eventually};
use crate::replica;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Role {
    Voter,
    Learner,
    Replica,
}

pub async fn list(at: &Member) -> Result<Vec<Listed>> {
    request_list(at, true).await
}

async fn request_list(at: &Member, linearizable: bool) -> Result<Vec<Listed>> {
    let request = MemberListRequest { linearizable };
    let listed = call(at, async |to| to.cluster().member_list(request).await).await?;
    Ok(listed.into_inner().members)
}

/// The id that is listed with the peer URL of `member`.
pub fn id_of(listed: &[Listed], member: &Member) -> Option<u64> {
    let url = member.peer_url();
    let found = listed.iter().find(|it| it.peer_ur_ls.contains(&url));
    found.map(|it| it.id)
}

/// Returns all members.
pub async fn add(at: &Member, new: &Member, role: Role) -> Result<Vec<Listed>> {
    let request = MemberAddRequest {
        peer_ur_ls: vec![new.peer_url()],
        is_learner: role == Role::Learner,
    };
    eventually(async || {
        // Not linearizable: a member that was alone has no quorum until the new voter runs.
        let listed = request_list(at, false).await?;
        if id_of(&listed, new).is_some() {
            return Ok(listed);
        }
        if role == Role::Replica {
            replica::add(at, new).await?;
            return list(at).await;
        }
        let added = call(at, async |to| {
            to.cluster().member_add(request.clone()).await
        })
        .await?;
        Ok(added.into_inner().members)
    })
    .await
}

/// Removes the member with the peer URL of `old`, if the cluster has one.
pub async fn remove(at: &Member, old: &Member) -> Result<()> {
    eventually(async || {
        if let Some(id) = id_of(&list(at).await?, old) {
            let request = MemberRemoveRequest { id };
            call(at, async |to| to.cluster().member_remove(request).await).await?;
        }
        Ok(())
    })
    .await
}

/// Adds `joiner` to a forced copy, which is alone, and starts it. Returns its id.
pub async fn grow(copy: &Member, joiner: &mut Member) -> Result<u64> {
    let request = MemberUpdateRequest {
        id: judge::header(copy).await?.member_id,
        peer_ur_ls: vec![copy.peer_url()],
    };
    eventually(async || {
        let request = request.clone();
        call(copy, async |to| to.cluster().member_update(request).await).await
    })
    .await?;
    let listed = add(copy, joiner, Role::Voter).await?;
    let entries = [copy, joiner].map(|it| format!("{}={}", it.name, it.peer_url()));
    joiner.set_cluster_flags(&entries.join(","));
    joiner.set_flags(["--initial-cluster-state=existing".to_owned()]);
    joiner.start()?;
    id_of(&listed, joiner).context("no new member")
}
