//! Compares users and roles by their content. A source that was restored can reach the same auth revision with other users.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use mainstay_client::migration::etcd::permissions;
use mainstay_client::{Client, Error};
use mainstay_proto::admin::Users;
use prost::Message;

use crate::report::START_AGAIN;
use crate::source::Source;
use crate::store::{SOURCE, Store};

pub async fn compare(source: &Source, standby: &Store) -> Result<()> {
    let own = standby.users().await?;
    let are_equal = match source {
        Source::Mainstay(store) => store.users().await? == own,
        Source::Etcd(etcd) => has_users(&etcd.client, &own).await.context(SOURCE)?,
    };
    ensure!(
        are_equal,
        "the users or the roles of the source have changed since its backup. {START_AGAIN}"
    );
    Ok(())
}

/// etcd does not tell the hashes of passwords.
async fn has_users(etcd: &Client, wanted: &Users) -> Result<bool, Error> {
    let access = etcd.access();
    let roles = access.roles().await?;
    if (access.users().await?.len(), roles.len()) != (wanted.users.len(), wanted.roles.len()) {
        return Ok(false);
    }
    for user in &wanted.users {
        let granted = access.user(&String::from_utf8_lossy(&user.name)).await?;
        if granted.as_ref().map(BTreeSet::from_iter) != Some(BTreeSet::from_iter(&user.roles)) {
            return Ok(false);
        }
    }
    for role in &wanted.roles {
        let name = String::from_utf8_lossy(&role.name).into_owned();
        // For root, etcd answers with all keys, whatever is stored.
        if !roles.contains(&name)
            || (name != "root"
                && encoded(&permissions(etcd, &name).await?) != encoded(&role.key_permission))
        {
            return Ok(false);
        }
    }
    Ok(true)
}

fn encoded(messages: &[impl Message]) -> BTreeSet<Vec<u8>> {
    messages.iter().map(Message::encode_to_vec).collect()
}
