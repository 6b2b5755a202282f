use anyhow::{Result, ensure};
use mainstay_proto::authpb::{Permission, permission::Type};
use mainstay_proto::etcdserverpb as pb;
use prost::Message;

use super::fixture::{self, Fixture};
use super::rpc::{self, Call, authenticate};
use crate::operations::snapshot::Product;
use crate::support::options::Options;

/// The user who makes the call of a step.
enum Credentials {
    Anonymous,
    /// The user who logged in last, usually root.
    LastLogin,
}

/// All error texts of etcd for changes of users and roles. The calls in [`script`] must cause each of them.
const TEXTS: &[&str] = &[
    "etcdserver: root user does not exist",
    "etcdserver: root user does not have root role",
    "etcdserver: user name already exists",
    "etcdserver: user name is empty",
    "etcdserver: user name not found",
    "etcdserver: role name already exists",
    "etcdserver: role name not found",
    "etcdserver: role name is empty",
    "etcdserver: authentication failed, invalid user ID or password",
    "etcdserver: permission denied",
    "etcdserver: role is not granted to the user",
    "etcdserver: permission is not granted to the role",
    "etcdserver: permission not given",
    "etcdserver: authentication is not enabled",
    "etcdserver: invalid auth token",
    "etcdserver: invalid auth management",
    "auth: authentication failed, password was given for no password user",
    "bcrypt: password length exceeds 72 bytes",
];

/// Runs the same script on both servers and compares texts, codes, responses and the auth revision
/// after each step.
pub async fn run(options: &Options) -> Result<()> {
    let mut sides = Vec::new();
    for product in [Product::Etcd, Product::Mainstay] {
        let plan = fixture::plan(options, product, &[]);
        sides.push(Fixture::without_users(&plan).await?);
    }
    let mut texts = Vec::new();
    for (at, (credentials, step)) in script().into_iter().enumerate() {
        let mut results = Vec::new();
        for side in &mut sides {
            let token =
                matches!(credentials, Credentials::LastLogin).then(|| side.root_token.clone());
            let response = side.call(token.as_deref(), &step).await?;
            if step.path.ends_with("/Authenticate") && response.body.len() > 1 {
                side.root_token = pb::AuthenticateResponse::decode(response.body.clone())?.token;
            }
            let status = side.call(None, &fixture::status()).await?;
            let status = pb::AuthStatusResponse::decode(status.body)?;
            let body = describe_body(&step.path, response.body)?;
            results.push((response.result, body, status.enabled, status.auth_revision));
        }
        // The results of etcd and of the subject.
        ensure!(
            results[0] == results[1],
            "step {at} {}: {results:?}",
            step.path
        );
        texts.push(results[1].0.text().to_owned());
    }
    for text in TEXTS {
        let caused = texts.iter().any(|found| found == text);
        ensure!(caused, "no step caused {text:?}");
    }
    Ok(())
}

/// The users, roles or permissions in a response, as text. Empty for the responses of other calls.
pub fn describe_body(path: &str, body: bytes::Bytes) -> Result<String> {
    Ok(match path.rsplit('/').next().unwrap_or_default() {
        "UserGet" => format!("{:?}", pb::AuthUserGetResponse::decode(body)?.roles),
        "UserList" => format!("{:?}", pb::AuthUserListResponse::decode(body)?.users),
        "RoleGet" => format!("{:?}", pb::AuthRoleGetResponse::decode(body)?.perm),
        "RoleList" => format!("{:?}", pb::AuthRoleListResponse::decode(body)?.roles),
        _ => String::new(),
    })
}

fn script() -> Vec<(Credentials, Call)> {
    let anonymous = without_auth().into_iter().chain(passwords());
    let mut script: Vec<_> = anonymous
        .map(|step| (Credentials::Anonymous, step))
        .collect();
    script.extend(while_enabled());
    script
}

fn without_auth() -> Vec<Call> {
    let (read, read_write) = (Type::Read, Type::Readwrite);
    let unknown_type = Permission {
        perm_type: 77,
        key: "odd".into(),
        range_end: Default::default(),
    };
    vec![
        fixture::disable(),
        authenticate("root", "x"),
        fixture::enable(),
        fixture::user_add("", "x"),
        fixture::user_add("root", "pw"),
        fixture::user_add("root", "pw"),
        fixture::enable(),
        fixture::grant_role("root", "root"),
        fixture::grant_role("root", "root"),
        fixture::grant_role("nobody", "root"),
        fixture::grant_role("root", "nothing"),
        fixture::role_get("root"),
        fixture::role_add(""),
        fixture::role_add("r"),
        fixture::role_add("r"),
        fixture::role_get("missing"),
        fixture::role_delete("missing"),
        fixture::grant_permission("missing", read, "k", ""),
        fixture::grant_permission("r", read, "", "\0"),
        fixture::grant_permission("r", read, "b", "a"),
        fixture::grant_permission("r", read, "b", "b"),
        fixture::grant_permission_with("r", None),
        fixture::grant_permission("r", read, "b", "d"),
        fixture::grant_permission("r", read_write, "b", "d"),
        fixture::grant_permission("r", read, "b", "\0"),
        fixture::grant_permission("r", read, "a", ""),
        fixture::grant_permission_with("r", Some(unknown_type)),
        fixture::role_get("r"),
        fixture::revoke_permission("r", "b", "c"),
        fixture::revoke_permission("r", "b", "d"),
        fixture::revoke_permission("missing", "b", "d"),
        fixture::role_get("r"),
        fixture::revoke_role("root", "r"),
        fixture::revoke_role("nobody", "r"),
        fixture::user_get("nobody"),
        fixture::user_delete("nobody"),
        fixture::change_password("nobody", "x"),
        fixture::user_list(),
        fixture::role_list(),
    ]
}

fn passwords() -> Vec<Call> {
    let longest = "x".repeat(72);
    let too_long = "x".repeat(73);
    vec![
        fixture::user_add("long", &too_long),
        fixture::user_add("long", &longest),
        fixture::change_password("long", &too_long),
        fixture::user_add("empty", ""),
        fixture::user_add_with("certificate", "given", Some(true)),
        fixture::user_add_with("plain", "given", Some(false)),
        fixture::change_password("certificate", "given"),
        fixture::enable(),
        fixture::enable(),
        rpc::range("k", ""),
        authenticate("root", "wrong"),
        authenticate("nobody", "pw"),
        authenticate("", ""),
        authenticate("root", ""),
        authenticate("root", &"y".repeat(600)),
        authenticate("certificate", "given"),
        authenticate("certificate", ""),
        authenticate("empty", "x"),
        authenticate("long", &longest),
        authenticate("empty", ""),
        rpc::range("k", ""),
        authenticate("plain", "given"),
        authenticate("root", "pw"),
    ]
}

fn while_enabled() -> Vec<(Credentials, Call)> {
    let mut steps: Vec<(Credentials, Call)> = vec![
        fixture::user_delete("root"),
        fixture::revoke_role("root", "root"),
        fixture::role_delete("root"),
        fixture::role_add("root"),
        fixture::role_get("root"),
        fixture::role_delete("root"),
        fixture::grant_role("plain", "r"),
        fixture::user_get("plain"),
        fixture::role_delete("r"),
        fixture::user_get("plain"),
        fixture::change_password("empty", ""),
        fixture::grant_role("plain", "root"),
        fixture::user_delete("plain"),
        fixture::enable(),
        fixture::user_list(),
    ]
    .into_iter()
    .map(|step| (Credentials::LastLogin, step))
    .collect();
    // A change to the empty password removes the password, so the user `empty` can no longer log in.
    steps.push((Credentials::Anonymous, authenticate("empty", "")));
    steps.push((Credentials::LastLogin, rpc::put("k")));
    steps.push((Credentials::Anonymous, authenticate("empty", "x")));
    steps.push((
        Credentials::Anonymous,
        authenticate("long", &"x".repeat(72)),
    ));
    // From here on, the last login is that of `long`, who has no role.
    steps.push((Credentials::LastLogin, rpc::put("k")));
    steps.push((Credentials::LastLogin, fixture::user_list()));
    steps.push((Credentials::Anonymous, authenticate("root", "pw")));
    steps.push((
        Credentials::LastLogin,
        fixture::change_password("root", "other"),
    ));
    // The change of the password invalidated the token.
    steps.push((Credentials::LastLogin, fixture::user_list()));
    steps.push((Credentials::Anonymous, authenticate("root", "pw")));
    steps.push((Credentials::Anonymous, authenticate("root", "other")));
    steps.push((Credentials::LastLogin, fixture::disable()));
    steps.push((Credentials::Anonymous, authenticate("root", "other")));
    steps.push((Credentials::Anonymous, fixture::enable()));
    // Disabling authentication invalidated the token.
    steps.push((Credentials::LastLogin, fixture::user_list()));
    steps
}
