//! The `Certificate` resources for cert-manager. cert-manager writes the certificates into separate Secrets. When all
//! members trust the issuing CA, the operator copies the certificates into the Secrets that the members use.

use kube::api::ApiResource;
use mainstay_operator_api::tls::{CertManagerSpec, IssuerRef};
use mainstay_operator_plan::observed::{Leaf, Plane};
use serde_json::{Value, json};

use super::ClusterInfo;
use crate::apply::DesiredObject;
use crate::tls::{self, CertificateNames, CertificateRequest, Purpose};

/// One `Certificate` for each Secret that cert-manager fills. Empty if the spec has no issuers.
pub fn render(info: &ClusterInfo<'_>) -> Vec<DesiredObject> {
    let Some(CertManagerSpec {
        client_issuer,
        peer_issuer,
    }) = &info.spec.tls.cert_manager
    else {
        return Vec::new();
    };
    tls::issued_secrets(info.name, &info.spec.tls)
        .into_iter()
        .map(|(leaf, name)| {
            let issuer = match leaf.plane() {
                Plane::Client => client_issuer,
                Plane::Peer => peer_issuer,
            };
            certificate(info, leaf, name, issuer)
        })
        .collect()
}

impl ClusterInfo<'_> {
    pub fn certificate_names(&self) -> CertificateNames<'_> {
        CertificateNames {
            cluster: self.name,
            namespace: self.namespace,
            domain: &self.settings.domain,
        }
    }
}

fn certificate(
    info: &ClusterInfo<'_>,
    leaf: Leaf,
    name: String,
    issuer: &IssuerRef,
) -> DesiredObject {
    let request: CertificateRequest = tls::request(info, leaf);
    let (addresses, names): (Vec<&String>, Vec<&String>) = request
        .names
        .iter()
        .partition(|name| name.parse::<std::net::IpAddr>().is_ok());
    let usages: &[&str] = match request.purpose {
        Purpose::Member => &["digital signature", "server auth", "client auth"],
        Purpose::Server => &["digital signature", "server auth"],
        Purpose::Client => &["digital signature", "client auth"],
    };
    let hours = |days: u32| format!("{}h", u64::from(days).saturating_mul(24));
    let object = json!({
        "apiVersion": "cert-manager.io/v1",
        "kind": "Certificate",
        "metadata": info.owned_metadata(&name),
        "spec": {
            "secretName": name,
            "secretTemplate": {"labels": info.labels()},
            "commonName": request.common_name,
            "dnsNames": names,
            "ipAddresses": addresses,
            "usages": usages,
            "duration": hours(info.spec.tls.certificate_days),
            "renewBefore": hours(info.spec.tls.renew_before_days),
            "privateKey": {"algorithm": "ECDSA", "size": 256, "rotationPolicy": "Always"},
            "issuerRef": {"name": issuer.name, "kind": issuer.kind, "group": issuer.group},
        },
    });
    DesiredObject {
        resource: resource(),
        name,
        namespace: info.namespace.to_owned(),
        object: without_empty_lists(object),
    }
}

fn resource() -> ApiResource {
    ApiResource {
        group: "cert-manager.io".to_owned(),
        version: "v1".to_owned(),
        api_version: "cert-manager.io/v1".to_owned(),
        kind: "Certificate".to_owned(),
        plural: "certificates".to_owned(),
    }
}

/// Removes empty lists. For cert-manager, an empty list is not the same as a missing one.
fn without_empty_lists(mut object: Value) -> Value {
    if let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) {
        spec.retain(|_, value| value.as_array().is_none_or(|list| !list.is_empty()));
    }
    object
}
