//! The desired objects of a cluster, grouped into parts, and the detection of drift.

use futures::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Client;
use kube::api::{DynamicObject, PartialObjectMeta};
use mainstay_operator_api::owner::foreign_object_message;
use mainstay_operator_api::tls::TlsSource;
use mainstay_operator_plan::disruption;
use mainstay_operator_plan::observed::Observed;
use mainstay_operator_plan::record::Record;
use mainstay_operator_plan::step::Part;
use serde_json::Value;

use crate::applied_objects::AppliedObjects;
use crate::apply::DesiredObject;
use crate::error::Error;
use crate::labels;
use crate::render::meta::merge_labels;
use crate::render::workload::{CLAIM, WorkloadState, claim_annotations};
use crate::render::{ClusterInfo, budget, certificates, services, strict_cas, workload};

/// The Services of a cluster. They depend only on the spec.
const SERVICE_PARTS: [Part; 3] = [Part::PeerService, Part::ClientService, Part::LeaderService];

/// The existing StatefulSet and PodDisruptionBudget. Their desired state depends on the spec and on the state of the cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct LiveObjects<'a> {
    pub workload: Option<&'a StatefulSet>,
    pub budget: Option<&'a PodDisruptionBudget>,
}

/// The objects of a part that depends only on the spec. Empty for other parts.
pub fn static_objects(info: &ClusterInfo<'_>, part: Part) -> Result<Vec<DesiredObject>, Error> {
    let service = match part {
        Part::PeerService => services::peer(info),
        Part::ClientService => services::client(info),
        Part::LeaderService => services::leader(info),
        Part::Certificates => return Ok(certificates::render(info)),
        Part::Workload | Part::DisruptionBudget => return Ok(Vec::new()),
    };
    Ok(vec![DesiredObject::of(&service)?])
}

/// How many members must stay available while a node is drained. `None` if the cluster needs no PodDisruptionBudget: the
/// cluster has only one member, the spec disables the budget, or there are no pods because there is no record yet.
pub fn min_available(observed: &Observed) -> Option<u32> {
    let record = &observed.record.as_ref()?.record;
    disruption::min_available(&observed.spec.disruption_budget, record)
}

/// The values of the StatefulSet that do not follow changes of the spec. They come from the existing StatefulSet, or, if
/// there is no StatefulSet yet, from the record and the storage settings of the spec.
pub fn workload_state(
    info: &ClusterInfo<'_>,
    observed: &Observed,
    live: Option<&StatefulSet>,
) -> WorkloadState {
    let spec = live.and_then(|live| live.spec.as_ref());
    let replicas = spec.and_then(|spec| u32::try_from(spec.replicas?).ok());
    let record = observed.record.as_ref().map(|stored| &stored.record);
    let pods = record.map(Record::pod_count);
    // If the record has an invalid reference to the backup, no snapshot is fetched, and the member reports that.
    let restore = record.and_then(Record::backup_in_template);
    let restore = restore.and_then(|text| serde_json::from_str(text).ok());
    WorkloadState {
        replicas: replicas.or(pods).unwrap_or(0),
        storage_size: live
            .and_then(requested_storage)
            .unwrap_or_else(|| info.spec.storage.size.clone()),
        storage_class: match live {
            Some(live) => claim_template(live)
                .and_then(|claim| claim.spec.as_ref()?.storage_class_name.clone()),
            None => info.spec.storage.storage_class_name.clone(),
        },
        claim_labels: match live {
            Some(live) => claim_template(live).and_then(|claim| claim.metadata.labels.clone()),
            None => Some(merge_labels(
                &info.spec.storage.labels,
                labels::of(info.name),
            )),
        },
        claim_annotations: match live {
            Some(live) => claim_template(live).and_then(|claim| claim.metadata.annotations.clone()),
            None => Some(claim_annotations()),
        },
        replacement: record
            .filter(|record| record.old_data.is_some() && record.restoring().is_some())
            .and_then(|record| Some(record.members.get(&0)?.incarnation)),
        restore,
        default_requests: crate::render::resources::are_defaults_wanted(live),
        stop_delay: crate::render::stop_delay::is_wanted(info, live),
        strict_cas: strict_cas::is_wanted(info, live),
    }
}

fn claim_template(live: &StatefulSet) -> Option<&PersistentVolumeClaim> {
    let templates = live.spec.as_ref()?.volume_claim_templates.as_ref()?;
    let mut templates = templates.iter();
    templates.find(|claim| claim.metadata.name.as_deref() == Some(CLAIM))
}

/// The storage size in the claim template.
pub fn requested_storage(live: &StatefulSet) -> Option<String> {
    let requests = claim_template(live)?
        .spec
        .as_ref()?
        .resources
        .as_ref()?
        .requests
        .as_ref()?;
    requests.get("storage").map(|quantity| quantity.0.clone())
}

/// Removes `replicas` from a StatefulSet, so that a different number of pods does not count as drift. A separate step
/// changes that number.
pub fn without_replicas(object: &Value) -> Value {
    let mut object = object.clone();
    if let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) {
        spec.remove("replicas");
    }
    object
}

/// The differences between the desired and the existing objects.
#[derive(Clone, Debug, Default)]
pub struct Drift {
    /// Parts that are missing or have changed.
    pub parts: Vec<Part>,
    /// Messages about existing objects that do not belong to the cluster.
    pub foreign: Vec<String>,
    /// Why the API server does not let the operator read some of the objects. Such objects are not compared.
    pub unreadable: Vec<String>,
}

/// Compares the existing objects with the desired ones.
pub async fn drift(
    client: &Client,
    applied: &AppliedObjects,
    info: &ClusterInfo<'_>,
    observed: &Observed,
    live: LiveObjects<'_>,
) -> Result<Drift, Error> {
    let mut drift = Drift::default();
    let mut parts = SERVICE_PARTS.to_vec();
    if info.spec.tls.source == TlsSource::CertManager {
        parts.push(Part::Certificates);
    }
    for (part, objects) in find_static_objects(client, info, &parts).await? {
        for (desired, found) in objects {
            let what = format!("{} {}", desired.resource.kind, desired.name);
            let found = match found.map_err(Error::api(what.as_str())) {
                Err(error) if error.is_refusal() => {
                    drift.unreadable.push(error.to_string());
                    break;
                }
                found => found?,
            };
            let meta = found.as_ref().map(|found| &found.metadata);
            if let Some(foreign) = meta.filter(|meta| !info.may_change(meta)) {
                let message = foreign_object_message(info.name, &what, foreign);
                drift.foreign.push(message);
            } else if !is_current(applied, info, &desired, &desired.object, meta) {
                drift.parts.push(part);
                break;
            }
        }
    }
    let meta = live.budget.map(|budget| &budget.metadata);
    let foreign = meta.filter(|meta| !info.may_change(meta));
    let is_budget_current = match budget::desired(info, observed) {
        None => meta.is_none(),
        Some(budget) => {
            let desired = DesiredObject::of(&budget)?;
            is_current(applied, info, &desired, &desired.object, meta)
        }
    };
    match foreign {
        // The cluster needs no budget, so the foreign one does not matter.
        Some(_) if min_available(observed).is_none() => {}
        Some(foreign) => {
            let what = format!("PodDisruptionBudget {}", info.name);
            let message = foreign_object_message(info.name, &what, foreign);
            drift.foreign.push(message);
        }
        None if is_budget_current => {}
        None => drift.parts.push(Part::DisruptionBudget),
    }
    let workload_state = workload_state(info, observed, live.workload);
    let desired = DesiredObject::of(&workload::render(info, &workload_state))?;
    let object = without_replicas(&desired.object);
    let meta = live.workload.map(|workload| &workload.metadata);
    if !is_current(applied, info, &desired, &object, meta) {
        drift.parts.push(Part::Workload);
    }
    Ok(drift)
}

type FoundMetadata = kube::Result<Option<PartialObjectMeta<DynamicObject>>>;

/// The desired objects of each part, with what the API server says about them. All requests are sent at the same time.
async fn find_static_objects(
    client: &Client,
    info: &ClusterInfo<'_>,
    parts: &[Part],
) -> Result<Vec<(Part, Vec<(DesiredObject, FoundMetadata)>)>, Error> {
    let find = async |desired: DesiredObject| {
        let found = desired.api(client).get_metadata_opt(&desired.name).await;
        (desired, found)
    };
    let mut lookups = Vec::new();
    for part in parts {
        let objects = static_objects(info, *part)?;
        lookups.push(async { (*part, join_all(objects.into_iter().map(&find)).await) });
    }
    Ok(join_all(lookups).await)
}

fn is_current(
    applied: &AppliedObjects,
    info: &ClusterInfo<'_>,
    desired: &DesiredObject,
    object: &Value,
    found: Option<&ObjectMeta>,
) -> bool {
    found.is_some_and(|found| applied.is_current(info.uid, &desired.key(), object, found))
}
