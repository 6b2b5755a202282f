//! Additional settings for the pods of the members.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{EnvVar, PodSecurityContext, SecurityContext};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::name_schema::NameSchema;

/// Additional settings for the pods of the members. The fields have the same names as in a pod's spec.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodTemplateSpec {
    /// Additional labels. The operator's own labels are reserved.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "additionalProperties" = {"type": "string", "maxLength": 63, "pattern": crate::scheduling::LABEL_VALUE}))]
    #[x_kube(validation = crate::scheduling::reserved_labels())]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations. The prefix `mainstay.dev/` is reserved.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "additionalProperties" = {"type": "string", "maxLength": 262144}))]
    #[x_kube(validation = Rule::new("self.all(k, !k.startsWith('mainstay.dev/'))")
        .message("annotations under mainstay.dev/ are reserved for the operator"))]
    pub annotations: BTreeMap<String, String>,
    /// Service account of the pods, in the same namespace. Default: `default`. Members need no permissions in
    /// Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<NameSchema>")]
    pub service_account_name: Option<String>,
    /// Whether to mount a token of the service account. Default: `false`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub automount_service_account_token: Option<bool>,
    /// Runtime class of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<NameSchema>")]
    pub runtime_class_name: Option<String>,
    /// Security context of the pods. Fields that you set replace the operator's values, which meet the Pod Security
    /// Standard `restricted`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_context: Option<PodSecurityContext>,
    /// Security context of the containers. Fields that you set replace the operator's values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_security_context: Option<SecurityContext>,
    /// Additional environment variables of the server. `POD_NAME`, `ETCD_*` and `MAINSTAY_*` are reserved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    #[x_kube(validation = Rule::new("self.all(v, v.name != 'POD_NAME' && !v.name.startsWith('ETCD_') && !v.name.startsWith('MAINSTAY_'))")
        .message("env must not set POD_NAME, ETCD_* or MAINSTAY_*: the operator configures the server. Use server.extraArgs for the server's flags"))]
    pub env: Vec<EnvVar>,
}

/// The PodDisruptionBudget of the members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DisruptionBudgetSpec {
    /// Whether to create a PodDisruptionBudget. It keeps a quorum running while nodes are drained. Without it, a drain
    /// can stop the cluster. Default: `true`.
    #[serde(default = "enabled")]
    pub enabled: bool,
}

fn enabled() -> bool {
    true
}

impl Default for DisruptionBudgetSpec {
    fn default() -> DisruptionBudgetSpec {
        DisruptionBudgetSpec { enabled: enabled() }
    }
}
