//! Asks the API server, in a dry run, whether it would accept the claim and the pod that a StatefulSet has not created.
//! Events do not tell reliably, because Kubernetes drops them after 25 for one object.

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaimVolumeSource, Pod, Volume};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::PostParams;
use kube::{Api, Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Why the API server refuses the claim or the pod with this ordinal. `None` also if the caller may not ask.
pub async fn of_member(client: &Client, set: &StatefulSet, ordinal: u32) -> Option<String> {
    let (spec, namespace) = (set.spec.clone()?, set.namespace()?);
    let name = format!("{}-{ordinal}", set.name_any());
    let mut pod = Pod {
        metadata: ObjectMeta {
            name: Some(name.clone()),
            // Some policies refuse a pod without an owner.
            owner_references: Some(set.controller_owner_ref(&()).into_iter().collect()),
            ..spec.template.metadata?
        },
        spec: spec.template.spec,
        status: None,
    };
    for mut claim in spec.volume_claim_templates.into_iter().flatten() {
        let volume = claim.name_any();
        let claim_name = format!("{volume}-{name}");
        claim.metadata.name = Some(claim_name.clone());
        let selected = spec.selector.match_labels.clone().unwrap_or_default();
        claim.labels_mut().extend(selected);
        if let Some(refusal) = refusal(client, &namespace, &claim).await {
            return Some(refusal);
        }
        pod.spec
            .as_mut()?
            .volumes
            .get_or_insert_default()
            .push(Volume {
                name: volume,
                persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                    claim_name,
                    read_only: None,
                }),
                ..Volume::default()
            });
    }
    refusal(client, &namespace, &pod).await
}

async fn refusal<K>(client: &Client, namespace: &str, object: &K) -> Option<String>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + Debug + Serialize + DeserializeOwned,
{
    let api = Api::<K>::namespaced(client.clone(), namespace);
    let params = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    let Err(kube::Error::Api(status)) = api.create(&params, object).await else {
        return None;
    };
    // These are the codes of admission and validation. A missing permission of the caller has one of them too.
    let is_refused = matches!(status.code, 400 | 403 | 422)
        && !status.message.contains("cannot create resource");
    // A quota also refuses a copy of an object that exists and has used the quota up.
    let is_missing = async || matches!(api.get_opt(&object.name_any()).await, Ok(None));
    (is_refused && is_missing().await).then_some(status.message)
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use http::{Method, Request, Response};
    use kube::client::Body;
    use serde_json::json;

    use super::*;

    /// The API server refuses to create objects of the resource `refused` with `message`. Those of `existing` exist.
    async fn ask(
        refused: &'static str,
        message: &'static str,
        existing: &'static str,
    ) -> Option<String> {
        let service = tower::service_fn(move |request: Request<Body>| {
            let uri = request.uri().to_string();
            let code = match *request.method() {
                Method::POST if !uri.contains("dryRun=All") => panic!("{uri} is no dry run"),
                Method::POST if uri.contains(refused) => 403_u16,
                Method::POST => 201,
                _ if uri.ends_with(existing) => 200,
                _ => 404,
            };
            let reason = if code == 404 { "NotFound" } else { "" };
            let answer = json!({"code": code, "reason": reason, "message": message});
            ready(
                Response::builder()
                    .status(code)
                    .body(Body::from(answer.to_string().into_bytes())),
            )
        });
        let set = json!({"metadata": {"name": "db", "namespace": "prod"}, "spec": {
            "selector": {}, "template": {"metadata": {}, "spec": {"containers": []}},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}}],
        }});
        of_member(
            &Client::new(service, "prod"),
            &serde_json::from_value(set).unwrap(),
            1,
        )
        .await
    }

    #[tokio::test]
    async fn only_the_refusal_of_a_missing_claim_or_pod_is_reported() {
        const CLAIMS: &str = "/persistentvolumeclaims";
        const QUOTA: &str = "exceeded quota";
        for (refused, message, existing, is_reported) in [
            (CLAIMS, QUOTA, "none", true),
            ("/pods", QUOTA, "/data-db-1", true),
            (CLAIMS, QUOTA, "/data-db-1", false),
            ("/pods", QUOTA, "/db-1", false),
            ("/pods", "User cannot create resource pods", "none", false),
            ("none", "", "none", false),
        ] {
            let found = ask(refused, message, existing).await;
            assert_eq!(
                found.as_deref(),
                is_reported.then_some(message),
                "{refused} {existing}"
            );
        }
    }
}
