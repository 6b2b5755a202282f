//! `MainstayCluster` and its spec.

use k8s_openapi::api::core::v1::{LocalObjectReference, ResourceRequirements};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::bootstrap::BootstrapSpec;
use crate::maintenance::MaintenanceWindow;
use crate::name_schema::NameSchema;
use crate::pod_template::{DisruptionBudgetSpec, PodTemplateSpec};
use crate::recovery::{RecoverySpec, Repair};
use crate::scheduling::SchedulingSpec;
use crate::secret::PasswordRef;
use crate::server::{CompactionSpec, ServerSpec};
use crate::service::ServicesSpec;
use crate::status::MainstayClusterStatus;
use crate::storage::StorageSpec;
use crate::store::StoresSpec;
use crate::tls::TlsSpec;

/// The desired state of a cluster.
#[derive(Clone, Debug, PartialEq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "mainstay.dev",
    version = "v1alpha1",
    kind = "MainstayCluster",
    plural = "mainstayclusters",
    shortname = "msc",
    category = "mainstay",
    namespaced,
    status = "MainstayClusterStatus",
    derive = "PartialEq",
    doc = "A Mainstay cluster: an etcd-compatible, replicated key-value store.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(name = "READY", type_ = "string", json_path = ".status.ready"),
    printcolumn(name = "MEMBERS", type_ = "integer", json_path = ".status.replicas"),
    printcolumn(name = "VERSION", type_ = "string", json_path = ".status.version"),
    printcolumn(name = "LEADER", type_ = "string", json_path = ".status.leader"),
    printcolumn(name = "STATUS", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "DB SIZE", type_ = "string", json_path = ".status.dbSize", priority = 1),
    printcolumn(name = "CERTIFICATES UNTIL", type_ = "string", json_path = ".status.certificatesUntil", priority = 1),
    printcolumn(name = "AGE", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("the name of a MainstayCluster becomes part of DNS names: at most 40 characters, lower case letters, digits and dashes, beginning with a letter"),
    validation = Rule::new("!has(self.status) || !has(self.status.clusterID) || (has(self.spec.storage.storageClassName) ? self.spec.storage.storageClassName : '') == (has(oldSelf.spec.storage.storageClassName) ? oldSelf.spec.storage.storageClassName : '')")
        .message("storage.storageClassName cannot be changed once the cluster has formed: the volumes exist. Restore a backup into a new cluster instead"),
    validation = Rule::new("!has(self.status) || !has(self.status.storageSize) || [oldSelf.spec.storage.size, self.status.storageSize].exists(size, quantity(self.spec.storage.size).compareTo(quantity(size)) >= 0)")
        .message("storage.size cannot shrink below status.storageSize: the volumes have that size already"),
    validation = Rule::new(OWN_SECRETS)
        .message("tls.secrets must not name a Secret that the operator writes for this cluster, such as <cluster>-server-tls: give your Secrets other names")
)]
#[x_kube(validation = Rule::new("has(self.auth) || !has(oldSelf.auth) || !oldSelf.auth.enabled")
    .message("without spec.auth every client with a certificate may read and write all keys. To disable authentication, set auth.enabled to false; then auth can be removed"))]
#[x_kube(validation = Rule::new("!has(self.stores) || (has(self.auth) && self.auth.enabled)")
    .message("stores need spec.auth: without it, the client of a deleted store could read and write the default store"))]
#[serde(rename_all = "camelCase")]
#[serde(remote = "Self")] // See `legacy.rs`.
pub struct MainstayClusterSpec {
    /// Number of voting members, 1 to 9. Default: 3. A cluster of 3 tolerates the loss of 1 member, a cluster of 5 the
    /// loss of 2. An even number tolerates no more losses than the odd number below it.
    #[serde(default = "default_replicas")]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 9")
        .message("replicas must be between 1 and 9; to stop a cluster and keep its data, set hibernated"))]
    pub replicas: u32,
    /// Version of the server, which is the tag of its image. Default: the version of the operator. Only a hibernated cluster
    /// can skip a minor version.
    #[serde(default = "default_version")]
    #[schemars(
        length(min = 1, max = 128),
        regex(pattern = "^[A-Za-z0-9_][A-Za-z0-9_.-]*$")
    )]
    pub version: String,
    /// Image of the server.
    #[serde(default)]
    pub image: ImageSpec,
    /// The volume of each member.
    #[serde(default)]
    pub storage: StorageSpec,
    /// CPU and memory of each member. Default: requests of 100m and 128Mi, and no limits. With `{}`, the pods request nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,
    /// Nodes on which the pods may run.
    #[serde(default)]
    pub scheduling: SchedulingSpec,
    /// Certificates of the members and their clients. TLS is always enabled.
    #[serde(default)]
    pub tls: TlsSpec,
    /// Authentication with users and roles. Without it, every client with a certificate of the cluster may read and
    /// write all keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<AuthSpec>,
    /// Who may have a `MainstayStore` in this cluster, and with which limits. By default only this namespace. Stores need
    /// `auth`, and all of them together count for `quota`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stores: Option<StoresSpec>,
    /// Automatic compaction of old revisions. By default only clients compact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compaction: Option<CompactionSpec>,
    /// Maximum size of the database, such as `4Gi`. Beyond it the cluster rejects writes. Default: 2Gi, but at most half
    /// of `storage.maxSize`, or half of `storage.size` if `maxSize` is not set. The quota counts the data before
    /// compression, so it may exceed the volumes. If the volumes fill up first, the cluster rejects writes too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 20),
        regex(pattern = "^[1-9][0-9]*(Ki|Mi|Gi|Ti|k|M|G|T)?$")
    )]
    pub quota: Option<String>,
    /// Settings of the server process.
    #[serde(default)]
    pub server: ServerSpec,
    /// The Services through which clients connect.
    #[serde(default)]
    pub services: ServicesSpec,
    /// Additional settings for the pods of the members.
    #[serde(default)]
    pub pod_template: PodTemplateSpec,
    /// Additional labels for the StatefulSet, Services, Secrets, ConfigMap, Certificates and PodDisruptionBudget. A change restarts
    /// no member. If you remove a label here, it stays on existing Secrets. For pods and claims, see `podTemplate` and `storage`.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "additionalProperties" = {"type": "string", "maxLength": 63, "pattern": crate::scheduling::LABEL_VALUE}))]
    #[x_kube(validation = crate::scheduling::reserved_labels())]
    pub common_labels: std::collections::BTreeMap<String, String>,
    /// The PodDisruptionBudget of the members.
    #[serde(default)]
    pub disruption_budget: DisruptionBudgetSpec,
    /// When the operator may restart healthy members. Default: at any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance_window: Option<MaintenanceWindow>,
    /// Prevent the deletion of the cluster, its namespace, its volumes and the volumes of its backups while this is `true`. If the
    /// admission policies of the Helm chart are not installed, a foreground deletion still stops the cluster's pods for a short time. Default: `false`.
    #[serde(default)]
    pub deletion_protection: bool,
    /// Stop the operator from changing anything. It still updates the status. Default: `false`.
    #[serde(default)]
    pub paused: bool,
    /// Stop all pods and keep the volumes. Set this to `false` to start the same cluster again. Default: `false`.
    #[serde(default)]
    pub hibernated: bool,
    /// What the operator repairs automatically when members fail.
    #[serde(default)]
    pub recovery: RecoverySpec,
    /// The initial data of a new cluster. By default it is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapSpec>,
}

/// `tls.secrets` must not name a Secret that the operator writes (`operator/act/src/tls/requests.rs`). The operator copies
/// the certificates from `tls.secrets` into its own Secrets. Without this rule, a copy could be its own source.
const OWN_SECRETS: &str = "!has(self.spec.tls.secrets) || ['ca', 'peer-ca', 'server-tls', 'peer-tls', 'client-tls', 'operator-tls'].all(suffix, !((self.metadata.name + '-' + suffix) in [self.spec.tls.secrets.server, self.spec.tls.secrets.peer, self.spec.tls.secrets.operator]))";

/// Image of the server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ImageSpec {
    /// Repository of the image, without a tag. Default: the repository that the operator is configured with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 255),
        regex(pattern = "^[a-z0-9][a-z0-9._/:-]*$")
    )]
    pub repository: Option<String>,
    /// Digest of the image, such as `sha256:...`. It replaces the tag from `version`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 71), regex(pattern = "^sha256:[0-9a-f]{64}$"))]
    pub digest: Option<String>,
    /// When the image is pulled. Default: `IfNotPresent`.
    #[serde(default)]
    pub pull_policy: PullPolicy,
    /// Secrets with credentials for the registry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<PullSecret>", length(max = 8))]
    pub pull_secrets: Vec<LocalObjectReference>,
}

/// A Secret of the same namespace with credentials for the registry.
// This type exists only for its schema. The schema of `LocalObjectReference` would accept any text as a name.
#[derive(JsonSchema)]
pub struct PullSecret {
    /// Name of the Secret.
    #[schemars(with = "NameSchema")]
    pub name: String,
}

/// When an image is pulled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PullPolicy {
    /// If the node does not have it.
    #[default]
    IfNotPresent,
    /// At every start.
    Always,
    /// Never: the node must have it.
    Never,
}

/// Authentication with users and roles.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AuthSpec {
    /// Whether authentication is enabled. With `false`, users and roles stay in the cluster but have no effect.
    /// Default: `true`.
    #[serde(default = "enabled")]
    pub enabled: bool,
    /// Secret with the password of the user `root`. If you change the value in the Secret, the operator
    /// changes the password.
    pub root_secret: PasswordRef,
}

impl AuthSpec {
    /// Enabled authentication, with the password of `root` in the given Secret.
    pub fn new(root_secret: PasswordRef) -> AuthSpec {
        AuthSpec {
            enabled: enabled(),
            root_secret,
        }
    }
}

fn enabled() -> bool {
    true
}

fn default_replicas() -> u32 {
    3
}

fn default_version() -> String {
    env!("CARGO_PKG_VERSION").to_owned()
}

/// The server's default quota, as in etcd.
pub const SERVER_QUOTA: u64 = 2 << 30;

impl MainstayClusterSpec {
    /// The quota in bytes. By default it is at most half of the volume, because a member that receives a snapshot has
    /// two copies of the database for a short time.
    pub fn quota_bytes(&self) -> u64 {
        let given = self.quota.as_deref().and_then(crate::quantity::bytes);
        given.unwrap_or_else(|| SERVER_QUOTA.min(self.storage.max_bytes() / 2))
    }

    /// Whether the operator may erase the history of a full store.
    pub fn no_space(&self) -> Repair {
        self.recovery.no_space.unwrap_or(match self.compaction {
            Some(_) => Repair::Automatic,
            None => Repair::Manual,
        })
    }

    /// Whether the cluster continues with the volumes of a former one.
    pub fn adopts_volumes(&self) -> bool {
        let bootstrap = self.bootstrap.as_ref();
        bootstrap.is_some_and(|bootstrap| bootstrap.adopt_volumes)
    }
}

impl Default for MainstayClusterSpec {
    fn default() -> MainstayClusterSpec {
        MainstayClusterSpec {
            replicas: default_replicas(),
            version: default_version(),
            image: ImageSpec::default(),
            storage: StorageSpec::default(),
            resources: None,
            scheduling: SchedulingSpec::default(),
            tls: TlsSpec::default(),
            auth: None,
            stores: None,
            compaction: None,
            quota: None,
            server: ServerSpec::default(),
            services: ServicesSpec::default(),
            pod_template: PodTemplateSpec::default(),
            common_labels: Default::default(),
            disruption_budget: DisruptionBudgetSpec::default(),
            maintenance_window: None,
            deletion_protection: false,
            paused: false,
            hibernated: false,
            recovery: RecoverySpec::default(),
            bootstrap: None,
        }
    }
}
