//! Asks a real API server what the operator's service account may do.

use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};

use crate::helm::{NAMESPACE, RELEASE, value_flags};
use crate::install::create_restricted_namespace;
use crate::kubernetes::Kubernetes;
use crate::permissions::{self, Permission};
use crate::samples::{self, SAMPLES};

const COORDINATION: &str = "coordination.k8s.io";
const MAINSTAY: &str = "mainstay.dev";
const RBAC: &str = "rbac.authorization.k8s.io";

/// What the operator must not be allowed to do: namespace, group, resource, name and verb.
const DENIED: &[(&str, &str, &str, &str, &str)] = &[
    (SAMPLES, "", "pods/exec", "", "create"),
    (SAMPLES, "", "serviceaccounts", "", "impersonate"),
    (SAMPLES, "", "serviceaccounts/token", "", "create"),
    (SAMPLES, "", "nodes", "", "patch"),
    (SAMPLES, "", "nodes", "", "delete"),
    (SAMPLES, "", "persistentvolumes", "", "delete"),
    (SAMPLES, RBAC, "roles", "", "create"),
    (SAMPLES, RBAC, "clusterroles", "", "bind"),
    (SAMPLES, MAINSTAY, "mainstayclusters", "", "delete"),
    (SAMPLES, MAINSTAY, "mainstayclusters", "", "create"),
    (SAMPLES, "cert-manager.io", "certificates", "", "create"),
    (SAMPLES, COORDINATION, "leases", RELEASE, "get"),
    (SAMPLES, COORDINATION, "leases", "", "create"),
    (NAMESPACE, COORDINATION, "leases", "other", "get"),
    (NAMESPACE, COORDINATION, "leases", RELEASE, "delete"),
];

/// Builds a `SubjectAccessReview` that asks whether a service account has a permission for the object `name`,
/// or for all objects if `name` is empty.
fn review(account: &str, permission: &Permission, namespace: &str, name: &str) -> Value {
    let (group, resource, verb) = permission;
    let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
    // Permission to create objects cannot be limited to a name.
    let name = if verb == "create" { "" } else { name };
    json!({
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SubjectAccessReview",
        "spec": {
            "user": format!("system:serviceaccount:{account}"),
            "resourceAttributes": {
                "namespace": namespace,
                "group": group,
                "resource": resource,
                "subresource": subresource,
                "verb": verb,
                "name": name,
            },
        },
    })
}

/// Creates all reviews with one command. The boolean of each review says whether the API server must allow the
/// request. Fails at the first unexpected answer.
fn check_answers(server: &Kubernetes, reviews: &[(Value, bool)]) -> Result<()> {
    let items: Vec<&Value> = reviews.iter().map(|(review, _)| review).collect();
    let list = json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string();
    let output = server.kubectl_with(&["create", "-f", "-", "-o", "json"], &list)?;
    // kubectl prints the answers as separate JSON documents.
    let answers = serde_json::Deserializer::from_str(&output).into_iter::<Value>();
    let answers = answers.collect::<Result<Vec<_>, _>>()?;
    ensure!(answers.len() == reviews.len(), "an answer is missing");
    for (answer, (_, expected)) in answers.iter().zip(reviews) {
        if answer["status"]["allowed"] != *expected {
            bail!("expected status.allowed to be {expected}: {answer}");
        }
    }
    Ok(())
}

/// The account has all permissions of `docs/reference/rbac.md` in every namespace, and none of [`DENIED`].
pub fn check_all_namespaces(server: &Kubernetes) -> Result<()> {
    samples::create_namespace(server)?;
    let [namespaced, _, clusterwide, volumes] = permissions::tables()?;
    let account = "mainstay-system:mainstay-operator";
    let mut reviews = Vec::new();
    for permission in namespaced.iter().chain(&clusterwide).chain(&volumes) {
        let (namespace, name) = match permission.1.as_str() {
            "leases" => (NAMESPACE, RELEASE),
            _ => (SAMPLES, ""),
        };
        reviews.push((review(account, permission, namespace, name), true));
    }
    for (namespace, group, resource, name, verb) in DENIED {
        let permission: Permission = [group, resource, verb].map(ToString::to_string).into();
        reviews.push((review(account, &permission, namespace, name), false));
    }
    check_answers(server, &reviews)?;
    // Normally a controller adds the rules of all roles with the label `aggregate-to-edit` to the role `edit`.
    // That controller does not run here, so only check the label.
    let role = server.get("", "clusterrole/mainstay-operator-edit")?;
    let label = "rbac.authorization.k8s.io/aggregate-to-edit";
    if role["metadata"]["labels"][label] != "true" {
        bail!("the role mainstay-operator-edit lacks the label {label}");
    }
    Ok(())
}

/// With `watchNamespaces`, the account has permissions only in these namespaces.
pub fn check_selected_namespaces(server: &Kubernetes) -> Result<()> {
    for name in ["narrow", "team-a", "team-b"] {
        create_restricted_namespace(server, name)?;
    }
    let chart = server.helm.chart.display().to_string();
    let values = value_flags(&[
        "watchNamespaces={team-a,team-b}",
        "crds.install=false",
        "rbac.clusterWideReads=false",
        "rbac.aggregate=false",
        "rbac.checkReferences=false",
        "protectClusters=false",
    ]);
    let mut arguments = vec!["install", "narrow", &chart, "-n", "narrow"];
    arguments.extend(values.iter().map(String::as_str));
    let notes = server.run_helm(&arguments)?;
    if !notes.contains("namespaces team-a, team-b") || !notes.contains("crds.install=false") {
        bail!("Helm's notes must mention the namespaces and the missing CRDs: {notes}");
    }
    let [namespaced, _, clusterwide, volumes] = permissions::tables()?;
    let case = |permission, namespace, name, expected| {
        let account = "narrow:narrow-mainstay-operator";
        (review(account, permission, namespace, name), expected)
    };
    let mut reviews = Vec::new();
    for permission in &namespaced {
        if permission.1 == "leases" {
            reviews.push(case(permission, "narrow", "narrow-mainstay-operator", true));
            continue;
        }
        for (namespace, expected) in [
            ("team-a", true),
            ("team-b", true),
            (SAMPLES, false),
            ("narrow", false),
        ] {
            reviews.push(case(permission, namespace, "", expected));
        }
    }
    let clusterwide = clusterwide.iter().chain(&volumes);
    reviews.extend(clusterwide.map(|permission| case(permission, "", "", false)));
    check_answers(server, &reviews)?;
    server.run_helm(&["uninstall", "narrow", "-n", "narrow"])?;
    Ok(())
}
