//! The rights that a user needs so that `kubectl mainstay doctor` can run the planner.

use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
};
use kube::Api;
use kube::api::PostParams;
use mainstay_operator_api::tls::TlsSource;

use crate::Target;

/// The API group, resource and verb of each right. One of the cluster's Secrets has the client certificate for
/// connecting to the members.
const NEEDED: &[(&str, &str, &str)] = &[
    ("", "secrets", "get"),
    ("", "secrets", "list"),
    ("", "pods", "list"),
    ("", "pods/portforward", "get"),
    ("", "pods/portforward", "create"),
    ("", "configmaps", "get"),
    ("", "services", "get"),
    ("", "persistentvolumeclaims", "list"),
    ("apps", "statefulsets", "get"),
    ("policy", "poddisruptionbudgets", "get"),
];
/// Also needed if cert-manager issues the certificates.
const CERT_MANAGER: (&str, &str, &str) = ("cert-manager.io", "certificates", "get");

/// The missing rights of the user, such as `get secrets`.
pub async fn missing(target: &Target, source: TlsSource) -> Result<Vec<String>> {
    let extra_right = (source == TlsSource::CertManager).then_some(&CERT_MANAGER);
    let needed = NEEDED.iter().chain(extra_right);
    let answers = needed.map(async |(group, resource, verb)| {
        let allowed = is_allowed(target, group, resource, verb).await?;
        anyhow::Ok((!allowed).then(|| format!("{verb} {resource}")))
    });
    let answers = try_join_all(answers).await?;
    Ok(answers.into_iter().flatten().collect())
}

async fn is_allowed(target: &Target, group: &str, resource: &str, verb: &str) -> Result<bool> {
    let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
    let review = SelfSubjectAccessReview {
        spec: SelfSubjectAccessReviewSpec {
            resource_attributes: Some(ResourceAttributes {
                namespace: Some(target.namespace.clone()),
                group: Some(group.to_owned()),
                resource: Some(resource.to_owned()),
                subresource: Some(subresource.to_owned()),
                verb: Some(verb.to_owned()),
                ..ResourceAttributes::default()
            }),
            ..SelfSubjectAccessReviewSpec::default()
        },
        ..SelfSubjectAccessReview::default()
    };
    let api: Api<SelfSubjectAccessReview> = Api::all(target.client.clone());
    let response = api.create(&PostParams::default(), &review).await;
    let response = response.context("cannot check your rights")?;
    Ok(response.status.is_some_and(|status| status.allowed))
}
