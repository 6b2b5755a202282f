//! The content of a frozen cluster with stores: how it is written, and how it is read as text.

use std::fmt::Write as _;

use anyhow::Context;
use mainstay_proto::{
    admin::{
        CreateStoreRequest, DeleteStoreRequest, ListStoresRequest, StoreSettings,
        UpdateStoreRequest, stores_client::StoresClient,
    },
    etcdserverpb as pb,
};
use tonic::transport::Channel;

use super::{
    content::{self, History, Login},
    standbys,
};
use crate::{cluster::Cluster, connection::Connection, convert, stores::ROOT};

/// The only store with authentication, besides the default store.
pub const WITH_USERS: &str = "users";

/// The settings of a store whose client has the name of the store.
pub fn settings(name: &str) -> StoreSettings {
    StoreSettings {
        name: name.to_owned(),
        clients: vec![name.to_owned()],
        ..Default::default()
    }
}

/// A connection to the store that this common name selects.
pub fn connect(cluster: &mut Cluster, client: &str) -> anyhow::Result<Connection> {
    cluster.act_as(client)?;
    let connection = cluster.probe(0).clone();
    cluster.act_as(ROOT)?;
    Ok(connection)
}

fn admin(cluster: &Cluster) -> StoresClient<Channel> {
    StoresClient::new(cluster.probe(0).channel())
}

pub async fn create(cluster: &mut Cluster, settings: StoreSettings) -> anyhow::Result<Connection> {
    let store = connect(cluster, &settings.name)?;
    let settings = Some(settings);
    admin(cluster)
        .create(CreateStoreRequest { settings })
        .await?;
    Ok(store)
}

pub async fn delete(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    let name = name.to_owned();
    admin(cluster)
        .delete(DeleteStoreRequest {
            name,
            only_standby: false,
        })
        .await?;
    Ok(())
}

/// Writes all users, and stores with keys, leases, a compaction and settings. Deletes one store.
pub async fn write_first_part(cluster: &mut Cluster) -> anyhow::Result<()> {
    let default = connect(cluster, ROOT)?;
    content::write_keys(&default, "first", 1).await?;
    content::add_user(&default, ROOT).await?;
    content::enable_auth(&default).await?;

    let limits = StoreSettings {
        clients: vec!["limits".to_owned(), "second-client".to_owned()],
        quota_bytes: 1 << 20,
        memory_bytes: 2 << 20,
        requests_per_second: 3000,
        bytes_per_second: -1,
        watchers: 5,
        retention_seconds: content::TTL.unsigned_abs(),
        ..settings("limits")
    };
    let store = create(cluster, limits).await?;
    content::write_keys(&store, "first", 1).await?;
    content::compact(&store).await?;

    let store = create(cluster, settings(WITH_USERS)).await?;
    content::write_keys(&store, "first", 11).await?;
    content::add_user(&store, "reader").await?;
    content::add_user(&store, WITH_USERS).await?;
    content::add_user(&store, ROOT).await?;
    let grant = pb::AuthUserGrantRoleRequest {
        user: WITH_USERS.to_owned(),
        role: ROOT.to_owned(),
    };
    let mut auth = pb::auth_client::AuthClient::new(store.channel());
    auth.user_grant_role(grant).await?;
    content::enable_auth(&store).await?;

    for name in ["deleted-early", "deleted-late"] {
        let store = create(cluster, settings(name)).await?;
        put(&store, name).await?;
    }
    delete(cluster, "deleted-early").await
}

/// Writes more keys and leases, creates a store, changes its settings, adds standbys, and deletes another store.
pub async fn write_second_part(cluster: &mut Cluster) -> anyhow::Result<()> {
    // If another store changed first, an archive could not be restored to the last revision of the default store.
    put(&connect(cluster, ROOT)?, "second/changed").await?;
    content::write_keys(&connect(cluster, "limits")?, "second", 3).await?;
    put(&connect(cluster, WITH_USERS)?, "second/changed").await?;
    put(&create(cluster, settings("late")).await?, "late").await?;
    let update = UpdateStoreRequest {
        settings: Some(StoreSettings {
            watchers: 7,
            ..settings("late")
        }),
        version: 0,
    };
    admin(cluster).update(update).await?;
    standbys::write(cluster, "late").await?;
    delete(cluster, "deleted-late").await
}

/// Returns the revision.
pub async fn put(store: &Connection, key: &str) -> anyhow::Result<i64> {
    let response = store.kv().put(convert::put(key, "8", 0, false)).await?;
    Ok(response.into_inner().header.context("no header")?.revision)
}

/// The settings and the data of each store, one fact in each line.
pub async fn describe(cluster: &mut Cluster, history: History) -> anyhow::Result<String> {
    let mut out = String::from("default store\n");
    let default = connect(cluster, ROOT)?;
    let root = Login::new(&default, ROOT).await?;
    content::describe_store(&default, &root, history, &mut out).await?;
    let list = admin(cluster).list(ListStoresRequest {}).await?;
    for store in list.into_inner().stores {
        let settings = store.settings.context("no settings")?;
        let limits = [
            settings.quota_bytes,
            settings.memory_bytes,
            settings.requests_per_second,
            settings.bytes_per_second,
            settings.watchers,
        ];
        writeln!(
            out,
            "store {}: clients {:?}, limits {limits:?}, retention {} s",
            settings.name, settings.clients, settings.retention_seconds
        )?;
        if standbys::describe(cluster, &settings.name, history, &mut out).await? {
            continue;
        }
        let connection = connect(cluster, &settings.name)?;
        let login = match settings.name == WITH_USERS {
            true => Login::new(&connection, ROOT).await?,
            false => Login::NONE,
        };
        content::describe_store(&connection, &login, history, &mut out).await?;
    }
    Ok(out)
}
