use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use mainstay_proto::authpb::{Permission, UserAddOptions, permission::Type};
use mainstay_proto::etcdserverpb as pb;
use prost::Message;
use tonic::transport::Channel;

use super::rpc::{self, Call, CallResponse, CallResult};
use crate::operations::snapshot::Product;
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;

/// Passwords of the users.
pub const ROOT_PASSWORD: &str = "root-password";
pub const PASSWORD: &str = "user-password";

/// One cluster, and a connection to its first member.
pub struct Fixture {
    pub cluster: Cluster,
    pub channel: Channel,
    /// The token of root. Empty before the login.
    pub root_token: String,
}

/// Starts one cluster of each server, etcd first.
pub async fn open_both(options: &Options, flags: &[&str]) -> Result<[Fixture; 2]> {
    let etcd = Fixture::open(&plan(options, Product::Etcd, flags)).await?;
    let subject = Fixture::open(&plan(options, Product::Mainstay, flags)).await?;
    Ok([etcd, subject])
}

/// A plan for etcd or for the subject, with one member and a low bcrypt cost. With TLS, the member does not
/// ask for client certificates: the common name of a certificate would log a client in without a token. The
/// module `certificate` tests such logins.
pub fn plan(options: &Options, product: Product, flags: &[&str]) -> Plan {
    let (binary, label) = match product {
        Product::Etcd => (options.etcd(), "etcd"),
        Product::Mainstay => (options.subject.clone(), "mainstay"),
    };
    let plan = Plan::new(&binary, label, 1)
        .tls(options.flags.tls)
        .without_client_certificates()
        .flag("--bcrypt-cost=4");
    flags.iter().fold(plan, |plan, flag| plan.flag(*flag))
}

impl Fixture {
    /// Starts the cluster, adds root and enables authentication.
    pub async fn open(plan: &Plan) -> Result<Fixture> {
        let mut fixture = Fixture::without_users(plan).await?;
        fixture.enable().await?;
        fixture.log_in_as_root().await?;
        Ok(fixture)
    }

    pub async fn without_users(plan: &Plan) -> Result<Fixture> {
        Fixture::connect(Cluster::start(plan).await?).await
    }

    /// Connects to a running cluster, without a login.
    pub async fn connect(cluster: Cluster) -> Result<Fixture> {
        let channel = cluster.connect(0).await?.channel;
        Ok(Fixture {
            cluster,
            channel,
            root_token: String::new(),
        })
    }

    /// Adds root and enables authentication.
    pub async fn enable(&self) -> Result<()> {
        let root = user_add("root", ROOT_PASSWORD);
        let steps = [root, grant_role("root", "root"), enable()];
        rpc::expect_all_succeed(&self.channel, None, steps).await
    }

    pub async fn log_in_as_root(&mut self) -> Result<()> {
        self.root_token = rpc::log_in(&self.channel, "root", ROOT_PASSWORD).await?;
        Ok(())
    }

    pub async fn call(&self, token: Option<&str>, call: &Call) -> Result<CallResponse> {
        rpc::call(&self.channel, token, call).await
    }

    /// Makes a call that must succeed, and returns the first message of the response.
    pub async fn expect_success(&self, token: Option<&str>, call: &Call) -> Result<Bytes> {
        let body = rpc::expect_success(&self.channel, token, call).await;
        body.context(self.cluster.label)
    }

    pub async fn call_as_root(&self, call: &Call) -> Result<Bytes> {
        self.expect_success(Some(&self.root_token), call).await
    }

    /// Adds a user, and a role of the same name with these permissions. Returns the user's token.
    pub async fn add_user(&self, name: &str, permissions: &[(Type, &str, &str)]) -> Result<String> {
        self.call_as_root(&role_add(name)).await?;
        for (kind, key, end) in permissions {
            let grant = grant_permission(name, *kind, key, end);
            self.call_as_root(&grant).await?;
        }
        self.call_as_root(&user_add(name, PASSWORD)).await?;
        self.call_as_root(&grant_role(name, name)).await?;
        self.log_in(name).await
    }

    /// Grants a lease and puts keys that are attached to it.
    pub async fn add_lease(&self, id: i64, keys: &[&str]) -> Result<()> {
        self.call_as_root(&rpc::lease_grant(id)).await?;
        for key in keys {
            self.call_as_root(&rpc::leased_put(key, id)).await?;
        }
        Ok(())
    }

    pub async fn log_in(&self, name: &str) -> Result<String> {
        rpc::log_in(&self.channel, name, PASSWORD).await
    }

    pub async fn member_status(&self) -> Result<pb::StatusResponse> {
        let status = Call::empty("Maintenance/Status");
        let status = self.call_as_root(&status).await?;
        Ok(pb::StatusResponse::decode(status)?)
    }
}

/// Makes the same call on both servers. The results must be equal.
pub async fn compare_call(
    fixtures: &[Fixture; 2],
    tokens: [Option<&str>; 2],
    name: &str,
    call: &Call,
) -> Result<CallResult> {
    let [etcd, subject] = fixtures;
    let expected = etcd.call(tokens[0], call).await?.result;
    let found = subject.call(tokens[1], call).await?.result;
    ensure!(
        expected == found,
        "{name} {}: etcd: {expected:?}, subject: {found:?}",
        call.path
    );
    Ok(found)
}

/// Adds a user on both servers and returns the user's token for each server.
pub async fn add_user_to_both(
    fixtures: &[Fixture; 2],
    name: &str,
    permissions: &[(Type, &str, &str)],
) -> Result<[String; 2]> {
    let [etcd, subject] = fixtures;
    let first = etcd.add_user(name, permissions).await.context("etcd")?;
    Ok([first, subject.add_user(name, permissions).await?])
}

pub fn tokens(tokens: &[String; 2]) -> [Option<&str>; 2] {
    [Some(&tokens[0]), Some(&tokens[1])]
}

pub fn root_tokens(fixtures: &[Fixture; 2]) -> [Option<&str>; 2] {
    [Some(&fixtures[0].root_token), Some(&fixtures[1].root_token)]
}

pub fn enable() -> Call {
    Call::empty("Auth/AuthEnable")
}

pub fn disable() -> Call {
    Call::empty("Auth/AuthDisable")
}

pub fn status() -> Call {
    Call::empty("Auth/AuthStatus")
}

pub fn user_add(name: &str, password: &str) -> Call {
    user_add_with(name, password, None)
}

/// Adds a user who can log in only with a certificate.
pub fn user_without_password(name: &str) -> Call {
    user_add_with(name, "", Some(true))
}

pub fn user_add_with(name: &str, password: &str, no_password: Option<bool>) -> Call {
    let request = pb::AuthUserAddRequest {
        name: name.into(),
        password: password.into(),
        options: no_password.map(|no_password| UserAddOptions { no_password }),
        ..Default::default()
    };
    Call::new("Auth/UserAdd", &request)
}

pub fn user_get(name: &str) -> Call {
    let request = pb::AuthUserGetRequest { name: name.into() };
    Call::new("Auth/UserGet", &request)
}

pub fn user_list() -> Call {
    Call::empty("Auth/UserList")
}

pub fn user_delete(name: &str) -> Call {
    let request = pb::AuthUserDeleteRequest { name: name.into() };
    Call::new("Auth/UserDelete", &request)
}

pub fn change_password(name: &str, password: &str) -> Call {
    let request = pb::AuthUserChangePasswordRequest {
        name: name.into(),
        password: password.into(),
        ..Default::default()
    };
    Call::new("Auth/UserChangePassword", &request)
}

pub fn grant_role(user: &str, role: &str) -> Call {
    let (user, role) = (user.into(), role.into());
    let request = pb::AuthUserGrantRoleRequest { user, role };
    Call::new("Auth/UserGrantRole", &request)
}

pub fn revoke_role(user: &str, role: &str) -> Call {
    let (name, role) = (user.into(), role.into());
    let request = pb::AuthUserRevokeRoleRequest { name, role };
    Call::new("Auth/UserRevokeRole", &request)
}

pub fn role_add(name: &str) -> Call {
    let request = pb::AuthRoleAddRequest { name: name.into() };
    Call::new("Auth/RoleAdd", &request)
}

pub fn role_get(role: &str) -> Call {
    let request = pb::AuthRoleGetRequest { role: role.into() };
    Call::new("Auth/RoleGet", &request)
}

pub fn role_list() -> Call {
    Call::empty("Auth/RoleList")
}

pub fn role_delete(role: &str) -> Call {
    let request = pb::AuthRoleDeleteRequest { role: role.into() };
    Call::new("Auth/RoleDelete", &request)
}

pub fn grant_permission(role: &str, kind: Type, key: &str, end: &str) -> Call {
    let perm = Permission {
        perm_type: kind as i32,
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
    };
    grant_permission_with(role, Some(perm))
}

pub fn grant_permission_with(role: &str, perm: Option<Permission>) -> Call {
    let name = role.into();
    let request = pb::AuthRoleGrantPermissionRequest { name, perm };
    Call::new("Auth/RoleGrantPermission", &request)
}

pub fn revoke_permission(role: &str, key: &str, end: &str) -> Call {
    let request = pb::AuthRoleRevokePermissionRequest {
        role: role.into(),
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
    };
    Call::new("Auth/RoleRevokePermission", &request)
}
