//! The stores of a cluster. To its clients, each is a separate etcd. Only Mainstay has these calls, and they need the
//! role root in the default store.

use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use mainstay_proto::admin::{self, stores_client::StoresClient as Stub};
use serde::Serialize;

use crate::calls::{CallKind, status_text, unprocessed};
use crate::client::Client;
use crate::error::Error;
use crate::error_class::ErrorClass;

const RESTORE: &str = "RestoreStore";

/// The settings of a store. For each limit, 0 means the server's default, and a negative number means no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StoreSettings {
    pub name: String,
    /// The common names of the client certificates that select this store.
    pub clients: Vec<String>,
    pub quota_bytes: i64,
    /// For each of these on a member: the index with leases and users, waiting requests, and unsent events.
    pub memory_bytes: i64,
    /// On each member.
    pub requests_per_second: i64,
    /// On each member.
    pub bytes_per_second: i64,
    /// On each member.
    pub watchers: i64,
    /// Revisions of this age are compacted. 0 means that only clients compact.
    pub retention_seconds: u64,
}

/// A store, as the member that responds has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Store {
    /// Never used twice. A restore gives the store a new id.
    pub id: u64,
    pub settings: StoreSettings,
    /// Changes with the settings.
    pub version: u64,
    /// A restore is filling this store. If it replaces a store, the list has both.
    pub loading: bool,
    /// It refuses its clients, because it moves or has moved.
    pub standby: bool,
    /// It is one side of an unfinished switch, so it cannot be deleted or replaced.
    pub switching: bool,
    /// Within the last hour, `migrate run` has copied it to a standby.
    pub followed: bool,
    pub revision: i64,
    /// The bytes that count for the quota.
    pub bytes: i64,
    pub keys: i64,
    pub memory_bytes: i64,
    pub watchers: i64,
    pub alarms: Vec<String>,
    /// Such as `CLUSTER-FULL` or `OVER-MEMORY`.
    pub reached_limits: Vec<String>,
}

/// How [`Stores::restore`] treats the backup. Start with `RestoreOptions::default()`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// If the store exists, the backup replaces its data, and its settings stay.
    pub replace: bool,
    /// Does not raise the revision. Use this only if no client knew the earlier store.
    pub keep_revision: bool,
    /// The store to take from the backup of a cluster. By default it has the name of the new store.
    pub from_store: Option<String>,
    /// The new store keeps its revision, and refuses its clients until a migration opens it. With `replace`, the backup fills
    /// a standby anew.
    pub standby: bool,
}

impl StoreSettings {
    /// The settings of a store without clients, with the default limits.
    pub fn named(name: impl Into<String>) -> StoreSettings {
        StoreSettings {
            name: name.into(),
            ..StoreSettings::default()
        }
    }
}

impl From<StoreSettings> for admin::StoreSettings {
    fn from(settings: StoreSettings) -> admin::StoreSettings {
        admin::StoreSettings {
            name: settings.name,
            clients: settings.clients,
            quota_bytes: settings.quota_bytes,
            memory_bytes: settings.memory_bytes,
            requests_per_second: settings.requests_per_second,
            bytes_per_second: settings.bytes_per_second,
            watchers: settings.watchers,
            retention_seconds: settings.retention_seconds,
        }
    }
}

impl From<admin::StoreSettings> for StoreSettings {
    fn from(settings: admin::StoreSettings) -> StoreSettings {
        StoreSettings {
            name: settings.name,
            clients: settings.clients,
            quota_bytes: settings.quota_bytes,
            memory_bytes: settings.memory_bytes,
            requests_per_second: settings.requests_per_second,
            bytes_per_second: settings.bytes_per_second,
            watchers: settings.watchers,
            retention_seconds: settings.retention_seconds,
        }
    }
}

impl Store {
    pub(crate) fn of(store: admin::Store) -> Store {
        Store {
            id: store.id,
            settings: store.settings.unwrap_or_default().into(),
            version: store.version,
            loading: store.loading,
            standby: store.standby,
            switching: store.switching,
            followed: store.followed,
            revision: store.revision,
            bytes: store.bytes,
            keys: store.keys,
            memory_bytes: store.memory_bytes,
            watchers: store.watchers,
            alarms: store.alarms,
            reached_limits: store.reached_limits,
        }
    }

    fn in_response(response: admin::StoreResponse) -> Store {
        Store::of(response.store.unwrap_or_default())
    }
}

/// Use [`Client::stores`] to create one.
#[derive(Clone, Debug)]
pub struct Stores {
    client: Client,
}

impl Client {
    pub fn stores(&self) -> Stores {
        Stores {
            client: self.clone(),
        }
    }
}

impl Stores {
    /// Sets the deadline of each call. The default is the client's deadline.
    #[must_use]
    pub fn within(self, deadline: Duration) -> Stores {
        self.client.with_deadline(deadline).stores()
    }

    pub async fn create(&self, settings: &StoreSettings) -> Result<Store, Error> {
        let send = |channel| {
            let settings = Some(settings.clone().into());
            async move {
                Stub::new(channel)
                    .create(admin::CreateStoreRequest { settings })
                    .await
            }
        };
        self.client
            .call("CreateStore", CallKind::Write, send)
            .await
            .map(Store::in_response)
    }

    /// Replaces all settings. With a `version`, the call fails if the store has another one.
    pub async fn update(
        &self,
        settings: &StoreSettings,
        version: Option<u64>,
    ) -> Result<Store, Error> {
        let send = |channel| {
            let (settings, version) = (Some(settings.clone().into()), version.unwrap_or(0));
            async move {
                Stub::new(channel)
                    .update(admin::UpdateStoreRequest { settings, version })
                    .await
            }
        };
        self.client
            .call("UpdateStore", CallKind::Write, send)
            .await
            .map(Store::in_response)
    }

    /// Deletes the store with all its data.
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        self.send_delete(name, false).await
    }

    /// Like [`Stores::delete`], but fails unless the store is a standby.
    pub async fn delete_standby(&self, name: &str) -> Result<(), Error> {
        self.send_delete(name, true).await
    }

    async fn send_delete(&self, name: &str, only_standby: bool) -> Result<(), Error> {
        let send = |channel| {
            let name = name.to_owned();
            async move {
                Stub::new(channel)
                    .delete(admin::DeleteStoreRequest { name, only_standby })
                    .await
            }
        };
        self.client
            .call("DeleteStore", CallKind::Write, send)
            .await
            .map(drop)
    }

    /// All stores but the default store, by name.
    pub async fn list(&self) -> Result<Vec<Store>, Error> {
        let send = |channel| async move {
            let mut stub =
                Stub::new(channel).max_decoding_message_size(self.client.max_response_bytes());
            stub.list(admin::ListStoresRequest {}).await
        };
        let response = self.client.call("ListStores", CallKind::Read, send).await?;
        Ok(response.stores.into_iter().map(Store::of).collect())
    }

    /// The store that serves under this name.
    pub async fn get(&self, name: &str) -> Result<Option<Store>, Error> {
        let mut all = self.list().await?.into_iter();
        Ok(all.find(|store| store.settings.name == name && !store.loading))
    }

    /// Creates a store from a backup of etcd or Mainstay. `backup` has the parts of the file, of at most 1 MiB each. If
    /// it ends early, the member refuses the file. `progress` gets the bytes that the member has loaded.
    ///
    /// The call has no deadline, and is not retried.
    pub async fn restore(
        &self,
        settings: &StoreSettings,
        options: &RestoreOptions,
        backup: impl Stream<Item = Bytes> + Send + 'static,
        mut progress: impl FnMut(u64),
    ) -> Result<Store, Error> {
        // This call finds a member that works, and logs in.
        self.list().await?;
        let member = self.client.calls().select(false).await;
        let member = member.map_err(|(_, status)| unprocessed(RESTORE, &status))?;
        let first = admin::RestoreStoreRequest {
            settings: Some(settings.clone().into()),
            replace: options.replace,
            standby: options.standby,
            keep_revision: options.keep_revision,
            from_store: options.from_store.clone().unwrap_or_default(),
            data: Bytes::new(),
        };
        let parts = backup.map(|data| admin::RestoreStoreRequest {
            data,
            ..Default::default()
        });
        let started = Stub::new(member.channel)
            .restore(stream::iter([first]).chain(parts))
            .await;
        let mut responses = started
            .map_err(|status| unprocessed(RESTORE, &status))?
            .into_inner();
        let failure = |status: tonic::Status| match ErrorClass::of(&status) {
            ErrorClass::Unknown => Error::OutcomeUnknown {
                call: RESTORE,
                reason: status_text(&status),
            },
            _ => unprocessed(RESTORE, &status),
        };
        while let Some(response) = responses.message().await.map_err(failure)? {
            progress(response.loaded_bytes);
            if let Some(store) = response.store {
                return Ok(Store::of(store));
            }
        }
        Err(Error::Malformed {
            call: RESTORE,
            reason: "the member has ended the call without a store".to_owned(),
        })
    }
}
