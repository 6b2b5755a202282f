//! Reads PersistentVolumes: those of members that are down, and those that the operator keeps for replaced members. The
//! permissions for this are optional.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{PersistentVolume as ApiVolume, PersistentVolumeClaim};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use mainstay_operator_act::reclaim_policy::Change;
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_api::annotation::RETAINED_LABEL;
use mainstay_operator_api::storage::NO_PROVISIONER;
use mainstay_operator_plan::observed::{
    Availability, PersistentVolume, Pod, Reclaim, RetainedVolume, Volume,
};

use crate::{Error, places};

/// A pod that is down for a shorter time may be part of a rollout. The planner does not keep its volume yet, unless no node is
/// left for the volume.
const RESTART_TIME: SignedDuration = SignedDuration::from_secs(30);

/// The parts of [`Observed`](mainstay_operator_plan::Observed) with the same names.
#[derive(Debug)]
pub struct Found {
    pub retained_volumes: Vec<RetainedVolume>,
    pub open_nodes: BTreeSet<String>,
}

/// Also sets `backing` and `node_gone` of the `volumes` whose pods may be stranded.
pub async fn read(
    client: &Client,
    cluster: &MainstayCluster,
    claims: &BTreeMap<u32, PersistentVolumeClaim>,
    pods: &BTreeMap<u32, Pod>,
    volumes: &mut BTreeMap<u32, Volume>,
) -> Result<Found, Error> {
    let retained = retained(client, cluster).await?;
    let mut lacks_node = false;
    for (ordinal, volume) in volumes {
        let pod = pods.get(ordinal);
        let claim = claims.get(ordinal).and_then(|it| it.spec.as_ref());
        let name = claim.and_then(|claim| claim.volume_name.as_deref());
        let Some(name) = name.filter(|_| pod.is_none_or(may_be_stranded)) else {
            continue;
        };
        let Some(mut backing) = backing(client, cluster, name).await else {
            continue;
        };
        let place = backing.place.as_ref();
        volume.node_gone = place.is_some_and(|it| it.is_local && it.nodes == Availability::Missing);
        lacks_node |= place.is_some_and(|place| place.nodes != Availability::Open);
        let since = pod.and_then(|pod| pod.unready_since);
        let is_late =
            since.is_some_and(|since| Timestamp::now().duration_since(since) > RESTART_TIME);
        lacks_node |= is_late;
        // Without the list, the operator would never find the volume again.
        if backing.reclaim == Reclaim::Deleted
            && (is_late || volume.node_gone)
            && (retained.is_none() || is_retention_refused(client, cluster, &backing).await)
        {
            backing.reclaim = Reclaim::AlwaysDeleted;
        }
        if is_late || volume.node_gone {
            let class = claim.and_then(|claim| claim.storage_class_name.as_deref());
            backing.has_successor = has_volume_left(client, cluster, class).await != Some(false);
        }
        volume.backing = Some(backing);
    }
    Ok(Found {
        retained_volumes: retained.unwrap_or_default(),
        open_nodes: match lacks_node {
            true => places::open_nodes(client, &cluster.spec.scheduling).await,
            false => BTreeSet::new(),
        },
    })
}

fn may_be_stranded(pod: &Pod) -> bool {
    let has_lost_node = pod.node_gone || pod.silent_node.is_some();
    has_lost_node || pod.deleting || pod.is_unschedulable() || pod.mounting_since.is_some()
}

async fn backing(
    client: &Client,
    cluster: &MainstayCluster,
    name: &str,
) -> Option<PersistentVolume> {
    let found = Api::<ApiVolume>::all(client.clone()).get(name).await;
    let volume = found
        .inspect_err(|error| tracing::debug!(volume = name, %error, "cannot read a volume"))
        .ok()?;
    let policy = volume
        .spec
        .as_ref()?
        .persistent_volume_reclaim_policy
        .as_deref();
    Some(PersistentVolume {
        name: name.to_owned(),
        version: volume.resource_version()?,
        reclaim: match policy {
            None | Some("Retain") => Reclaim::Retained,
            Some("Delete") => Reclaim::Deleted,
            Some(_) => Reclaim::AlwaysDeleted,
        },
        place: places::of_volume(client, &volume, &cluster.spec.scheduling).await,
        has_successor: true,
    })
}

/// Whether the class creates volumes, or has an unused one that a member could reach. `None` if that cannot be read.
async fn has_volume_left(
    client: &Client,
    cluster: &MainstayCluster,
    class: Option<&str>,
) -> Option<bool> {
    let log = |error: &kube::Error| tracing::debug!(class, %error, "cannot read a storage class");
    let name = class.filter(|name| !name.is_empty())?;
    let found = Api::<StorageClass>::all(client.clone()).get_opt(name).await;
    let found = found.inspect_err(log).ok()?;
    if found.is_some_and(|class| class.provisioner != NO_PROVISIONER) {
        return Some(true);
    }
    let all = ListParams::default().match_any();
    let volumes = Api::<ApiVolume>::all(client.clone()).list(&all).await;
    for volume in volumes.inspect_err(log).ok()? {
        let is_unused = volume.spec.as_ref().is_some_and(|spec| {
            spec.claim_ref.is_none() && spec.storage_class_name.as_deref() == class
        });
        if is_unused {
            let place = places::of_volume(client, &volume, &cluster.spec.scheduling).await;
            if place.is_none_or(|place| place.nodes == Availability::Open) {
                return Some(true);
            }
        }
    }
    Some(false)
}

async fn is_retention_refused(
    client: &Client,
    cluster: &MainstayCluster,
    volume: &PersistentVolume,
) -> bool {
    let change = Change {
        volume: &volume.name,
        version: &volume.version,
        retained_for: cluster.metadata.uid.as_deref(),
    };
    change.is_refused(client).await
}

/// `None` without the permission to list volumes. Skips a volume that a person has bound to another claim.
async fn retained(
    client: &Client,
    cluster: &MainstayCluster,
) -> Result<Option<Vec<RetainedVolume>>, Error> {
    let label = format!("{RETAINED_LABEL}={}", cluster.uid().unwrap_or_default());
    let params = ListParams::default().labels(&label);
    // The cache of the API server is cheaper, and a later reconcile finds what it lacks. A deleted cluster has no later reconcile.
    let params = match cluster.metadata.deletion_timestamp {
        None => params.match_any(),
        Some(_) => params,
    };
    let volumes = match Api::<ApiVolume>::all(client.clone()).list(&params).await {
        Ok(list) => list.items,
        Err(kube::Error::Api(status)) if status.code == 403 => return Ok(None),
        Err(source) => {
            let (kind, source) = ("PersistentVolumes".to_owned(), Box::new(source));
            return Err(Error::Read { kind, source });
        }
    };
    let prefix = format!("data-{}-", cluster.name_any());
    let retained = volumes.iter().filter_map(|volume| {
        let claim = volume.spec.as_ref()?.claim_ref.as_ref();
        let claim = claim.filter(|claim| claim.namespace == cluster.metadata.namespace)?;
        Some(RetainedVolume {
            name: volume.name_any(),
            version: volume.resource_version()?,
            ordinal: claim.name.as_ref()?.strip_prefix(&prefix)?.parse().ok()?,
        })
    });
    Ok(Some(retained.collect()))
}
