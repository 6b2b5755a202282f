//! Logs the changes of members, users, roles and alarms. Where etcd has such a line, the message
//! is that of etcd.
//!
//! Every member logs a change when it applies the entry. After a restart it may apply the entry
//! again. The field `index` shows which lines describe the same change.

use mainstay_auth::Caller;
use mainstay_ids::MemberId;
use mainstay_proto::authpb::permission::Type;
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::AlarmType;
use mainstay_proto::peer::{Membership, Node};
use tracing::{info, warn};

use crate::describe::{Keys, Text};

/// Logs a command that has changed users or roles, or has switched authentication on or off.
pub(crate) fn log_auth(index: u64, caller: &Caller, body: &Body) {
    let by = caller.name();
    let by = by.map(|name| tracing::field::display(Text(name.as_bytes())));
    // Each line needs a macro call of its own, so that it has its own rate limit.
    macro_rules! log {
        ($message:literal $(, $field:literal = $text:expr)* $(; $($more:tt)*)?) => {
            info!(index, by, $($field = %Text($text.as_bytes()),)* $($($more)*,)? $message)
        };
    }
    match body {
        Body::AuthEnable(_) => log!("enabled authentication"),
        Body::AuthDisable(_) => log!("disabled authentication"),
        Body::UserAdd(request) => log!("added a user", "user-name" = request.name),
        Body::UserDelete(request) => log!("deleted a user", "user-name" = request.name),
        Body::UserChangePassword(request) => {
            log!("changed a password of a user", "user-name" = request.name);
        }
        Body::UserGrantRole(request) => log!(
            "granted a role to a user",
            "user-name" = request.user,
            "role-name" = request.role
        ),
        Body::UserRevokeRole(request) => log!(
            "revoked a role from a user",
            "user-name" = request.name,
            "role-name" = request.role
        ),
        Body::RoleAdd(request) => log!("created a role", "role-name" = request.name),
        Body::RoleDelete(request) => log!("deleted a role", "role-name" = request.role),
        Body::RoleGrantPermission(request) => {
            let Some(permission) = &request.perm else {
                return;
            };
            let kind = Type::try_from(permission.perm_type);
            let kind = kind.map_or("unknown", |kind| kind.as_str_name());
            let keys = Keys(&permission.key, &permission.range_end);
            log!(
                "granted/updated a permission to a user", "role-name" = request.name;
                permission = kind, keys = %keys
            );
        }
        Body::RoleRevokePermission(request) => {
            let keys = Keys(&request.key, &request.range_end);
            log!("revoked a permission on range", "role-name" = request.role; keys = %keys);
        }
        _ => {}
    }
}

pub(crate) fn log_alarm(kind: i32, member: MemberId, is_active: bool) {
    let alarm = AlarmType::try_from(kind).map_or("unknown", |kind| kind.as_str_name());
    let member = member.to_string();
    if is_active {
        warn!(alarm, member, "alarm raised");
    } else {
        info!(alarm, member, "alarm disarmed");
    }
}

/// Logs the differences between two memberships.
pub(crate) fn log_members(index: u64, old: &Membership, new: &Membership) {
    for node in &new.nodes {
        let (member, urls) = (format!("{:x}", node.id), node.peer_urls.join(","));
        let learner = is_learner(new, node);
        let Some(before) = find(old, MemberId(node.id)) else {
            info!(index, member, urls, learner, "added member");
            continue;
        };
        if before.peer_urls != node.peer_urls {
            info!(index, member, urls, "updated member");
        }
        if node.lasting && learner && !(before.lasting && is_learner(old, before)) {
            info!(index, member, "a member is a replica now");
        }
        if is_learner(old, before) && !learner {
            info!(index, member, "promote member");
        }
    }
    for node in old
        .nodes
        .iter()
        .filter(|node| find(new, MemberId(node.id)).is_none())
    {
        let (member, urls) = (format!("{:x}", node.id), node.peer_urls.join(","));
        info!(index, member, urls, "removed member");
    }
}

fn find(membership: &Membership, id: MemberId) -> Option<&Node> {
    membership.nodes.iter().find(|node| node.id == id.0)
}

/// Whether clients see the member as a learner.
fn is_learner(membership: &Membership, node: &Node) -> bool {
    let mut configs = membership.configs.iter();
    !node.joining && !configs.any(|voters| voters.ids.contains(&node.id))
}
