//! The names of the users, roles and stores that were deleted with their resources. A backup may still have them.
//!
//! They are in the ConfigMap `<cluster>-deleted-access`, with a JSON list for each kind. It has no owner, because a cluster that is
//! deleted and then restored under its name needs it most.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::PostParams;
use kube::{Api, ResourceExt};
use mainstay_operator_act::labels::{MANAGED_BY, OPERATOR};
use mainstay_operator_api::MainstayCluster;

use super::error::Error;
use super::reason;
use super::reconciler::{AuthResource, Reconciler};
use crate::reconciler::events;

/// For each kind, so that the longest names fit into a ConfigMap. The oldest names are forgotten.
const NAMES_MAX: usize = 1000;

async fn find(api: &Api<ConfigMap>, cluster: &str) -> Result<ConfigMap, Error> {
    let mut new = ConfigMap::default();
    let name = new
        .metadata
        .name
        .insert(format!("{cluster}-deleted-access"));
    let found = api.get_opt(name).await;
    let found = found.map_err(Error::api("the list of deleted users cannot be read"))?;
    Ok(found.unwrap_or(new))
}

fn names<K: AuthResource>(map: &ConfigMap) -> Result<Vec<String>, Error> {
    let text = map.data.as_ref().and_then(|data| data.get(K::KIND));
    let names = serde_json::from_str(text.map_or("[]", String::as_str));
    names.map_err(|_| Error::DeletedList(map.name_any()))
}

pub async fn read<K: AuthResource>(
    api: &Api<ConfigMap>,
    cluster: &str,
) -> Result<BTreeSet<String>, Error> {
    Ok(BTreeSet::from_iter(names::<K>(&find(api, cluster).await?)?))
}

/// Called for a resource that goes away. If its user, role or store stays in the cluster, an earlier deletion no longer counts.
pub async fn record<K: AuthResource>(
    reconciler: &Reconciler<'_, K>,
    cluster: Option<&MainstayCluster>,
    is_deleted: bool,
) -> Result<(), Error> {
    let context = &reconciler.controller.context;
    let api = context.api::<ConfigMap>(Some(reconciler.cluster_namespace()));
    let mut map = find(&api, reconciler.object.cluster()).await?;
    let (mut names, name) = (names::<K>(&map)?, reconciler.object.name_in_store());
    if names.iter().any(|it| *it == name) == is_deleted {
        return Ok(());
    }
    match is_deleted {
        true => names.push(name.into_owned()),
        false => names.retain(|it| *it != name),
    }
    names.drain(..names.len().saturating_sub(NAMES_MAX));
    let text = serde_json::Value::from(names).to_string();
    let data = map.data.get_or_insert_default();
    data.insert(K::KIND.to_owned(), text);
    let labels = map.labels_mut();
    labels.extend(cluster.iter().flat_map(|it| it.spec.common_labels.clone()));
    labels.insert(MANAGED_BY.to_owned(), OPERATOR.to_owned());
    let params = PostParams::default();
    let written = match map.metadata.resource_version {
        Some(_) => api.replace(&map.name_any(), &params, &map).await,
        None => api.create(&params, &map).await,
    };
    match written {
        // A namespace that is gone or going, a quota or a policy must not keep the resource.
        Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 404 | 422) => {
            let (list, error) = (map.name_any(), status.message);
            let note = format!(
                "a restore can bring this access back, because the ConfigMap {list} cannot be written: {error}"
            );
            let about = reconciler.object.object_ref(&());
            events::publish_one(&context.recorder, &about, true, reason::API_SERVER, &note).await;
            Ok(())
        }
        other => other
            .map(drop)
            .map_err(Error::api("the list of deleted users cannot be written")),
    }
}
