//! The content of a frozen data directory: how it is written, and how it is read as text.

use std::fmt::Write as _;

use anyhow::Context;
use mainstay_proto::{
    authpb,
    etcdserverpb::{self as pb, auth_client::AuthClient},
    mvccpb::KeyValue,
};
use tonic::{Request, metadata::AsciiMetadataValue};

use crate::{
    connection::Connection,
    convert::{self, text},
};

/// Ten years, in seconds.
pub const TTL: i64 = 315_360_000;
pub const PASSWORD: &str = "frozen";

/// Writes keys with a history, a compaction, leases, a user, a role and a removed member.
pub async fn write_first_part(member: &Connection) -> anyhow::Result<()> {
    write_keys(member, "first", 1).await?;
    compact(member).await?;
    add_user(member, "reader").await?;
    let id = add_learner(member, "http://127.0.0.2:0").await?;
    member
        .cluster()
        .member_remove(pb::MemberRemoveRequest { id })
        .await?;
    Ok(())
}

/// Writes more of each, and an alarm. Then it enables authentication.
pub async fn write_second_part(member: &Connection) -> anyhow::Result<()> {
    write_keys(member, "second", 3).await?;
    member
        .kv()
        .put(convert::put("first/changed", "again", 0, false))
        .await?;
    add_user(member, "root").await?;
    let id = add_learner(member, "http://127.0.0.3:0").await?;
    let alarm = pb::AlarmRequest {
        action: pb::alarm_request::AlarmAction::Activate.into(),
        member_id: id,
        alarm: pb::AlarmType::Nospace.into(),
    };
    member.maintenance().alarm(alarm).await?;
    enable_auth(member).await
}

pub async fn compact(member: &Connection) -> anyhow::Result<()> {
    let compaction = pb::CompactionRequest {
        revision: 4,
        physical: true,
    };
    member.kv().compact(compaction).await?;
    Ok(())
}

pub async fn enable_auth(member: &Connection) -> anyhow::Result<()> {
    AuthClient::new(member.channel())
        .auth_enable(pb::AuthEnableRequest {})
        .await?;
    Ok(())
}

/// Uses the leases `lease` and `lease + 1`, and revokes the second one.
pub async fn write_keys(member: &Connection, prefix: &str, lease: i64) -> anyhow::Result<()> {
    let (mut kv, revoked) = (member.kv(), lease + 1);
    for id in [lease, revoked] {
        member
            .lease()
            .lease_grant(pb::LeaseGrantRequest { ttl: TTL, id })
            .await?;
    }
    for (key, value, lease) in [
        ("changed", "1", 0),
        ("changed", "2", 0),
        ("deleted", "3", 0),
        ("changed", "4", 0),
        ("empty", "", 0),
        ("leased", "5", lease),
        ("revoked/a", "6", revoked),
        ("revoked/b", "7", revoked),
    ] {
        kv.put(convert::put(
            &format!("{prefix}/{key}"),
            value,
            lease,
            false,
        ))
        .await?;
    }
    let binary_key = [prefix.as_bytes(), b"/\0\xff"].concat();
    kv.put(convert::put_bytes(binary_key, vec![0, 0x80, 0xff]))
        .await?;
    kv.delete_range(convert::delete(&format!("{prefix}/deleted"), "", false))
        .await?;
    member
        .lease()
        .lease_revoke(pb::LeaseRevokeRequest { id: revoked })
        .await?;
    Ok(())
}

/// Adds a user, and a role with the same name.
pub async fn add_user(member: &Connection, name: &str) -> anyhow::Result<()> {
    let mut auth = AuthClient::new(member.channel());
    let name = || name.to_owned();
    let user = pb::AuthUserAddRequest {
        name: name(),
        password: PASSWORD.to_owned(),
        ..Default::default()
    };
    auth.user_add(user).await?;
    auth.role_add(pb::AuthRoleAddRequest { name: name() })
        .await?;
    let perm = Some(authpb::Permission {
        key: text("first/"),
        range_end: text("first0"),
        ..Default::default()
    });
    auth.role_grant_permission(pb::AuthRoleGrantPermissionRequest { name: name(), perm })
        .await?;
    auth.user_grant_role(pb::AuthUserGrantRoleRequest {
        user: name(),
        role: name(),
    })
    .await?;
    Ok(())
}

/// The learner never starts. Nothing can listen on port 0.
pub async fn add_learner(member: &Connection, url: &str) -> anyhow::Result<u64> {
    let request = pb::MemberAddRequest {
        peer_ur_ls: vec![url.to_owned()],
        is_learner: true,
    };
    let added = member.cluster().member_add(request).await?.into_inner();
    Ok(added.member.context("no member")?.id)
}

/// The token of a user, for requests.
pub struct Login(Option<AsciiMetadataValue>);

impl Login {
    /// For a store without authentication.
    pub const NONE: Login = Login(None);

    pub async fn new(member: &Connection, name: &str) -> anyhow::Result<Login> {
        let request = pb::AuthenticateRequest {
            name: name.to_owned(),
            password: PASSWORD.to_owned(),
        };
        let response = AuthClient::new(member.channel())
            .authenticate(request)
            .await?;
        Ok(Login(Some(response.into_inner().token.parse()?)))
    }

    pub fn ask<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        request
    }
}

/// Everything that a client can read, one fact in each line.
pub async fn describe(member: &Connection, history: History) -> anyhow::Result<String> {
    let (root, mut out) = (Login::new(member, "root").await?, String::new());
    let status = member
        .maintenance()
        .status(root.ask(pb::StatusRequest {}))
        .await?;
    let header = status.into_inner().header.context("no header")?;
    writeln!(
        out,
        "member {:x} of cluster {:x}",
        header.member_id, header.cluster_id
    )?;
    describe_store(member, &root, history, &mut out).await?;
    let alarms = member
        .maintenance()
        .alarm(root.ask(pb::AlarmRequest::default()))
        .await?;
    for alarm in alarms.into_inner().alarms {
        writeln!(out, "alarm {} of {:x}", alarm.alarm, alarm.member_id)?;
    }
    let members = member
        .cluster()
        .member_list(root.ask(pb::MemberListRequest::default()))
        .await?;
    for member in members.into_inner().members {
        let (id, name, urls, learner) =
            (member.id, member.name, member.peer_ur_ls, member.is_learner);
        writeln!(out, "member {id:x}: {name:?}, {urls:?}, learner {learner}")?;
    }
    Ok(out)
}

/// Whether a description has the earlier revisions. A restore from an archive need not have them.
#[derive(Clone, Copy)]
pub enum History {
    With,
    /// Begins with the last compacted revision, because a raised revision has too many before it.
    SinceCompaction,
    Without,
}

/// The keys, leases and users of one store.
pub async fn describe_store(
    member: &Connection,
    root: &Login,
    history: History,
    out: &mut String,
) -> anyhow::Result<()> {
    describe_keys(member, root, history, out).await?;
    let leases = member
        .lease()
        .lease_leases(root.ask(pb::LeaseLeasesRequest {}))
        .await?;
    let mut ids: Vec<i64> = leases
        .get_ref()
        .leases
        .iter()
        .map(|lease| lease.id)
        .collect();
    ids.sort_unstable();
    for id in ids {
        let request = root.ask(pb::LeaseTimeToLiveRequest { id, keys: true });
        let lease = member
            .lease()
            .lease_time_to_live(request)
            .await?
            .into_inner();
        writeln!(out, "lease {id}: {} s, {:?}", lease.granted_ttl, lease.keys)?;
    }
    describe_users(member, root, out).await
}

async fn describe_keys(
    member: &Connection,
    root: &Login,
    history: History,
    out: &mut String,
) -> anyhow::Result<()> {
    let hash = member
        .maintenance()
        .hash_kv(root.ask(pb::HashKvRequest::default()))
        .await?
        .into_inner();
    let header = hash.header.context("no header")?;
    if !matches!(history, History::Without) {
        writeln!(
            out,
            "revision {}, compacted {}, hash {}",
            header.revision, hash.compact_revision, hash.hash
        )?;
    }
    let first = match history {
        History::With => 1,
        History::SinceCompaction => hash.compact_revision - 1,
        History::Without => header.revision,
    };
    let mut before: Vec<KeyValue> = Vec::new();
    for revision in first..=header.revision {
        let all = pb::RangeRequest {
            key: text("\0"),
            range_end: text("\0"),
            revision,
            ..Default::default()
        };
        let now = match member.kv().range(root.ask(all)).await {
            Ok(response) => response.into_inner().kvs,
            Err(status) => {
                writeln!(out, "{revision}: {}", status.message())?;
                continue;
            }
        };
        for kv in now.iter().filter(|kv| !before.contains(kv)) {
            let numbers = [kv.create_revision, kv.mod_revision, kv.version, kv.lease];
            writeln!(
                out,
                "{revision}: {:?} = {:?}, {numbers:?}",
                kv.key, kv.value
            )?;
        }
        for deleted in before
            .iter()
            .filter(|old| now.iter().all(|kv| kv.key != old.key))
        {
            writeln!(out, "{revision}: {:?} deleted", deleted.key)?;
        }
        before = now;
    }
    Ok(())
}

async fn describe_users(member: &Connection, root: &Login, out: &mut String) -> anyhow::Result<()> {
    let mut auth = AuthClient::new(member.channel());
    let status = auth
        .auth_status(root.ask(pb::AuthStatusRequest {}))
        .await?
        .into_inner();
    writeln!(
        out,
        "authentication {}, revision {}",
        status.enabled, status.auth_revision
    )?;
    for name in auth
        .user_list(root.ask(pb::AuthUserListRequest {}))
        .await?
        .into_inner()
        .users
    {
        let user = auth
            .user_get(root.ask(pb::AuthUserGetRequest { name: name.clone() }))
            .await?;
        let login = Login::new(member, &name).await?;
        let mut reads = Vec::new();
        for key in ["first/changed", "second/changed"] {
            let request = login.ask(convert::range(key, "", 0, 0, false));
            reads.push(member.kv().range(request).await.is_ok());
        }
        writeln!(
            out,
            "user {name}: {:?}, reads {reads:?}",
            user.into_inner().roles
        )?;
    }
    for role in auth
        .role_list(root.ask(pb::AuthRoleListRequest {}))
        .await?
        .into_inner()
        .roles
    {
        let found = auth
            .role_get(root.ask(pb::AuthRoleGetRequest { role: role.clone() }))
            .await?;
        for perm in found.into_inner().perm {
            writeln!(
                out,
                "role {role}: {}, {:?} to {:?}",
                perm.perm_type, perm.key, perm.range_end
            )?;
        }
    }
    Ok(())
}
