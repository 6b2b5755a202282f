//! Evaluates the CEL rules as the API server does, and checks which resources they reject and with which message.

mod access;
mod names;

use std::sync::LazyLock;

use kube::core::cel::Validator;
use mainstay_operator_api::definition;
use serde_json::{Value, json};

fn schema(kind: &str) -> Value {
    static DEFINITIONS: LazyLock<Vec<Value>> = LazyLock::new(|| definition::all().unwrap());
    let found = DEFINITIONS
        .iter()
        .find(|definition| definition["spec"]["names"]["kind"] == kind);
    let text = found.unwrap()["spec"]["versions"][0]["schema"]["openAPIV3Schema"].to_string();
    // With `optionalOldSelf`, the API server makes `oldSelf` an optional value. In this validator it is the object or null.
    let text = text.replace("oldSelf.hasValue()", "oldSelf != null");
    serde_json::from_str(&text.replace("oldSelf.value()", "oldSelf")).unwrap()
}

fn resource(kind: &str, name: &str, spec: Value) -> Value {
    json!({
        "apiVersion": "mainstay.dev/v1alpha1",
        "kind": kind,
        "metadata": { "name": name, "namespace": "default" },
        "spec": spec,
    })
}

/// The messages of all violated rules, after defaults have been set.
fn violations(kind: &str, value: &Value, old: Option<&Value>) -> Vec<String> {
    match Validator::new().validate(&schema(kind), value, old) {
        Ok(()) => Vec::new(),
        Err(errors) => errors
            .into_vec()
            .into_iter()
            .map(|error| error.message)
            .collect(),
    }
}

fn cluster(spec: Value) -> Value {
    resource("MainstayCluster", "db", spec)
}

fn on_create(spec: Value) -> Vec<String> {
    violations("MainstayCluster", &cluster(spec), None)
}

fn on_update(old: Value, new: Value) -> Vec<String> {
    violations("MainstayCluster", &cluster(new), Some(&cluster(old)))
}

fn assert_rejected(messages: Vec<String>, expected: &str) {
    assert!(
        messages.iter().any(|message| message.contains(expected)),
        "expected {expected:?}, got {messages:?}"
    );
}

#[test]
fn a_minimal_resource_is_valid() {
    assert_eq!(on_create(json!({})), Vec::<String>::new());
    assert_eq!(on_create(json!({ "replicas": 5 })), Vec::<String>::new());
    assert_eq!(
        on_update(json!({}), json!({ "replicas": 1 })),
        Vec::<String>::new()
    );
}

#[test]
fn replicas_are_limited() {
    for replicas in [0, 10] {
        assert_rejected(
            on_create(json!({ "replicas": replicas })),
            "between 1 and 9",
        );
    }
}

#[test]
fn cluster_names_are_valid_dns_labels() {
    for name in ["a".repeat(41), "1db".to_owned(), "a.b".to_owned()] {
        let value = resource("MainstayCluster", &name, json!({}));
        assert_rejected(violations("MainstayCluster", &value, None), "DNS");
    }
}

#[test]
fn volumes_cannot_shrink_or_change_their_class() {
    let size = |size: &str| json!({ "storage": { "size": size } });
    assert_eq!(on_update(size("8Gi"), size("16Gi")), Vec::<String>::new());
    let resize = |old: &str, new: &str, reached: &str| {
        let [mut old, mut new] = [old, new].map(|text| cluster(size(text)));
        old["status"] = json!({ "storageSize": reached });
        new["status"] = old["status"].clone();
        violations("MainstayCluster", &new, Some(&old))
    };
    assert_rejected(resize("8Gi", "7Gi", "8Gi"), "cannot shrink");
    assert_rejected(resize("2Ti", "7Gi", "8Gi"), "cannot shrink");
    // A size that the volumes have not reached can be taken back.
    assert_eq!(resize("2Ti", "8Gi", "8Gi"), Vec::<String>::new());
    assert_eq!(on_update(size("2Ti"), size("2Gi")), Vec::<String>::new());
    let class = |class: &str, id: Option<&str>| {
        let mut value = cluster(json!({ "storage": { "storageClassName": class } }));
        if let Some(id) = id {
            value["status"] = json!({ "clusterID": id });
        }
        value
    };
    let messages = |id: Option<&str>| {
        let (new, old) = (class("fast", id), class("slow", id));
        violations("MainstayCluster", &new, Some(&old))
    };
    assert_eq!(messages(None), Vec::<String>::new());
    assert_rejected(messages(Some("1")), "once the cluster has formed");
}

#[test]
fn tls_settings_match_the_source() {
    let issuer = json!({ "name": "ca" });
    let issuers = json!({ "clientIssuer": issuer, "peerIssuer": { "name": "peers" } });
    let valid = json!({ "tls": { "source": "CertManager", "certManager": issuers } });
    assert_eq!(on_create(valid), Vec::<String>::new());
    assert_rejected(
        on_create(json!({ "tls": { "source": "CertManager" } })),
        "tls.certManager",
    );
    assert_rejected(
        on_create(json!({ "tls": { "certManager": issuers } })),
        "tls.certManager",
    );
    assert_rejected(
        on_create(json!({ "tls": { "source": "Secrets" } })),
        "tls.secrets",
    );
    let renews_too_early = json!({ "tls": { "certificateDays": 10, "renewBeforeDays": 6 } });
    assert_rejected(on_create(renews_too_early), "half of");
}

#[test]
fn members_and_clients_need_different_cas() {
    let with_peer_issuer = |peer: Value| {
        let issuers = json!({ "clientIssuer": { "name": "ca" }, "peerIssuer": peer });
        on_create(json!({ "tls": { "source": "CertManager", "certManager": issuers } }))
    };
    assert_rejected(with_peer_issuer(json!({ "name": "ca" })), "must differ");
    assert_rejected(
        with_peer_issuer(json!({ "name": "ca", "kind": "Issuer" })),
        "must differ",
    );
    let cluster_wide = json!({ "name": "ca", "kind": "ClusterIssuer" });
    assert_eq!(with_peer_issuer(cluster_wide), Vec::<String>::new());
    let with_secrets = |server: &str, peer: &str, operator: &str| {
        let secrets = json!({ "server": server, "peer": peer, "operator": operator });
        on_create(json!({ "tls": { "source": "Secrets", "secrets": secrets } }))
    };
    assert_eq!(with_secrets("a", "b", "c"), Vec::<String>::new());
    assert_rejected(with_secrets("a", "a", "c"), "must differ");
    assert_rejected(with_secrets("a", "b", "b"), "must differ");
}

#[test]
fn tls_secrets_cannot_name_secrets_that_the_operator_writes() {
    let with_secrets = |server: &str| {
        let secrets = json!({ "server": server, "peer": "b", "operator": "c" });
        on_create(json!({ "tls": { "source": "Secrets", "secrets": secrets } }))
    };
    for valid in ["server-tls", "db-server", "other-server-tls"] {
        assert_eq!(with_secrets(valid), Vec::<String>::new(), "{valid}");
    }
    for reserved in ["db-server-tls", "db-client-tls", "db-ca", "db-peer-ca"] {
        assert_rejected(
            with_secrets(reserved),
            "must not name a Secret that the operator writes",
        );
    }
}

#[test]
fn auth_must_be_disabled_before_it_is_removed() {
    let auth = |enabled: bool| {
        let secret = json!({ "name": "root" });
        json!({ "auth": { "enabled": enabled, "rootSecret": secret } })
    };
    assert_rejected(
        on_update(auth(true), json!({})),
        "set auth.enabled to false",
    );
    assert_eq!(on_update(auth(true), auth(false)), Vec::<String>::new());
    assert_eq!(on_update(auth(false), json!({})), Vec::<String>::new());
}

#[test]
fn the_class_of_a_load_balancer_cannot_change() {
    let service = |kind: &str, class: Option<&str>| {
        let mut service = json!({ "type": kind });
        if let Some(class) = class {
            service["loadBalancerClass"] = json!(class);
        }
        json!({ "services": { "client": service } })
    };
    let load_balancer = |class| service("LoadBalancer", class);
    assert_rejected(
        on_create(service("ClusterIP", Some("a"))),
        "need type LoadBalancer",
    );
    for (old, new) in [(Some("a"), Some("b")), (None, Some("a")), (Some("a"), None)] {
        let messages = on_update(load_balancer(old), load_balancer(new));
        assert_rejected(messages, "cannot change the class of a load balancer");
    }
    let cluster_ip = service("ClusterIP", None);
    assert_eq!(
        on_update(load_balancer(Some("a")), cluster_ip.clone()),
        Vec::<String>::new()
    );
    assert_eq!(
        on_update(cluster_ip, load_balancer(Some("b"))),
        Vec::<String>::new()
    );
}

#[test]
fn env_cannot_set_reserved_variables() {
    let env = |name: &str| {
        on_create(json!({ "podTemplate": { "env": [{ "name": name, "value": "1" }] } }))
    };
    assert_eq!(env("TZ"), Vec::<String>::new());
    for reserved in ["POD_NAME", "ETCD_FORCE_NEW_CLUSTER", "MAINSTAY_NAME"] {
        assert_rejected(env(reserved), "env must not set");
    }
}

#[test]
fn extra_args_cannot_set_flags_of_the_operator() {
    let arguments = |argument: &str| json!({ "server": { "extraArgs": [argument] } });
    assert_eq!(
        on_create(arguments("--warn-unary=1s")),
        Vec::<String>::new()
    );
    for reserved in [
        "--name=x",
        "--initial-cluster=a=b",
        "--data-dir",
        "--listen-peer-urls=x",
    ] {
        assert_rejected(on_create(arguments(reserved)), "operator sets");
    }
    assert_rejected(on_create(arguments("name")), "--flag=value");
}

#[test]
fn server_settings_are_consistent() {
    let server = |settings: Value| on_create(json!({ "server": settings }));
    for valid in [
        json!({ "heartbeatMillis": 100, "electionMillis": 500 }),
        json!({ "heartbeatMillis": 500, "electionMillis": 2500 }),
        json!({ "heartbeatMillis": 200 }),
        json!({ "electionMillis": 500 }),
    ] {
        assert_eq!(server(valid.clone()), Vec::<String>::new(), "{valid}");
    }
    // The server uses its default for a field that is not set.
    for invalid in [
        json!({ "heartbeatMillis": 100, "electionMillis": 499 }),
        json!({ "heartbeatMillis": 201 }),
        json!({ "electionMillis": 499 }),
    ] {
        assert_rejected(server(invalid), "five times");
    }
    let compaction = |mode: &str, retention: &str| json!({ "compaction": { "mode": mode, "retention": retention } });
    assert_eq!(
        on_create(compaction("Periodic", "30m")),
        Vec::<String>::new()
    );
    assert_eq!(
        on_create(compaction("Revision", "1000")),
        Vec::<String>::new()
    );
    assert_rejected(
        on_create(compaction("Revision", "30m")),
        "compaction.retention",
    );
    assert_rejected(
        on_create(compaction("Periodic", "30")),
        "compaction.retention",
    );
}

#[test]
fn pods_cannot_have_reserved_labels() {
    let labels = |label: &str| json!({ "podTemplate": { "labels": { label: "x" } } });
    assert_eq!(on_create(labels("team")), Vec::<String>::new());
    assert_rejected(
        on_create(labels("mainstay.dev/role")),
        "are reserved for the operator",
    );
    assert_rejected(
        on_create(labels("app.kubernetes.io/name")),
        "are reserved for the operator",
    );
}

#[test]
fn the_quota_may_exceed_the_volumes() {
    for storage in [
        json!({ "size": "8Gi" }),
        json!({ "size": "8Gi", "maxSize": "64Gi" }),
    ] {
        let spec = json!({ "quota": "100Gi", "storage": storage });
        assert_eq!(on_create(spec), Vec::<String>::new());
    }
}

#[test]
fn the_limit_for_growth_is_not_below_the_volume_size() {
    let max_below_size = json!({ "storage": { "size": "8Gi", "maxSize": "4Gi" } });
    assert_rejected(
        on_create(max_below_size),
        "storage.maxSize must not be below",
    );
}

#[test]
fn restore_from_can_be_added_corrected_and_removed() {
    let restore_from = |name: &str| json!({ "bootstrap": { "restoreFrom": { "backup": name } } });
    for (old, new) in [
        (json!({}), restore_from("a")),
        (restore_from("a"), restore_from("b")),
        (restore_from("a"), json!({})),
    ] {
        assert_eq!(on_update(old, new), Vec::<String>::new());
    }
    // `adoptVolumes` may be changed later, because somebody may notice old volumes only after the cluster was created.
    let adopting = json!({ "bootstrap": { "adoptVolumes": true } });
    assert_eq!(on_update(json!({}), adopting.clone()), Vec::<String>::new());
    assert_eq!(on_update(adopting, json!({})), Vec::<String>::new());
    let neither = json!({ "bootstrap": { "restoreFrom": {} } });
    assert_rejected(on_create(neither), "exactly one of restoreFrom.backup");
}

#[test]
fn a_standby_cannot_come_from_an_archive() {
    let create = |source: Value| on_create(json!({ "bootstrap": { "restoreFrom": source } }));
    let archive = |standby| json!({ "archive": { "schedule": "s" }, "standby": standby });
    assert_rejected(create(archive(true)), "a standby needs the revisions");
    for source in [archive(false), json!({ "backup": "b", "standby": true })] {
        assert_eq!(create(source), Vec::<String>::new());
    }
}

#[test]
fn a_backup_has_one_destination_and_cannot_change() {
    let volume = json!({ "volume": { "claimName": "backups" } });
    let s3 = json!({ "s3": { "bucket": "backups" } });
    let backup = |destination: &Value| {
        let spec = json!({ "cluster": "db", "destination": destination });
        resource("MainstayBackup", "b", spec)
    };
    assert_eq!(
        violations("MainstayBackup", &backup(&volume), None),
        Vec::<String>::new()
    );
    let bucket = json!({ "bucket": "backups" });
    let azure = json!({ "account": "store", "container": "backups" });
    for destination in [
        json!({ "gcs": bucket }),
        json!({ "azure": azure }),
        s3.clone(),
    ] {
        let messages = violations("MainstayBackup", &backup(&destination), None);
        assert_eq!(messages, Vec::<String>::new(), "{destination}");
    }
    for wrong in [json!({}), json!({ "s3": bucket, "gcs": bucket })] {
        let messages = violations("MainstayBackup", &backup(&wrong), None);
        assert_rejected(messages, "exactly one of volume, s3, gcs and azure");
    }
    let messages = violations("MainstayBackup", &backup(&s3), Some(&backup(&volume)));
    assert_rejected(messages, "taken once");
}

#[test]
fn a_key_has_one_value_and_a_key_set_keeps_its_cluster_and_prefix() {
    let key_set = |extra_fields: Value| {
        let mut spec = json!({ "cluster": "db", "prefix": "apps/", "prune": false });
        let (into, from) = (
            spec.as_object_mut().unwrap(),
            extra_fields.as_object().unwrap(),
        );
        into.extend(from.clone());
        resource("MainstayKeySet", "k", spec)
    };
    let messages = |extra_fields: Value| violations("MainstayKeySet", &key_set(extra_fields), None);
    let key = |fields: Value| {
        let mut key = json!({ "key": "a" });
        let (into, from) = (key.as_object_mut().unwrap(), fields.as_object().unwrap());
        into.extend(from.clone());
        json!({ "keys": [key] })
    };
    let entry = json!({ "name": "m", "key": "e" });
    for valid in [
        key(json!({ "value": "" })),
        key(json!({ "template": "{{ a }}" })),
        key(json!({ "from": { "configMap": entry } })),
        json!({ "entries": [{ "secret": "s" }], "prune": true }),
        json!({ "variables": [{ "name": "a", "value": "1" }] }),
    ] {
        assert_eq!(messages(valid), Vec::<String>::new());
    }
    assert_rejected(
        messages(key(json!({}))),
        "exactly one of the fields `value`",
    );
    assert_rejected(
        messages(key(json!({ "value": "", "base64": "" }))),
        "exactly one of the fields `value`",
    );
    let both = json!({ "configMap": entry, "secret": entry });
    assert_rejected(
        messages(key(json!({ "from": both }))),
        "exactly one of the fields `configMap`",
    );
    assert_rejected(
        messages(json!({ "entries": [{ "under": "x/" }] })),
        "each item of `entries` needs exactly one",
    );
    assert_rejected(
        messages(json!({ "variables": [{ "name": "a" }] })),
        "a variable needs",
    );
    assert_rejected(messages(json!({ "prune": true })), "would delete every key");
    let other_prefix = key_set(json!({ "prefix": "other/" }));
    assert_rejected(
        violations("MainstayKeySet", &other_prefix, Some(&key_set(json!({})))),
        "cannot be changed",
    );
    let other_cluster = key_set(json!({ "cluster": "other" }));
    assert_rejected(
        violations("MainstayKeySet", &other_cluster, Some(&key_set(json!({})))),
        "cannot be changed",
    );
}
