//! Reads everything that the planner needs about a cluster: its state, and how its objects differ from
//! those that `operator/act` would apply.

use std::borrow::Cow;
use std::collections::BTreeMap;

use kube::Client;
use mainstay_operator_act::applied_objects::AppliedObjects;
use mainstay_operator_act::render::ClusterInfo;
use mainstay_operator_act::{parts, tls};
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::tls::TlsSource;
use mainstay_operator_api::{MainstayCluster, MainstayClusterSpec};
use mainstay_operator_plan::observed::{Leaf, Plane, Problem, RestoreView};

use crate::{Error, Observation, Route, Source, observe};

/// How to observe a cluster. `kubectl mainstay doctor` reaches the members in another way than the operator.
pub struct Reader<'a> {
    pub client: &'a Client,
    /// The objects that the operator has applied before.
    pub applied_objects: &'a AppliedObjects,
    pub route: Route<'a>,
}

/// Reads the state of a cluster. Also returns the spec from which its objects are rendered.
pub async fn observe_cluster<'a>(
    reader: &Reader<'_>,
    cluster: &'a MainstayCluster,
    info: &ClusterInfo<'_>,
) -> Result<(Observation, Cow<'a, MainstayClusterSpec>), Error> {
    let selector = mainstay_operator_act::labels::selector(info.name);
    let issued = tls::issued_secrets(info.name, &info.spec.tls);
    // With `tls.source: Secrets` there is no `Leaf::Client`. Ignore a client Secret that remains from an earlier `tls.source`.
    let leaves = Leaf::ALL.into_iter();
    let leaves = leaves.filter(|leaf| issued.is_empty() || issued.contains_key(leaf));
    let leaves = leaves.map(|leaf| (leaf, tls::leaf_secret(info.name, leaf)));
    let leaves: BTreeMap<_, _> = leaves.collect();
    let names = Leaf::ALL
        .into_iter()
        .map(|leaf| (leaf, tls::required_names(info, leaf)));
    let names: BTreeMap<_, _> = names.collect();
    let authorities = match info.spec.tls.source {
        TlsSource::Operator => Plane::ALL
            .into_iter()
            .map(|plane| (plane, tls::ca_secret(info.name, plane)))
            .collect(),
        TlsSource::CertManager | TlsSource::Secrets => BTreeMap::new(),
    };
    let source = Source {
        client: reader.client,
        cluster,
        selector: &selector,
        leaves: &leaves,
        issued: &issued,
        authorities: &authorities,
        names: &names,
        route: reader.route,
    };
    let mut observation = observe(&source).await?;
    if let RestoreView::Ready(_) = observation.observed.restore
        && info.settings.operator_image.is_none()
    {
        let reason = "to restore a backup, start the operator with --operator-image";
        observation.observed.restore = RestoreView::Missing(reason.to_owned());
    }
    let live = parts::LiveObjects {
        workload: observation.objects.workload.as_ref(),
        budget: observation.objects.budget.as_ref(),
    };
    let record = observation
        .observed
        .record
        .as_ref()
        .map(|stored| &stored.record);
    let mut spec = mainstay_operator_plan::effective_spec(&cluster.spec, record);
    mainstay_operator_plan::limit_quota(&observation.observed, &mut spec);
    let info = ClusterInfo {
        spec: &spec,
        ..*info
    };
    let drift = parts::drift(
        reader.client,
        reader.applied_objects,
        &info,
        &observation.observed,
        live,
    );
    let drift = drift.await.map_err(Error::Drift)?;
    add_problems(&mut observation.observed.problems, &drift);
    observation.observed.drift = drift.parts;
    Ok((observation, spec))
}

/// Adds a problem for each object that the operator is not allowed to read, or that does not belong to this cluster.
fn add_problems(problems: &mut Vec<Problem>, drift: &parts::Drift) {
    let foreign = drift.foreign.iter().map(|message| Problem {
        reason: Reason::ObjectForeign,
        message: message.clone(),
    });
    problems.extend(foreign);
    let unreadable = drift.unreadable.iter().map(|message| Problem {
        reason: Reason::ApplyFailed,
        message: message.clone(),
    });
    // Unreadable objects come first, because they can cause the other problems: without its Certificate, a Secret is missing.
    problems.splice(0..0, unreadable);
}
