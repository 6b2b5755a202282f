//! Decides which objects belong to a cluster. A name prefix is not enough: `db` and `db-test` can be two clusters.

use k8s_openapi::api::core::v1::ObjectReference;
use kube::api::ListParams;
use mainstay_operator_act::labels;
use mainstay_operator_act::tls::issued_secrets;
use mainstay_operator_api::tls::{TlsSource, TlsSpec};

/// Selects all existing objects of a cluster.
pub fn of_cluster(cluster: &str) -> ListParams {
    ListParams::default().labels(&labels::selector(cluster))
}

/// The number in `name`, if `name` has the form `<prefix>-<number>`. For example, `db-2` is a pod of the cluster `db`.
pub fn ordinal(prefix: &str, name: &str) -> Option<u32> {
    mainstay_operator_observe::objects::ordinal(name, &format!("{prefix}-"))
}

/// Whether an event is about an object of the cluster. The object may no longer exist, so only its kind and name are known.
pub fn is_about(cluster: &str, object: &ObjectReference) -> bool {
    let name = object.name.as_deref().unwrap_or_default();
    match object.kind.as_deref().unwrap_or_default() {
        "MainstayCluster" | "StatefulSet" | "PodDisruptionBudget" => name == cluster,
        "Pod" => ordinal(cluster, name).is_some(),
        "PersistentVolumeClaim" => {
            let pod = name.strip_prefix("data-");
            pod.is_some_and(|pod| ordinal(cluster, pod).is_some())
        }
        "Service" => {
            let suffix = name.strip_prefix(cluster).unwrap_or_default();
            ["-peer", "-client", "-leader"].contains(&suffix)
        }
        // cert-manager names a CertificateRequest `<certificate>-<number>`.
        "Certificate" | "CertificateRequest" => {
            let mut certificates = certificates(cluster).into_iter();
            certificates.any(|known| name == known || ordinal(&known, name).is_some())
        }
        _ => false,
    }
}

/// The names of the Certificates that the operator creates if `tls.source` is `CertManager`.
fn certificates(cluster: &str) -> Vec<String> {
    let spec = TlsSpec {
        source: TlsSource::CertManager,
        ..TlsSpec::default()
    };
    issued_secrets(cluster, &spec).into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_of_clusters_with_similar_names_are_told_apart() {
        let is_about = |kind: &str, name: &str| {
            let object = ObjectReference {
                kind: Some(kind.to_owned()),
                name: Some(name.to_owned()),
                ..ObjectReference::default()
            };
            is_about("db", &object)
        };
        for (kind, name) in [
            ("MainstayCluster", "db"),
            ("StatefulSet", "db"),
            ("Pod", "db-0"),
            ("PersistentVolumeClaim", "data-db-10"),
            ("Service", "db-client"),
            ("Certificate", "db-server-issued"),
            ("CertificateRequest", "db-server-issued-1"),
        ] {
            assert!(is_about(kind, name), "{kind} {name}");
        }
        // These belong to the clusters `dbs`, `db-0`, `db-test` and `db-client`, or to no cluster.
        for (kind, name) in [
            ("Pod", "dbs-0"),
            ("StatefulSet", "db-0"),
            ("MainstayCluster", "db-test"),
            ("Pod", "db-test-0"),
            ("PersistentVolumeClaim", "data-db-test-0"),
            ("Service", "db-client-client"),
            ("Certificate", "db-test-server-issued"),
            ("Deployment", "db"),
        ] {
            assert!(!is_about(kind, name), "{kind} {name}");
        }
    }
}
