//! Tests the arguments of `kubectl mainstay backup` and `restore`, and the resources that are created from them.

use clap::Parser;
use mainstay_operator_api::scheduling::SchedulingSpec;
use mainstay_operator_api::service::ServicesSpec;
use mainstay_operator_api::storage::BackupSize;
use mainstay_operator_api::storage::StorageSpec;
use mainstay_operator_api::tls::TlsSource;
use mainstay_operator_api::{MainstayCluster, MainstayClusterSpec};
use serde_json::{Value, json};

use super::restore::{enlarge_volumes, find_cluster, restored_spec};
use super::*;
use crate::{Command, Options};

fn parse_backup(arguments: &str) -> Result<Backup, clap::Error> {
    let arguments = ["kubectl-mainstay", "backup"]
        .into_iter()
        .chain(arguments.split_whitespace());
    match Options::try_parse_from(arguments)?.command {
        Command::Backup(backup) => Ok(backup),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_backup_has_exactly_one_destination() {
    for good in [
        "db --claim backups",
        "db --bucket b --credentials s",
        "db --bucket b --service-account backup",
        "db --bucket b --provider gcs",
        "db --bucket b --provider azure --account store",
        "db --schedule nightly",
    ] {
        assert!(parse_backup(good).is_ok(), "{good}");
    }
    for bad in [
        "db",
        "db --claim c --bucket b --credentials s",
        "db --bucket b --provider azure",
        "db --claim c --provider gcs",
        "db --schedule nightly --service-account backup",
        "db --claim c --endpoint http://s3",
        "db --claim c --timeout 5",
        "db --claim c --wait --dry-run",
    ] {
        assert!(parse_backup(bad).is_err(), "{bad}");
    }
}

#[test]
fn the_resource_has_the_destination_and_the_deletion_policy() {
    let arguments = "db --bucket b --credentials s --path daily --region r --delete-file";
    let arguments = parse_backup(arguments).unwrap();
    let destination = arguments.destination().unwrap();
    let resource = arguments.resource(destination, Timestamp::UNIX_EPOCH);
    assert_eq!(resource.name_any(), "db-19700101-000000");
    let spec = serde_json::to_value(&resource.spec).unwrap();
    assert_eq!(spec["cluster"], "db");
    assert_eq!(spec["whenDeleted"], "Delete");
    let s3 = &spec["destination"]["s3"];
    assert_eq!(
        (&s3["bucket"], &s3["prefix"]),
        (&json!("b"), &json!("daily"))
    );
}

#[test]
fn a_bucket_destination_has_the_provider_and_either_a_secret_or_a_service_account() {
    let destination = |arguments: &str| {
        let destination = parse_backup(arguments).unwrap().destination().unwrap();
        serde_json::to_value(destination).unwrap()
    };
    assert_eq!(
        destination("db --bucket b --provider gcs --service-account backup"),
        json!({"gcs": {"bucket": "b"}, "serviceAccountName": "backup"})
    );
    let secret = json!({"name": "s"});
    assert_eq!(
        destination("db --bucket b --provider azure --account store --credentials s"),
        json!({"azure": {"account": "store", "container": "b", "credentialsSecret": secret}})
    );
}

#[test]
fn a_failed_backup_is_an_error_with_its_reason() {
    let status = |phase| MainstayBackupStatus {
        phase: Some(phase),
        message: Some("the claim is full".into()),
        keys: Some(7),
        ..MainstayBackupStatus::default()
    };
    let text = outcome("b", &status(BackupPhase::Complete)).unwrap();
    assert!(text.contains("7 keys"), "{text}");
    let error = outcome("b", &status(BackupPhase::Failed)).unwrap_err();
    assert!(error.to_string().contains("the claim is full"), "{error}");
}

#[test]
fn a_restored_cluster_is_neither_paused_nor_hibernated() {
    let original = MainstayClusterSpec {
        replicas: 5,
        paused: true,
        hibernated: true,
        ..MainstayClusterSpec::default()
    };
    let spec = restored_spec(
        original,
        serde_json::from_value(json!({"backup": "nightly"})).unwrap(),
    );
    assert_eq!(
        (spec.replicas, spec.paused, spec.hibernated),
        (5, false, false)
    );
    let source = spec.bootstrap.unwrap().restore_from.unwrap();
    assert_eq!(source.backup.as_deref(), Some("nightly"));
}

/// The restored cluster must not have a DNS name of the original. Otherwise a tool such as external-dns would send clients
/// to either cluster.
#[test]
fn a_restored_cluster_uses_no_name_of_the_original() {
    let sample = include_str!("../../../../deploy/samples/production.yaml");
    let (_, cluster) = sample.rsplit_once("\n---\n").unwrap();
    let original: MainstayCluster = serde_yaml::from_str(cluster).unwrap();
    let (mut spec, original_name) = (original.spec.clone(), original.name_any());
    assert_ne!(spec.services, ServicesSpec::default());
    let notes = separate::separate(&mut spec, &original_name, "orders-test");
    assert_eq!(spec.services, ServicesSpec::default());
    let [services, names] = &notes[..] else {
        panic!("{notes:?}");
    };
    assert!(services.starts_with("spec.services"), "{services}");
    assert!(names.ends_with("orders.example.com"), "{names}");
    let text = serde_json::to_string(&spec).unwrap();
    assert!(!text.contains("orders.example.com"), "{text}");
    let instance_label = |cluster: &str| format!("\"app.kubernetes.io/instance\":\"{cluster}\"");
    assert_eq!(
        text.matches(&instance_label("orders-test")).count(),
        2,
        "{text}"
    );
    assert!(!text.contains(&instance_label("orders")), "{text}");
}

#[test]
fn only_selectors_for_members_get_the_name_of_the_restored_cluster() {
    let selector_for = |product: &str, name: &str| {
        let names = json!([name, "billing"]);
        let expression =
            json!({"key": "app.kubernetes.io/instance", "operator": "In", "values": names});
        let labels = json!({"app.kubernetes.io/name": product});
        json!({"matchLabels": labels, "matchExpressions": [expression]})
    };
    let scheduling = |name: &str| {
        let term = |selector: Value| json!({"topologyKey": "zone", "labelSelector": selector});
        let members =
            json!([{"weight": 1, "podAffinityTerm": term(selector_for("mainstay", name))}]);
        let web_pods = json!([term(selector_for("web", "db"))]);
        json!({"affinity": {
            "podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": web_pods},
            "podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": members},
        }})
    };
    let mut spec = MainstayClusterSpec {
        scheduling: serde_json::from_value(scheduling("db")).unwrap(),
        ..MainstayClusterSpec::default()
    };
    assert!(separate::separate(&mut spec, "db", "copy").is_empty());
    let expected: SchedulingSpec = serde_json::from_value(scheduling("copy")).unwrap();
    assert_eq!(spec.scheduling, expected);
}

#[test]
fn a_restored_cluster_does_not_share_its_ca() {
    assert!(separate::check_certificates(TlsSource::Operator).is_ok());
    for (source, field) in [
        (TlsSource::CertManager, "tls.certManager"),
        (TlsSource::Secrets, "tls.secrets"),
    ] {
        let error = separate::check_certificates(source).unwrap_err();
        assert!(error.to_string().contains(field), "{error}");
    }
}

const SIZE: BackupSize = BackupSize {
    file: 5 << 30,
    restored: 5 << 30,
};

#[test]
fn the_volumes_are_large_enough_for_the_backup() {
    let storage = |size: &str, max_size: Option<&str>| StorageSpec {
        size: size.to_owned(),
        max_size: max_size.map(str::to_owned),
        ..StorageSpec::default()
    };
    let mut small = storage("8Gi", Some("10Gi"));
    let message = enlarge_volumes(&mut small, SIZE).unwrap();
    assert_eq!(small, storage("15Gi", Some("15Gi")));
    let expected = "storage.size is 15Gi, not 8Gi: the volumes need space for the backup (5Gi)";
    assert!(message.starts_with(expected), "{message}");
    let mut growing = storage("8Gi", Some("1Ti"));
    enlarge_volumes(&mut growing, SIZE).unwrap();
    assert_eq!(growing, storage("15Gi", Some("1Ti")));
    let mut large = storage("20Gi", None);
    assert_eq!(enlarge_volumes(&mut large, SIZE), None);
    assert_eq!(large, storage("20Gi", None));
}

#[test]
fn the_spec_can_come_from_a_manifest() {
    let sample = include_str!("../../../../deploy/samples/production.yaml");
    assert!(
        find_cluster(sample, &["other"])
            .unwrap()
            .spec
            .auth
            .is_some()
    );
    let document = |name: &str, spec: &str| {
        format!(
            "---\n{{apiVersion: mainstay.dev/v1alpha1, kind: MainstayCluster, metadata: {{name: {name}}}, spec: {spec}}}\n"
        )
    };
    let two = document("a", "{quota: 1Gi}") + &document("b", "{quota: 4Gi}");
    assert_eq!(
        find_cluster(&two, &["c", "b"]).unwrap().spec.quota_bytes(),
        4 << 30
    );
    for (text, expected) in [
        (two, "no MainstayCluster with the name c"),
        (String::new(), "no MainstayCluster"),
        (
            document("c", "{storage: {sise: 1Gi}}"),
            "spec.storage.sise is unknown",
        ),
        (document("c", "{replicas: many}"), "invalid type"),
    ] {
        let error = find_cluster(&text, &["c"]).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_flag_of_another_provider_is_refused() {
    for (flags, is_valid) in [
        ("--region r", true),
        ("--provider azure --account a", true),
        ("--provider gcs --region r", false),
        ("--account a", false),
    ] {
        let backup = parse_backup(&format!("db --bucket b {flags}")).unwrap();
        assert_eq!(backup.check_provider().is_ok(), is_valid, "{flags}");
    }
}
