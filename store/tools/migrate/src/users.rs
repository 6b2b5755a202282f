//! Compares users and roles by their content. Each write raises the auth revision, even if it changes nothing. And a source
//! that was restored can reach the same auth revision with other users.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use anyhow::{Context as _, Result, ensure};
use mainstay_client::{Client, Error};
use mainstay_proto::admin::Users;
use prost::Message;
use tokio::sync::Mutex;

use crate::Scratch;
use crate::calls::etcd::permissions;
use crate::copy::Backup;
use crate::etcd::Etcd;
use crate::report::{START_AGAIN, say};
use crate::source::Source;
use crate::store::{SOURCE, Store, View};

/// Knows up to which write the source has had the users of the standby. Those never change.
pub struct SameUsers {
    source: Source,
    standby: Store,
    scratch: Scratch,
    version: AtomicU64,
    /// Locked during a comparison.
    has_compared: Mutex<bool>,
}

impl SameUsers {
    pub fn new(source: &Source, standby: &Store, view: &View, scratch: &Scratch) -> SameUsers {
        SameUsers {
            source: source.clone(),
            standby: standby.clone(),
            scratch: scratch.clone(),
            version: view.details.users_version.into(),
            has_compared: Mutex::new(false),
        }
    }

    /// The last [version](Users::version) of the source with these users.
    pub fn version(&self) -> u64 {
        self.version.load(Relaxed)
    }

    pub async fn compare_if_written(&self) -> Result<()> {
        let version = self.source.users_version().await?.with_context(changed)?;
        let mut has_compared = self.has_compared.lock().await;
        if version != self.version() {
            self.compare_all().await?;
            *has_compared = true;
        }
        Ok(())
    }

    /// Also finds other passwords at the same version.
    pub async fn compare_passwords(&self) -> Result<()> {
        self.compare_if_written().await?;
        let users = self.standby.users().await?.users;
        let has_compared = self.has_compared.lock().await;
        if !*has_compared && users.iter().any(|user| !user.password.is_empty()) {
            self.compare_all().await?;
        }
        Ok(())
    }

    async fn compare_all(&self) -> Result<()> {
        let own = content(self.standby.users().await?);
        let of_source = match &self.source {
            Source::Mainstay(store) => store.users().await?,
            Source::Etcd(etcd) => self.users_of_etcd(etcd, &own).await?,
        };
        let version = Users::version(of_source.revision, of_source.enabled);
        ensure!(content(of_source) == own, changed());
        self.version.store(version, Relaxed);
        Ok(())
    }

    /// In etcd 3.4, each member has hashed a password with a salt of its own. So only one may have the hashes of the standby.
    async fn users_of_etcd(&self, etcd: &Etcd, own: &Users) -> Result<Users> {
        say("comparing the users; etcd tells the hashes of their passwords only in a backup");
        let first = Backup::save(&self.source, &self.scratch).await?.users()?;
        if content(first.clone()) == *own || !has_users(&etcd.client, own).await.context(SOURCE)? {
            return Ok(first);
        }
        for client in etcd.members().await?.clients {
            let mut member = Box::new(etcd.clone());
            member.client = client;
            let users = Backup::save(&Source::Etcd(member), &self.scratch)
                .await?
                .users()?;
            if users.revision >= first.revision && content(users.clone()) == *own {
                return Ok(users);
            }
        }
        Ok(first)
    }
}

fn changed() -> String {
    format!(
        "the users, the roles or the authentication of the source have changed since its backup. {START_AGAIN}"
    )
}

/// Without all that a repeated write can change.
fn content(mut all: Users) -> Users {
    for user in &mut all.users {
        user.roles.sort();
        user.options = user.options.filter(|options| options.no_password);
    }
    for role in &mut all.roles {
        role.key_permission
            .sort_by_cached_key(Message::encode_to_vec);
        role.key_permission.dedup();
    }
    Users { revision: 0, ..all }
}

/// It needs no backup, so it does not see the passwords of etcd.
pub async fn compare(source: &Source, standby: &Store) -> Result<()> {
    let own = standby.users().await?;
    let are_equal = match source {
        Source::Mainstay(store) => content(store.users().await?) == content(own),
        Source::Etcd(etcd) => has_users(&etcd.client, &own).await.context(SOURCE)?,
    };
    ensure!(are_equal, changed());
    Ok(())
}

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
