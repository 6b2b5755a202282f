//! The Services for clients.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The Services through which clients connect.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServicesSpec {
    /// The Service `<cluster>-client`. It selects all ready members.
    #[serde(default)]
    pub client: ServiceSpec,
    /// The Service `<cluster>-leader`. It selects the leader. All members accept writes, but a write to a member that is not
    /// the leader needs one more network hop.
    #[serde(default)]
    pub leader: ServiceSpec,
}

/// Settings of a Service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("self.type == 'LoadBalancer' || !has(self.loadBalancerClass) && !has(self.loadBalancerSourceRanges)")
    .message("loadBalancerClass and loadBalancerSourceRanges need type LoadBalancer"))]
#[x_kube(validation = Rule::new("self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || (has(self.loadBalancerClass) ? self.loadBalancerClass : '') == (has(oldSelf.loadBalancerClass) ? oldSelf.loadBalancerClass : '')")
    .message("Kubernetes cannot change the class of a load balancer. First set `type` to ClusterIP, which releases the address of the load balancer. Then set `type` to LoadBalancer with the new class"))]
#[serde(rename_all = "camelCase")]
pub struct ServiceSpec {
    /// Type of the Service. Default: `ClusterIP`.
    #[serde(default, rename = "type")]
    pub kind: ServiceType,
    /// Whether the Service gets both an IPv4 and an IPv6 address. Default: `SingleStack`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_family_policy: Option<IpFamilyPolicy>,
    /// Annotations of the Service, for example for a load balancer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "additionalProperties" = {"type": "string", "maxLength": 262144}))]
    pub annotations: BTreeMap<String, String>,
    /// Class of the load balancer, such as `service.k8s.aws/nlb`. Default: the class of the cloud provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub load_balancer_class: Option<String>,
    /// Client addresses that the load balancer accepts, as CIDR blocks such as `192.0.2.0/24`. Default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(max = 43), regex(pattern = "^[0-9a-fA-F:.]+/[0-9]{1,3}$"))
    )]
    pub load_balancer_source_ranges: Vec<String>,
}

/// Type of a Service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ServiceType {
    /// Reachable from inside the Kubernetes cluster.
    #[default]
    ClusterIP,
    /// Also reachable through a port of every node.
    NodePort,
    /// Also reachable through a load balancer.
    LoadBalancer,
}

/// The IP families of a Service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum IpFamilyPolicy {
    /// Only the default family of the Kubernetes cluster.
    SingleStack,
    /// Both families, if the Kubernetes cluster has both.
    PreferDualStack,
}
