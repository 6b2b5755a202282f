//! The cluster or store that a standby follows.

use anyhow::{Context as _, Result, bail, ensure};
use mainstay_client::Client;

use crate::calls::CallError;
use crate::etcd::Etcd;
use crate::store::{SOURCE, Store, identity};
use crate::{SourceFlags, Target};

#[derive(Clone)]
pub enum Source {
    Etcd(Box<Etcd>),
    Mainstay(Box<Store>),
}

impl Source {
    pub async fn connect(flags: &SourceFlags, target: &Target) -> Result<Source> {
        let server = flags
            .server()
            .context("name the source with --from-endpoints")?;
        let credentials = server.credentials().context(SOURCE)?;
        let client = credentials
            .clone()
            .endpoints(server.endpoints())
            .build()
            .context(SOURCE)?;
        let name = flags.from_store.as_deref().unwrap_or(target.name());
        match Store::find(&client, name, SOURCE).await {
            Ok(Some(store)) => {
                if flags.from_store.is_none() && target.store.is_none() {
                    store.ensure_is_only_store("--from-store").await?;
                }
                Ok(Source::Mainstay(Box::new(store)))
            }
            Ok(None) => bail!(
                "the source has no store {name:?}; choose one with --from-store, which can be `default`"
            ),
            Err(CallError { error, .. }) if error.is_unimplemented() => {
                ensure!(
                    flags.from_store.is_none(),
                    "--from-store needs a source that is Mainstay"
                );
                Ok(Source::Etcd(Box::new(
                    Etcd::connect(client, credentials, &server).await?,
                )))
            }
            Err(error) => Err(error).context(SOURCE),
        }
    }

    /// Two etcds with the same peer URLs have the same one, so it proves only a difference.
    pub fn identity(&self) -> u64 {
        match self {
            Source::Etcd(etcd) => identity(etcd.status.cluster_id, 0),
            Source::Mainstay(store) => identity(store.cluster, store.id),
        }
    }

    /// Reads the keys.
    pub fn client(&self) -> &Client {
        match self {
            Source::Etcd(etcd) => &etcd.client,
            Source::Mainstay(store) => &store.visitor,
        }
    }

    pub async fn revision(&self) -> Result<i64> {
        Ok(self
            .client()
            .get([0])
            .count_only()
            .await
            .context(SOURCE)?
            .revision)
    }

    /// `None` if the users have changed so that the credentials no longer suffice.
    pub async fn users_version(&self) -> Result<Option<u64>> {
        match self {
            Source::Etcd(etcd) => etcd.users_version().await,
            Source::Mainstay(store) => Ok(Some(store.view().await?.details.users_version)),
        }
    }

    /// The compact revision, or `known` if that is higher.
    pub async fn compact_revision(&self, known: i64) -> Result<i64> {
        match self {
            Source::Etcd(etcd) => etcd.compact_revision(known).await.context(SOURCE),
            Source::Mainstay(store) => Ok(store.view().await?.details.compact_revision.max(known)),
        }
    }
}
