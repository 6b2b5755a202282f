//! Writes of objects.

use std::collections::HashMap;

use anyhow::{Result, ensure};
use mainstay_client::Error;
use mainstay_client::kv::Compare;
use mainstay_client::resource::{Json, Resource};
use mainstay_client::testing::Member;

use super::{LONG, Route, Site, get, keys};

fn is_conflict(result: Result<i64, Error>) -> bool {
    matches!(result, Err(Error::Conflict { .. }))
}

pub async fn create_refuses_an_object_that_is_being_deleted(member: &mut Member) -> Result<()> {
    let client = member.client();
    let sites = client.resources::<Site>();
    sites.create("shop", &"old".into()).await?;
    let old = get(&client, "shop").await?;
    sites.add_finalizer(&old, "test").await?;
    sites.delete("shop").await?;
    ensure!(is_conflict(sites.create("shop", &"new".into()).await));
    ensure!(is_conflict(
        client
            .batch()
            .create_leased("shop", &Site::from("new"), client.grant_lease(LONG).await?)
            .await
    ));
    sites.remove_finalizer(&old, "test").await?;
    sites.create("shop", &"new".into()).await?;
    ensure!(get::<Site>(&client, "shop").await?.spec.to == "new");
    Ok(())
}

pub async fn a_batch_changes_all_or_nothing(member: &mut Member) -> Result<()> {
    let client = member.client();
    client
        .batch()
        .create("shop", &Site::from("a"))
        .create("old", &Route::from("a"))
        .await?;
    let (site, route) = (
        get::<Site>(&client, "shop").await?,
        get::<Route>(&client, "old").await?,
    );
    let changes = || {
        let batch = client
            .batch()
            .replace(&site, &"b".into())
            .update_status(&site, "moved".to_owned());
        batch
            .delete(&route)
            .create_owned("new", &Route::from("b"), &site)
            .then_do(client.put("log", ""))
    };
    ensure!(is_conflict(
        changes().when(Compare::exists("missing")).await
    ));
    ensure!(matches!(
        changes().create("", &Site::from("no name")).await,
        Err(Error::Value { .. })
    ));
    let twice = changes().create("old", &Route::from("again")).await;
    ensure!(
        matches!(&twice, Err(Error::Value { key, .. }) if key == "routes/old"),
        "{twice:?}"
    );
    ensure!(keys(&client, "").await? == ["routes/old", "sites/shop"]);
    let revision = changes().await?;
    let all = client.get("").prefix().await?.kvs;
    ensure!(
        all.len() == 5
            && all.iter().all(|kv| kv.mod_revision == revision)
            && is_conflict(changes().await)
    );

    // The promised number of the largest changes fits, also with a fence.
    let lease = client.lease(LONG).await?;
    let lock = client.lock("lock", &lease).await?;
    let names = Vec::from_iter((0..40).map(|number| format!("many/{number}")));
    names
        .iter()
        .fold(lock.client().batch(), |batch, name| {
            batch.create_owned(name, &Route::from("a"), &site)
        })
        .await?;
    let routes = client.resources::<Route>().list().await?;
    routes
        .iter()
        .flatten()
        .fold(lock.client().batch(), |batch, route| batch.delete(route))
        .await?;
    ensure!(keys(&client, "routes").await?.is_empty());
    Ok(())
}

pub async fn a_new_spec_keeps_the_lease_and_the_owner(member: &mut Member) -> Result<()> {
    let client = member.client();
    let (sites, routes) = (client.resources::<Site>(), client.resources::<Route>());
    let lease = client.grant_lease(LONG).await?;
    client
        .batch()
        .create_leased("shop", &Site::from("a"), lease)
        .await?;
    sites.put("shop", &"b".into()).await?;
    sites
        .replace(&get(&client, "shop").await?, &"c".into())
        .await?;
    sites.update("shop", |site| site.to.push('d')).await?;
    let site = get::<Site>(&client, "shop").await?;
    ensure!(site.lease() == Some(lease) && site.spec.to == "cd");

    routes.create_owned("one", &"a".into(), &site).await?;
    routes.put("one", &"b".into()).await?;
    ensure!(get::<Route>(&client, "one").await?.is_owned_by(&site));
    Ok(())
}

pub async fn an_equal_child_is_not_written_again(member: &mut Member) -> Result<()> {
    #[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
    struct Labels(HashMap<u8, u8>);

    impl Resource for Labels {
        const KIND: &'static str = "labels";
        type Status = ();
        type Format = Json;
    }

    let client = member.client();
    client
        .resources::<Site>()
        .create("shop", &"a".into())
        .await?;
    let site = get::<Site>(&client, "shop").await?;
    let ensure_with = async |value| {
        let labels = Labels((0..50).map(|key| (key, value)).collect());
        client
            .resources()
            .ensure_owned("child", &labels, &site)
            .await
    };
    let first = ensure_with(1).await?;
    ensure!(ensure_with(1).await? == first && ensure_with(2).await? > first);
    Ok(())
}
