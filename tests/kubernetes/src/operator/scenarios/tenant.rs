//! Tests with a tenant: a Kubernetes user who has permissions only for Mainstay's resources, and only in one namespace.

use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};

use super::foreign_objects::{changeable_fields, disruption_budget};
use crate::expect::expect_error;
use crate::kubectl::Kubectl;
use crate::objects::{core_object, custom_resource, namespace, restricted_namespace, secret};
use crate::operator::cluster::Cluster;
use crate::operator::install;

const NAMESPACE: &str = "tenant";
/// A namespace in which the tenant has no permissions.
const OTHER_NAMESPACE: &str = "neighbour";
/// The flag that makes kubectl act as the tenant.
const AS_TENANT: &str = "--as=system:serviceaccount:tenant:dev";

/// Clusters of the tenant. Each of them needs an object name that one of [`objects_of_others`] already has.
/// Each pair has the name of the cluster, and a part of the condition message that reports the conflict.
const CLUSTERS: [(&str, &str); 5] = [
    ("a", "Secret a-ca exists"),
    ("b", "ConfigMap b-members exists"),
    ("c", "Service c-client exists"),
    ("d", "volumes data-d-N (N = 0) of a former cluster exist"),
    ("e", "PodDisruptionBudget e exists"),
];

/// The tenant can create a cluster, but can neither read nor replace objects of others, nor make the
/// operator run out of memory.
pub fn check_isolation(kubectl: &Kubectl) -> Result<()> {
    let tenant_kubectl = kubectl.in_namespace(NAMESPACE);
    kubectl.apply(&[restricted_namespace(NAMESPACE)])?;
    tenant_kubectl.apply(&permissions())?;
    let restarts_before = restarts(kubectl)?;
    let cluster = Cluster::in_namespace(kubectl, NAMESPACE, "mine");
    let storage = json!({"size": "256Mi", "whenDeleted": "Delete"});
    let spec = json!({"replicas": 1, "storage": storage});
    create(&tenant_kubectl, "MainstayCluster", "mine", &spec)?;

    let entry = json!({"name": "theirs", "key": "password"});
    let copy = json!({"cluster": "mine", "prefix": "a/", "keys": [{"key": "a", "from": {"secret": entry}}]});
    let result = create(&tenant_kubectl, "MainstayKeySet", "copy", &copy);
    expect_error(result, "permission to get secrets")?;

    // Each key set expands to 100 MB of values. The operator has 128 MiB of memory.
    let keys = (0..1000).map(|number| json!({"key": number.to_string(), "template": "{{ big }}"}));
    let keys: Vec<Value> = keys.collect();
    let big = json!([{"name": "big", "value": "x".repeat(100 << 10)}]);
    let flood = json!({"cluster": "mine", "prefix": "b/", "keys": keys, "variables": big});
    for name in ["flood-1", "flood-2", "flood-3"] {
        create(&tenant_kubectl, "MainstayKeySet", name, &flood)?;
        let set = format!("mainstaykeyset {name}");
        let path = "{.status.conditions[0].reason}";
        tenant_kubectl.wait_field(&set, path, |reason| reason == "TooLarge")?;
    }
    cluster.wait_ready(1)?;
    check_foreign_objects_unchanged(kubectl, &tenant_kubectl)?;
    let restarts_after = restarts(kubectl)?;
    if restarts_after != restarts_before {
        let log = kubectl.output(&format!(
            "logs {} --all-pods --previous --ignore-errors --tail=20",
            install::DEPLOYMENT.replacen(' ', "/", 1)
        ));
        let log = log.unwrap_or_else(|error| format!("{error:#}"));
        bail!("the operator has restarted: {restarts_after}\n{log}");
    }
    tenant_kubectl.run("delete mainstaykeysets --all")?;
    cluster.delete()?;
    let delete = format!("delete namespace {NAMESPACE} {OTHER_NAMESPACE} --wait=false");
    kubectl.run(&delete)
}

/// The tenant creates resources whose names and references lead to objects of others, and deletes
/// these resources again. The objects must not change.
fn check_foreign_objects_unchanged(kubectl: &Kubectl, tenant_kubectl: &Kubectl) -> Result<()> {
    let other_kubectl = kubectl.in_namespace(OTHER_NAMESPACE);
    kubectl.apply(&[namespace(OTHER_NAMESPACE)])?;
    let objects = objects_of_others();
    tenant_kubectl.apply(&objects)?;
    other_kubectl.apply(&objects)?;
    let before = read_objects(kubectl)?;
    let count = before.len();
    ensure!(count == 2 * objects.len(), "found {count} objects");
    let expect_unchanged = || {
        let now = read_objects(kubectl)?;
        ensure!(now == before, "{before:?} has changed to {now:?}");
        Ok(())
    };

    let result = create(&other_kubectl, "MainstayCluster", "a", &json!({}));
    expect_error(result, "cannot create resource")?;
    check_foreign_references(tenant_kubectl)?;
    create_clusters(tenant_kubectl)?;
    expect_unchanged()?;
    let delete = format!("delete {AS_TENANT} --timeout=180s");
    tenant_kubectl.run(&format!("{delete} mainstayusers --all"))?;
    let names = CLUSTERS.map(|(name, _)| name).join(" ");
    tenant_kubectl.run(&format!("{delete} mainstayclusters {names}"))?;
    expect_unchanged()
}

/// The API server rejects references to objects that the tenant may not use. The tenant may choose any
/// Secret name for a user's certificate, but the operator does not overwrite a Secret of others.
fn check_foreign_references(tenant_kubectl: &Kubectl) -> Result<()> {
    let password = json!({"secret": {"name": "a-ca"}, "generate": true});
    let with_password = json!({"cluster": "mine", "password": password});
    let with_certificate =
        |secret: &str| json!({"cluster": "mine", "certificate": {"secretName": secret}});
    // In a URL, this name would lead to the Secret in the other namespace.
    let path_as_name = format!("../../{OTHER_NAMESPACE}/secrets/a-ca");
    let with_path = with_certificate(&path_as_name);
    let volume = json!({"volume": {"claimName": "data-d-0"}});
    let backup = json!({"cluster": "mine", "destination": volume});
    let cluster = json!({"bootstrap": {"adoptVolumes": true}});
    for (kind, spec, expected) in [
        ("MainstayUser", with_password, "permission to get secrets"),
        ("MainstayUser", with_path, "name of a Kubernetes object"),
        ("MainstayBackup", backup, "permission to create pods"),
        ("MainstayCluster", cluster, "permission to create pods"),
    ] {
        expect_error(create(tenant_kubectl, kind, "d", &spec), expected)?;
    }
    let with_foreign_secret = with_certificate("a-ca");
    create(tenant_kubectl, "MainstayUser", "near", &with_foreign_secret)?;
    let path = "{.status.conditions[0].message}";
    let is_expected = |message: &str| message.contains("Secret a-ca belongs to something else");
    let found = tenant_kubectl.wait_field("mainstayuser near", path, is_expected);
    found.map(drop)
}

/// Creates [`CLUSTERS`] and waits until each cluster reports its name conflict.
fn create_clusters(tenant_kubectl: &Kubectl) -> Result<()> {
    let spec = json!({
        // A cluster with one member needs no PodDisruptionBudget.
        "replicas": 2,
        "storage": {"size": "256Mi", "whenDeleted": "Delete"},
        // No node has so much memory. So no pod starts, and the clusters are deleted quickly.
        "resources": {"requests": {"memory": "10Ti"}},
    });
    for (name, _) in CLUSTERS {
        create(tenant_kubectl, "MainstayCluster", name, &spec)?;
    }
    for (name, expected) in CLUSTERS {
        let cluster = format!("mainstaycluster {name}");
        let path = "{.status.conditions[?(@.type==\"Degraded\")].message}";
        tenant_kubectl.wait_field(&cluster, path, |message| message.contains(expected))?;
    }
    Ok(())
}

/// Returns one object for each of [`CLUSTERS`]. These objects have the operator's labels, like the objects of a former
/// cluster. So only the missing owner reference shows that they do not belong to the new cluster.
fn objects_of_others() -> [Value; 5] {
    let data = json!({"key": "theirs"});
    let service = json!({"ports": [{"port": 80}]});
    let claim = json!({
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Mi"}},
        // Without a storage class, no controller changes the claim.
        "storageClassName": "",
    });
    let claim = core_object("PersistentVolumeClaim", "data-d-0", "spec", claim);
    let objects = [
        ("a", secret("a-ca", json!({"tls.crt": "theirs"}))),
        ("b", core_object("ConfigMap", "b-members", "data", data)),
        ("c", core_object("Service", "c-client", "spec", service)),
        ("d", claim),
        ("e", disruption_budget("e")),
    ];
    objects.map(|(cluster, mut object)| {
        object["metadata"]["labels"] = json!({
            "by": "others",
            "app.kubernetes.io/name": "mainstay",
            "app.kubernetes.io/instance": cluster,
            "app.kubernetes.io/managed-by": "mainstay-operator",
        });
        object
    })
}

/// The objects of others in both namespaces.
fn read_objects(kubectl: &Kubectl) -> Result<Vec<Value>> {
    let kinds = "secrets,configmaps,services,persistentvolumeclaims,poddisruptionbudgets";
    let list = kubectl.json(&format!("{kinds} --all-namespaces -l by=others"))?;
    let objects = list["items"].as_array().into_iter().flatten();
    Ok(objects.map(changeable_fields).collect())
}

/// A Role and a RoleBinding for the tenant. Like the chart's role for editors, the Role does not allow changes of the
/// status: see `docs/security.md`. Unlike the chart's role, this Role allows the tenant to create
/// MainstayUsers.
fn permissions() -> [Value; 2] {
    let resources = json!([
        "mainstayclusters",
        "mainstaybackups",
        "mainstaybackupschedules",
        "mainstaykeysets",
        "mainstayusers",
    ]);
    let rules = json!([{"apiGroups": ["mainstay.dev"], "resources": resources, "verbs": ["*"]}]);
    let subject = json!({"kind": "ServiceAccount", "name": "dev", "namespace": NAMESPACE});
    [
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role",
            "metadata": {"name": "dev"}, "rules": rules,
        }),
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
            "metadata": {"name": "dev"}, "subjects": [subject],
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "dev"},
        }),
    ]
}

/// Creates a resource as the tenant. kubectl skips its own validation, because the tenant may not read the
/// CRDs.
fn create(tenant_kubectl: &Kubectl, kind: &str, name: &str, spec: &Value) -> Result<()> {
    let command = format!("create {AS_TENANT} --validate=false -f -");
    let object = custom_resource(kind, name, spec);
    tenant_kubectl.send(&command, &object).map(drop)
}

/// The uids of the operator's pods and their restart counts.
fn restarts(kubectl: &Kubectl) -> Result<String> {
    let path = "{range .items[*]}{.metadata.uid} {.status.containerStatuses[0].restartCount}{\"\\n\"}{end}";
    let pods = format!("pods --namespace={}", install::NAMESPACE);
    kubectl.field(&pods, path)
}
