//! The rows that need authentication.

use anyhow::Result;
use mainstay_proto::authpb::Permission;
use mainstay_proto::authpb::permission::Type;
use mainstay_proto::etcdserverpb::auth_client::AuthClient;
use mainstay_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest,
};

use super::data::Stage::Authenticated;
use super::data::{Keys, NODES};
use super::reads::{self, NEWEST};
use super::rows::Answer::Same;
use super::rows::{Row, row};
use super::session::{Session, Token};
use super::watches::{self, Streams, Watches};
use super::writes;

/// Each user has the role of the same name.
const ROOT: &str = "root";
const USER: &str = "user";
const PASSWORD: &str = "password of the benchmark";
const ROLE_CHANGES: usize = 20;

#[rustfmt::skip]
pub fn rows() -> Vec<Row> {
    vec![
        row("auth.range", "read of one key with a token", Authenticated, Same, async |session| reads::one_key(session, NEWEST).await),
        row("auth.put", "put with a token", Authenticated, Same, async |session| writes::put_with(session, |_| {}).await),
        row("auth.login", "login", Authenticated, Same, async |session| log_in(session, USER).await.map(drop)),
        row("auth.role", "20 changes of a role, beside 1,000 watch streams of its user", Authenticated, Same, change_role),
    ]
}

/// Enables authentication. The session then acts as [`USER`].
pub async fn prepare(session: &mut Session) -> Result<()> {
    let mut client = AuthClient::new(session.connection.clone());
    for name in [ROOT, USER].map(str::to_owned) {
        let user = AuthUserAddRequest {
            name: name.clone(),
            password: PASSWORD.to_owned(),
            ..Default::default()
        };
        client.user_add(user).await?;
        client
            .role_add(AuthRoleAddRequest { name: name.clone() })
            .await?;
        let (user, role) = (name.clone(), name);
        client
            .user_grant_role(AuthUserGrantRoleRequest { user, role })
            .await?;
    }
    for keys in [session.data.pods, session.data.nodes] {
        client
            .role_grant_permission(permit(keys, Type::Readwrite))
            .await?;
    }
    client.auth_enable(AuthEnableRequest {}).await?;
    session.connection = session.connect(log_in(session, USER).await?).await?;
    Ok(())
}

fn permit(keys: Keys, access: Type) -> AuthRoleGrantPermissionRequest {
    AuthRoleGrantPermissionRequest {
        name: USER.to_owned(),
        perm: Some(Permission {
            perm_type: access.into(),
            key: keys.prefix.into(),
            range_end: keys.end(),
        }),
    }
}

async fn log_in(session: &Session, name: &str) -> Result<Token> {
    let request = AuthenticateRequest {
        name: name.to_owned(),
        password: PASSWORD.to_owned(),
    };
    let mut client = AuthClient::new(session.connection.clone());
    let token = client.authenticate(request).await?.into_inner().token;
    Ok(Token(Some(token.parse()?)))
}

async fn change_role(session: &mut Session) -> Result<()> {
    session.pause().await?;
    let (nodes, token) = (session.data.nodes, log_in(session, USER).await?);
    let requests = (0..NODES).map(|number| watches::of_key(nodes, number));
    let mut watches = Watches::open(session, token, Streams::OneForEachWatch, requests).await?;
    let mut root = AuthClient::new(session.connect(log_in(session, ROOT).await?).await?);
    session.resume().await?;
    let accesses = [Type::Read, Type::Readwrite].into_iter().cycle();
    for access in accesses.take(ROLE_CHANGES) {
        root.role_grant_permission(permit(session.data.events, access))
            .await?;
    }
    session.pause().await?;
    // The watches must have survived the changes.
    nodes.write(session).await?;
    watches.receive(NODES).await?;
    drop(watches);
    session.resume().await
}
