//! Reads the Kubernetes objects of a cluster at the start of each reconcile.
//!
//! There is no cache, because a reconcile must see all changes of the previous one.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use futures::{TryFutureExt, try_join};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;

use crate::Error;

/// The objects of one cluster.
#[derive(Clone, Debug, Default)]
pub struct Objects {
    pub workload: Option<StatefulSet>,
    /// The ConfigMap with the operator's record.
    pub record: Option<ConfigMap>,
    pub budget: Option<PodDisruptionBudget>,
    /// By ordinal.
    pub pods: BTreeMap<u32, Pod>,
    pub volumes: BTreeMap<u32, PersistentVolumeClaim>,
    /// The Secrets that the operator has created, and those that the spec refers to, by name.
    pub secrets: BTreeMap<String, Secret>,
}

/// Selects the objects of one cluster.
#[derive(Clone, Copy, Debug)]
pub struct ObjectSelector<'a> {
    pub name: &'a str,
    pub namespace: &'a str,
    /// Label selector of the objects that the operator has created for the cluster.
    pub labels: &'a str,
    /// Names of further Secrets, which may lack these labels.
    pub secrets: &'a [String],
}

pub async fn read(client: &Client, selector: &ObjectSelector<'_>) -> Result<Objects, Error> {
    let name = selector.name;
    let record_name = format!("{name}-members");
    let (workload, record, budget, pods, volumes, secrets) = try_join!(
        get::<StatefulSet>(client, selector, name),
        get::<ConfigMap>(client, selector, &record_name),
        get::<PodDisruptionBudget>(client, selector, name),
        list::<Pod>(client, selector),
        list::<PersistentVolumeClaim>(client, selector),
        secrets(client, selector),
    )?;
    Ok(Objects {
        workload,
        record,
        budget,
        pods: by_ordinal(pods, &format!("{name}-")),
        volumes: by_ordinal(volumes, &format!("data-{name}-")),
        secrets,
    })
}

async fn secrets(
    client: &Client,
    selector: &ObjectSelector<'_>,
) -> Result<BTreeMap<String, Secret>, Error> {
    let labelled = list::<Secret>(client, selector).await?.into_iter();
    let labelled = labelled.map(|secret| (secret.name_any(), secret));
    let mut secrets: BTreeMap<_, _> = labelled.collect();
    let names = selector.secrets.iter();
    let others = names.filter(|name| !secrets.contains_key(*name));
    let others = others.map(|name| get::<Secret>(client, selector, name));
    let others = try_join_all(others).await?.into_iter().flatten();
    secrets.extend(others.map(|secret| (secret.name_any(), secret)));
    Ok(secrets)
}

pub(crate) async fn get<K>(
    client: &Client,
    selector: &ObjectSelector<'_>,
    name: &str,
) -> Result<Option<K>, Error>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + DeserializeOwned
        + std::fmt::Debug,
{
    let api: Api<K> = Api::namespaced(client.clone(), selector.namespace);
    let read_error = |source| Error::Read {
        kind: K::kind(&()).into_owned(),
        source: Box::new(source),
    };
    api.get_opt(name).map_err(read_error).await
}

pub(crate) async fn list<K>(client: &Client, selector: &ObjectSelector<'_>) -> Result<Vec<K>, Error>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + DeserializeOwned
        + std::fmt::Debug,
{
    let api: Api<K> = Api::namespaced(client.clone(), selector.namespace);
    let read_error = |source| Error::Read {
        kind: K::kind(&()).into_owned(),
        source: Box::new(source),
    };
    // Without a resource version the API server reads the latest state from its own store.
    let params = ListParams::default().labels(selector.labels);
    Ok(api.list(&params).map_err(read_error).await?.items)
}

/// The ordinal in the name of a pod or claim. `None` if a StatefulSet would never create this name: for example, it creates
/// `db-1`, but never `db-01`.
pub fn ordinal(name: &str, prefix: &str) -> Option<u32> {
    let text = name.strip_prefix(prefix)?;
    let ordinal: u32 = text.parse().ok()?;
    (ordinal.to_string() == text).then_some(ordinal)
}

/// The objects whose names consist of the prefix and an ordinal.
pub(crate) fn by_ordinal<K: ResourceExt>(objects: Vec<K>, prefix: &str) -> BTreeMap<u32, K> {
    let indexed = objects
        .into_iter()
        .filter_map(|object| Some((ordinal(&object.name_any(), prefix)?, object)));
    indexed.collect()
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

    use super::*;

    #[test]
    fn objects_are_indexed_by_ordinal() {
        let pod = |name: &str| Pod {
            metadata: ObjectMeta {
                name: Some(name.to_owned()),
                ..ObjectMeta::default()
            },
            ..Pod::default()
        };
        let pods = vec![
            pod("a-0"),
            pod("a-10"),
            pod("a-b-1"),
            pod("a-"),
            pod("a-01"),
            pod("a-00"),
            pod("aa-1"),
        ];
        let ordinals: Vec<_> = by_ordinal(pods, "a-").into_keys().collect();
        assert_eq!(ordinals, [0, 10]);
    }
}
