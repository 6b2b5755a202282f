//! Adds `spec.commonLabels` to the existing Secrets and to the record. The reconcile of a cluster writes these objects only when
//! their content changes.

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::PostParams;
use kube::core::PartialObjectMeta;
use kube::{Resource, ResourceExt};
use mainstay_operator_act::labels;
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_api::owner::owns;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::reconciler::context::Context;
use crate::reconciler::watches;

pub async fn update(context: &Context, cluster: &MainstayCluster) -> kube::Result<()> {
    if cluster.spec.common_labels.is_empty() || cluster.spec.paused {
        return Ok(());
    }
    add::<Secret>(context, cluster).await?;
    add::<ConfigMap>(context, cluster).await
}

async fn add<K>(context: &Context, cluster: &MainstayCluster) -> kube::Result<()>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + Debug + DeserializeOwned + Serialize,
{
    let (namespace, wanted) = (
        cluster.metadata.namespace.as_deref(),
        &cluster.spec.common_labels,
    );
    let uid = cluster.uid().unwrap_or_default();
    let lacks_label = |object: &PartialObjectMeta<K>| {
        let mut wanted = wanted.iter();
        owns(&uid, &object.metadata)
            && wanted.any(|(key, value)| object.labels().get(key) != Some(value))
    };
    let selector = Some(labels::selector(&cluster.name_any()));
    let api = context.api::<K>(namespace);
    for found in watches::list_metadata(&context.api(namespace), selector, lacks_label).await? {
        // The operator has no permission to patch these kinds.
        let name = found.name_any();
        let mut object = api.get(&name).await?;
        object.labels_mut().extend(wanted.clone());
        api.replace(&name, &PostParams::default(), &object).await?;
    }
    Ok(())
}
