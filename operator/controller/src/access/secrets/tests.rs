//! Deletes a user whose Secrets must stay. A fake API server logs all changes.

use std::sync::Arc;

use http::Method;
use kube::runtime::reflector;
use mainstay_operator_api::MainstayUser;
use serde_json::{Value, json};

use super::*;
use crate::access::reconciler::ControllerContext;
use crate::reconciler::context::Context;
use crate::reconciler::fake_api::{self, Requests};
use crate::reconciler::labels::INSTANCE;
use crate::reconciler::metrics::ObjectName;

const USER: &str = MainstayUser::SECRET_LABEL;

/// A user whose `whenDeleted` was set to `Retain` just before the deletion. So the user's Secret still has an owner.
fn user() -> Value {
    json!({
        "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayUser",
        "metadata": {
            "name": "shop", "namespace": "n", "uid": "u", "resourceVersion": "1",
            "finalizers": ["mainstay.dev/access"], "deletionTimestamp": "2026-01-02T03:04:05Z",
        },
        "spec": {
            "cluster": "db", "whenDeleted": "Retain", "certificate": {"secretName": "shop-tls"},
        },
    })
}

fn secret() -> Value {
    let owner = json!({
        "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayUser", "name": "shop", "uid": "u",
        "controller": true,
    });
    json!({
        "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls",
        "metadata": {
            "name": "shop-tls", "namespace": "n", "uid": "s", "resourceVersion": "1",
            "labels": {MANAGED_BY: OPERATOR, USER: "shop"}, "ownerReferences": [owner],
            "annotations": {"added-by": "others"},
        },
        "data": {"tls.key": "a2V5"},
    })
}

/// A fake API server. As on OpenShift, it refuses to change the owner references of a Secret if the operator has no permission
/// to delete Secrets.
fn api_server(may_delete_secrets: bool) -> (kube::Client, Requests) {
    fake_api::client(move |method, uri| match uri.path().contains("/secrets/") {
        true if *method == Method::PUT && !may_delete_secrets => {
            let message = "cannot set an ownerRef on a resource you can't delete";
            fake_api::failure(403, "Forbidden", message)
        }
        true => (200, secret()),
        false if uri.path().contains("/configmaps/") => fake_api::failure(404, "NotFound", ""),
        false => (200, user()),
    })
}

/// Deletes the user. Returns whether that succeeded, and all changes.
async fn delete_user(may_delete_secrets: bool) -> (bool, Vec<String>) {
    let (client, requests) = api_server(may_delete_secrets);
    let context = Context::with_client(client);
    let (cache, _writer) = reflector::store();
    let controller = ControllerContext::<MainstayUser>::new(Arc::new(context), cache);
    let object_name = ObjectName {
        namespace: "n".to_owned(),
        name: "shop".to_owned(),
    };
    let object: MainstayUser = serde_json::from_value(user()).unwrap();
    let reconciler = Reconciler {
        controller: &controller,
        object_name: &object_name,
        object: &object,
    };
    let succeeded = reconciler.finalize().await.is_ok();
    (succeeded, requests.changes())
}

#[tokio::test]
async fn a_retained_secret_loses_its_owner_before_the_user_is_deleted() {
    let (succeeded, changes) = delete_user(true).await;
    assert!(succeeded, "{changes:?}");
    let [secret, user] = &changes[..] else {
        panic!("expected two changes: {changes:?}");
    };
    assert!(secret.starts_with("PUT /api/v1/namespaces/n/secrets/shop-tls"));
    assert!(secret.contains("a2V5"), "{secret}");
    assert!(secret.contains("added-by"), "{secret}");
    assert!(!secret.contains("MainstayUser"), "{secret}");
    assert!(user.contains(r#""finalizers":[]"#), "{user}");
}

#[tokio::test]
async fn a_user_stays_until_its_secrets_can_be_retained() {
    let (succeeded, changes) = delete_user(false).await;
    assert!(!succeeded, "{changes:?}");
    let has_change_with = |text: &str| changes.iter().any(|change| change.contains(text));
    assert!(has_change_with(r#""reason":"ApiServer""#), "{changes:?}");
    assert!(!has_change_with("finalizers"), "{changes:?}");
}

/// strimzi/strimzi-kafka-operator#5690: Argo CD deleted the Secret of a user whose name was also the name of an application.
/// Because of the label `app.kubernetes.io/instance`, Argo CD treated the Secret as a part of the application.
#[test]
fn argo_cd_does_not_delete_secrets_of_users() {
    let labels = labels_of::<MainstayUser>("shop");
    assert_eq!(labels[MainstayUser::SECRET_LABEL], "shop");
    assert!(!labels.contains_key(INSTANCE), "{labels:?}");
}
