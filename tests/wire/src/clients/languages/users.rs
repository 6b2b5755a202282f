use anyhow::Result;
use etcd_client::Permission;

use super::rust::connect;
use crate::api::tls::cluster::TlsCluster;

/// Name and password of the restricted user. This user has the role `ROLE`.
pub const USER: (&str, &str) = ("app", "app's secret");
const ROLE: &str = "clients";
pub const ROOT: (&str, &str) = ("root", "root's secret");

/// The environment variables that pass user names and passwords to the client programs.
pub const SETTINGS: [(&str, &str); 4] = [
    ("CLIENT_USER", USER.0),
    ("CLIENT_PASSWORD", USER.1),
    ("CLIENT_ROOT", ROOT.0),
    ("CLIENT_ROOT_PASSWORD", ROOT.1),
];

/// The keys that the client programs write, and the keys that the Python libraries use for locks and elections.
const RANGES: [(&str, &str); 3] = [
    ("clients/", "clients0"),
    ("/locks/", "/locks0"),
    ("__etcd3aio:", "__etcd3aio;"),
];

/// Adds root and a user that may read and write only the ranges above, then enables authentication.
pub async fn set_up(cluster: &TlsCluster) -> Result<()> {
    let mut client = connect(cluster, None).await?;
    client.role_add(ROLE).await?;
    for (key, end) in RANGES {
        let permission = Permission::read_write(key).with_range_end(end);
        client.role_grant_permission(ROLE, permission).await?;
    }
    for ((name, password), role) in [(ROOT, "root"), (USER, ROLE)] {
        client.user_add(name, password, None).await?;
        client.user_grant_role(name, role).await?;
    }
    client.auth_enable().await?;
    Ok(())
}
