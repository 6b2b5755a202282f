//! Runs the planner of the operator on the user's machine. It changes nothing: the planned step is not carried out.

use anyhow::{Result, bail};
use kube::ResourceExt;
use mainstay_operator_act::applied_objects::AppliedObjects;
use mainstay_operator_act::render::{ClusterInfo, Settings};
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_api::condition::ConditionType;
use mainstay_operator_api::tls::TlsSource;
use mainstay_operator_observe::{Reader, Route, observe_cluster};
use mainstay_operator_plan::observed::{MemberView, Observed, TlsView};
use mainstay_operator_plan::step::Plan;

use super::rights;
use crate::{Target, condition, forward};

/// Returns an error if the planner cannot run on the user's machine.
pub async fn run(target: &Target, cluster: &MainstayCluster) -> Result<(Observed, Plan)> {
    let missing = rights::missing(target, cluster.spec.tls.source).await?;
    if !missing.is_empty() {
        bail!(
            "you are not allowed to {} in {}",
            missing.join(", "),
            target.namespace
        );
    }
    let name = cluster.name_any();
    let forwards = forward::open(target, &name).await?;
    let settings = Settings {
        // The planner only checks that an image is set.
        operator_image: Some(String::new()),
        ..Settings::default()
    };
    let info = ClusterInfo {
        name: &name,
        namespace: &target.namespace,
        uid: cluster.metadata.uid.as_deref().unwrap_or_default(),
        annotations: cluster.annotations(),
        spec: &cluster.spec,
        settings: &settings,
    };
    let reader = Reader {
        client: &target.client,
        applied_objects: &AppliedObjects::trusting_operator(),
        route: Route::Forwarded(&forwards.ports),
    };
    let (observation, _) = observe_cluster(&reader, cluster, &info).await?;
    let mut observed = observation.observed;
    if let Some(why) = unreachable_from_here(&observed) {
        bail!(
            "no member can be reached from this machine, although the operator can reach them: {why}"
        );
    }
    if observed.spec.tls.source == TlsSource::Operator {
        ignore_missing_names(&mut observed.tls);
    }
    let plan = mainstay_operator_plan::plan(&observed);
    Ok((observed, plan))
}

/// If the operator can reach the members but the plugin can reach none, returns the reason. The plugin must then not run the
/// planner, because the planner would wrongly report a problem of the cluster.
pub fn unreachable_from_here(observed: &Observed) -> Option<&str> {
    let MemberView::Unknown(why) = &observed.members else {
        return None;
    };
    let status = observed.status.as_ref();
    let available = status.and_then(|status| condition(status, ConditionType::Available));
    let is_available = available.is_some_and(|available| available.status == "True");
    let is_ready = observed.pods.values().any(|pod| pod.ready);
    (is_ready && is_available).then_some(why)
}

/// Ignores missing names in certificates that the operator has issued. Some names contain the DNS domain of the Kubernetes
/// cluster, which only the operator knows.
fn ignore_missing_names(tls: &mut TlsView) {
    for certificate in tls.leaves.values_mut() {
        certificate.missing_names = false;
    }
}
