//! The Services of a cluster: for the members, for clients, and for the leader.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec as CoreSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use mainstay_operator_api::service::{IpFamilyPolicy, ServiceSpec, ServiceType};

use super::ClusterInfo;
use crate::labels::{self, CLIENT_PORT, METRICS_PORT, PEER_PORT, ROLE};

/// The headless Service that gives each pod a DNS name. It includes pods that are not ready, because members must
/// find each other to become ready.
pub fn peer(info: &ClusterInfo<'_>) -> Service {
    Service {
        metadata: info.owned_metadata(&format!("{}-peer", info.name)),
        spec: Some(CoreSpec {
            cluster_ip: Some("None".to_owned()),
            publish_not_ready_addresses: Some(true),
            selector: Some(labels::of(info.name)),
            ports: Some(vec![
                port("client", CLIENT_PORT),
                port("peer", PEER_PORT),
                port("metrics", METRICS_PORT),
            ]),
            ..CoreSpec::default()
        }),
        status: None,
    }
}

/// Selects all ready members. Each of them accepts all requests.
pub fn client(info: &ClusterInfo<'_>) -> Service {
    let selector = labels::of(info.name);
    service(info, "client", &info.spec.services.client, selector)
}

/// Selects the leader by its role label. This saves one network hop, because other members forward writes to the leader.
pub fn leader(info: &ClusterInfo<'_>) -> Service {
    let mut selector = labels::of(info.name);
    selector.insert(ROLE.to_owned(), "leader".to_owned());
    service(info, "leader", &info.spec.services.leader, selector)
}

fn service(
    info: &ClusterInfo<'_>,
    name: &str,
    options: &ServiceSpec,
    selector: BTreeMap<String, String>,
) -> Service {
    let mut metadata = info.owned_metadata(&format!("{}-{name}", info.name));
    if !options.annotations.is_empty() {
        metadata.annotations = Some(options.annotations.clone());
    }
    let ranges = &options.load_balancer_source_ranges;
    let kind = match options.kind {
        ServiceType::ClusterIP => "ClusterIP",
        ServiceType::NodePort => "NodePort",
        ServiceType::LoadBalancer => "LoadBalancer",
    };
    let ip_family_policy = options.ip_family_policy.map(|policy| match policy {
        IpFamilyPolicy::SingleStack => "SingleStack",
        IpFamilyPolicy::PreferDualStack => "PreferDualStack",
    });
    Service {
        metadata,
        spec: Some(CoreSpec {
            type_: Some(kind.to_owned()),
            selector: Some(selector),
            ports: Some(vec![port("client", CLIENT_PORT)]),
            ip_family_policy: ip_family_policy.map(str::to_owned),
            load_balancer_class: options.load_balancer_class.clone(),
            load_balancer_source_ranges: (!ranges.is_empty()).then(|| ranges.clone()),
            ..CoreSpec::default()
        }),
        status: None,
    }
}

fn port(name: &str, number: u16) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: number.into(),
        target_port: Some(IntOrString::Int(number.into())),
        protocol: Some("TCP".to_owned()),
        ..ServicePort::default()
    }
}
