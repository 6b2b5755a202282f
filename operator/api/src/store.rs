//! `MainstayStore`: one of the many stores of a cluster, and the cluster's rules for them.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access::CertificateSpec;
use crate::name_schema::{LABEL_MAX, NameSchema, name_length};
use crate::storage::Retention;

/// Stands for all namespaces in [`StoresSpec::namespaces`].
const ALL_NAMESPACES: &str = "*";

/// A store in a cluster.
#[derive(Clone, Debug, PartialEq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "mainstay.dev",
    version = "v1alpha1",
    kind = "MainstayStore",
    plural = "mainstaystores",
    shortname = "mss",
    category = "mainstay",
    namespaced,
    status = "MainstayStoreStatus",
    derive = "PartialEq",
    doc = "A store in a MainstayCluster. To its clients it is a separate etcd.",
    printcolumn(name = "CLUSTER", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "STORE", type_ = "string", json_path = ".status.name"),
    printcolumn(name = "QUOTA", type_ = "string", json_path = ".status.limits.quota"),
    printcolumn(
        name = "READY",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "REASON",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(
        name = "AGE",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    // The name of this resource is the value of a label on its Secret.
    validation = name_length(LABEL_MAX)
)]
#[x_kube(validation = Rule::new("self.cluster == oldSelf.cluster && has(self.clusterNamespace) == has(oldSelf.clusterNamespace) && (!has(self.clusterNamespace) || self.clusterNamespace == oldSelf.clusterNamespace)")
    .message("cluster and clusterNamespace cannot be changed: keep this resource, create another one, and move the data into it"))]
#[x_kube(validation = Rule::new("!has(self.clusterNamespace) || !has(self.clients)")
    .message("only a store in the namespace of its cluster can have clients: it would take the connections of everybody with these names"))]
#[serde(rename_all = "camelCase")]
pub struct MainstayStoreSpec {
    /// Name of the `MainstayCluster`. It needs authentication. It cannot be changed.
    #[schemars(with = "NameSchema", length(max = 40))]
    pub cluster: String,
    /// Namespace of the cluster, which must allow this namespace in `spec.stores`. Default: the namespace of this
    /// resource. It cannot be changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<NameSchema>", length(max = 63))]
    pub cluster_namespace: Option<String>,
    /// A client certificate that selects this store. Its Secret also has the URL of the cluster, in `endpoints`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<CertificateSpec>,
    /// Further common names of certificates that select this store. Not together with `clusterNamespace`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 31), inner(length(min = 1, max = 256)))]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub clients: Vec<String>,
    /// Each limit is by default that of `spec.stores.limits` of the cluster, and cannot be higher.
    #[serde(default)]
    pub limits: StoreLimits,
    /// Revisions of this age are compacted, such as `5m`. By default only clients compact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 8), regex(pattern = "^[1-9][0-9]*(s|m|h)$"))]
    pub retention: Option<String>,
    /// What happens to the store and its data when this resource is deleted. Default: `Retain`.
    #[serde(default = "default_when_deleted")]
    pub when_deleted: Retention,
}

/// What one store may use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StoreLimits {
    /// Size of the keys with their history. Beyond it the store rejects writes. Default: `512Mi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 9), regex(pattern = SIZE))]
    pub quota: Option<String>,
    /// Memory on each member, for each of these: the index, waiting requests, and unsent events. Default: `64Mi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 9), regex(pattern = SIZE))]
    pub memory: Option<String>,
    /// Requests on each member. Further requests wait. Default: 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub requests_per_second: Option<u32>,
    /// Size of requests and responses on each member. Default: `64Mi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 9), regex(pattern = SIZE))]
    pub bytes_per_second: Option<String>,
    /// Watchers on each member. Default: 10000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub watchers: Option<u32>,
}

/// A size needs a unit: a number of bytes has almost certainly lost it.
const SIZE: &str = "^[1-9][0-9]*(Ki|Mi|Gi|k|M|G)$";

/// The rules of a cluster for its `MainstayStore` resources.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct StoresSpec {
    /// Other namespaces that may have stores in this cluster; `*` for all. If you remove a namespace, its stores keep
    /// their data, but their clients lose access.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 2000),
        inner(
            length(max = 63),
            regex(pattern = "^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$")
        )
    )]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub namespaces: Vec<String>,
    /// The most stores of each other namespace, including those whose resources were deleted. Default: 10.
    #[serde(default = "default_per_namespace")]
    #[schemars(range(min = 1, max = 2000))]
    pub per_namespace: u32,
    /// The highest limits of a store, and those of a store that names none.
    #[serde(default)]
    pub limits: StoreLimits,
}

/// State of a store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MainstayStoreStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Name of the store in the cluster: namespace and name of this resource, with a dot between them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The common name of the certificates that select this store. Missing until the store exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub common_name: Option<String>,
    /// The limits that the store has. Missing until the store exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<StoreLimits>,
    /// When the certificate expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_until: Option<Time>,
    /// While the CA for clients is being replaced: clients must load the new files of their Secrets before this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reload_clients_before: Option<Time>,
    /// The Secret with the certificate. The operator deletes it if `spec.certificate` names another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,
    /// How much of its quota the store uses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_used_percent: Option<u32>,
    /// How often the operator corrected a change that somebody made in the cluster.
    #[serde(default)]
    pub drifts: u32,
    /// `Ready`: true if the store matches the spec, and its clients can write.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

fn default_when_deleted() -> Retention {
    Retention::Retain
}

fn default_per_namespace() -> u32 {
    10
}

impl Default for StoresSpec {
    fn default() -> StoresSpec {
        StoresSpec {
            namespaces: Vec::new(),
            per_namespace: default_per_namespace(),
            limits: StoreLimits::default(),
        }
    }
}

impl StoresSpec {
    pub fn allows(&self, namespace: &str) -> bool {
        let mut allowed = self.namespaces.iter();
        allowed.any(|allowed| allowed == namespace || allowed == ALL_NAMESPACES)
    }
}

impl MainstayStore {
    /// The name in the cluster. No namespace has a dot, so no two resources have the same one.
    pub fn store_name(&self) -> String {
        let [namespace, name] = [&self.metadata.namespace, &self.metadata.name]
            .map(|part| part.as_deref().unwrap_or_default());
        format!("{namespace}.{name}")
    }

    /// The common name of a store beside its cluster, or with another issuer. `status.common_name` is always right.
    pub fn common_name(&self) -> String {
        format!("store:{}", self.store_name())
    }
}
