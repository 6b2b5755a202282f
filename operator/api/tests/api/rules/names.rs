//! The rules for names of Kubernetes objects, and for the names of our resources.

use mainstay_operator_api::definition;
use serde_json::{Value, json};

use super::{assert_rejected, resource, violations};

/// Pairs of kind and spec. Each spec uses the given name in a different field that refers to a Kubernetes object. Fields that
/// accept a name or an object have a pattern instead of a rule; `tests/charts` checks those.
fn specs_with(name: &str) -> Vec<(&'static str, Value)> {
    let secret = json!({ "name": name });
    let entry = json!({ "name": name, "key": "a" });
    let volume = json!({ "volume": { "claimName": name } });
    let gcs = json!({ "gcs": { "bucket": "backups", "credentialsSecret": secret } });
    let cert_manager = json!({ "clientIssuer": secret, "peerIssuer": { "name": "peers" } });
    let secrets = json!({ "server": name, "peer": "b", "operator": "c" });
    let cluster_specs = [
        json!({ "bootstrap": { "restoreFrom": { "backup": name } } }),
        json!({ "image": { "pullSecrets": [secret] } }),
        json!({ "podTemplate": { "serviceAccountName": name } }),
        json!({ "scheduling": { "priorityClassName": name } }),
        json!({ "storage": { "storageClassName": name } }),
        json!({ "tls": { "source": "CertManager", "certManager": cert_manager } }),
        json!({ "tls": { "source": "Secrets", "secrets": secrets } }),
    ];
    let mut specs = vec![
        (
            "MainstayUser",
            json!({ "cluster": "db", "certificate": { "secretName": name } }),
        ),
        (
            "MainstayStore",
            json!({ "cluster": "db", "clusterNamespace": name }),
        ),
        ("MainstayRole", json!({ "cluster": name })),
        (
            "MainstayBackup",
            json!({ "cluster": "db", "destination": volume }),
        ),
        (
            "MainstayBackupSchedule",
            json!({ "cluster": "db", "schedule": "@daily", "destination": gcs }),
        ),
        (
            "MainstayKeySet",
            json!({ "cluster": "db", "prefix": "a/", "entries": [{ "configMap": name }] }),
        ),
        (
            "MainstayKeySet",
            json!({ "cluster": "db", "prefix": "a/", "keys": [{ "key": "a", "from": { "secret": entry } }] }),
        ),
    ];
    specs.extend(cluster_specs.map(|spec| ("MainstayCluster", spec)));
    specs
}

#[test]
fn references_must_be_valid_kubernetes_names() {
    let messages = |kind: &str, spec: Value| violations(kind, &resource(kind, "a", spec), None);
    for valid in ["a", "0", "db-ca", "my.registry--1.example"] {
        for (kind, spec) in specs_with(valid) {
            let text = spec.to_string();
            assert_eq!(messages(kind, spec), Vec::<String>::new(), "{kind} {text}");
        }
    }
    for invalid in [
        "../../neighbour/secrets/ca",
        "..",
        "a/b",
        "a?b",
        "a%2Fb",
        "A",
        "a_b",
        "-a",
        "a-",
        "a..b",
        "a\n",
    ] {
        for (kind, spec) in specs_with(invalid) {
            assert_rejected(
                messages(kind, spec),
                "must be the name of a Kubernetes object",
            );
        }
    }
}

/// The operator writes the names of resources into labels, and into the names of other objects and files. A label can
/// have at most 63 characters.
#[test]
fn the_names_of_all_resources_have_a_maximum_length() {
    for definition in definition::all().unwrap() {
        let kind = definition["spec"]["names"]["kind"].as_str().unwrap();
        let max = match kind {
            "MainstayCluster" => 40,
            "MainstayBackupSchedule" | "MainstayUser" | "MainstayStore" => 63,
            "MainstayBackup" | "MainstayKeySet" | "MainstayRole" => 128,
            other => panic!(
                "this test has no limit for {other}: check which labels and names contain its name"
            ),
        };
        let specs = specs_with("a").into_iter();
        for (_, spec) in specs.filter(|(of_kind, _)| *of_kind == kind) {
            let messages = |length: usize| {
                let value = resource(kind, &"a".repeat(length), spec.clone());
                violations(kind, &value, None)
            };
            assert_eq!(messages(max), Vec::<String>::new(), "{kind}");
            assert_rejected(messages(max + 1), &format!("at most {max} characters"));
        }
    }
}
