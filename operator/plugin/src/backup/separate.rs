//! Separates a restored cluster from the cluster whose spec it copies. Both run at the same time, so the copy must not use
//! the DNS names, load balancers or CAs of the other one.

use anyhow::{Result, bail};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::scheduling::SchedulingSpec;
use mainstay_operator_api::service::ServicesSpec;
use mainstay_operator_api::tls::TlsSource;

use mainstay_operator_act::labels::{INSTANCE, NAME, PRODUCT};

/// Refuses a spec whose certificates must not be copied.
pub fn check_certificates(source: TlsSource) -> Result<()> {
    match source {
        TlsSource::Operator => Ok(()),
        TlsSource::Secrets => bail!(
            "the certificates of the original cluster are in Secrets that you provide, and are only valid for that cluster: \
             use --dry-run, change tls.secrets, and apply the result"
        ),
        TlsSource::CertManager => bail!(
            "the original cluster uses issuers of cert-manager. If two clusters share a CA, the clients of one can log in to \
             the other, also as root: use --dry-run, set other issuers in tls.certManager, and apply the result"
        ),
    }
}

/// Removes or replaces everything in `spec` that belongs to the original cluster. `original` and `copy` are the names of the
/// two clusters. Returns a note for each removed field.
pub fn separate(spec: &mut MainstayClusterSpec, original: &str, copy: &str) -> Vec<String> {
    let mut notes = Vec::new();
    if spec.services != ServicesSpec::default() {
        spec.services = ServicesSpec::default();
        notes.push(format!(
            "spec.services is not copied, because its DNS names and addresses belong to {original}. Clients in Kubernetes can \
             connect to {copy}-client"
        ));
    }
    if !spec.tls.extra_sans.is_empty() {
        notes.push(format!(
            "spec.tls.extraSANs is not copied, because clients use these names for {original}: {}",
            spec.tls.extra_sans.join(", ")
        ));
        spec.tls.extra_sans.clear();
    }
    for selector in pod_selectors(&mut spec.scheduling) {
        replace_cluster_name(selector, original, copy);
    }
    notes
}

/// The label selectors in all affinity and topology spread rules.
fn pod_selectors(scheduling: &mut SchedulingSpec) -> Vec<&mut LabelSelector> {
    let (mut required, mut preferred) = (Vec::new(), Vec::new());
    if let Some(affinity) = &mut scheduling.affinity {
        if let Some(near) = &mut affinity.pod_affinity {
            required.push(&mut near.required_during_scheduling_ignored_during_execution);
            preferred.push(&mut near.preferred_during_scheduling_ignored_during_execution);
        }
        if let Some(apart) = &mut affinity.pod_anti_affinity {
            required.push(&mut apart.required_during_scheduling_ignored_during_execution);
            preferred.push(&mut apart.preferred_during_scheduling_ignored_during_execution);
        }
    }
    let required = required.into_iter().flatten().flatten();
    let preferred = preferred.into_iter().flatten().flatten();
    let preferred = preferred.map(|weighted| &mut weighted.pod_affinity_term);
    let terms = required.chain(preferred);
    let spread = scheduling.topology_spread_constraints.iter_mut();
    terms
        .map(|term| &mut term.label_selector)
        .chain(spread.map(|constraint| &mut constraint.label_selector))
        .flatten()
        .collect()
}

/// Changes a selector for the members of the cluster `original`, so that it selects the members of `copy` instead.
fn replace_cluster_name(selector: &mut LabelSelector, original: &str, copy: &str) {
    let labels = selector.match_labels.as_ref();
    let product = labels.and_then(|labels| labels.get(NAME));
    if product.is_some_and(|product| product != PRODUCT) {
        // The selector is for the pods of another application. Keep it, even if it selects an instance named `original`.
        return;
    }
    let labels = selector.match_labels.as_mut();
    let label = labels.and_then(|labels| labels.get_mut(INSTANCE));
    let expressions = selector.match_expressions.iter_mut().flatten();
    let values = expressions
        .filter(|expression| expression.key == INSTANCE)
        .flat_map(|expression| expression.values.iter_mut().flatten());
    for value in label.into_iter().chain(values) {
        if value == original {
            *value = copy.to_owned();
        }
    }
}
