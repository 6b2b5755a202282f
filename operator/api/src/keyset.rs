//! `MainstayKeySet`: keys of a cluster as a resource.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::name_schema::{NAME_MAX, NameSchema, name_length};
use crate::storage::Retention;

/// Maximum number of keys in one key set, including those of `entries`.
pub const KEYS_MAX: usize = 1000;
/// Maximum size of the keys and values of one key set plus the ConfigMaps and Secrets that it reads, in bytes.
pub const SET_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Maximum size of the keys and values of all key sets in a namespace, in bytes.
pub const NAMESPACE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Keys in a cluster. The operator makes sure that they have the declared values.
#[derive(Clone, Debug, PartialEq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "mainstay.dev",
    version = "v1alpha1",
    kind = "MainstayKeySet",
    plural = "mainstaykeysets",
    shortname = "mks",
    category = "mainstay",
    namespaced,
    status = "MainstayKeySetStatus",
    derive = "PartialEq",
    doc = "Keys of a MainstayCluster. The operator watches them and corrects every value that differs from the spec.",
    printcolumn(name = "CLUSTER", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "PREFIX", type_ = "string", json_path = ".spec.prefix"),
    printcolumn(name = "KEYS", type_ = "integer", json_path = ".status.keys"),
    printcolumn(name = "IN SYNC", type_ = "integer", json_path = ".status.inSync"),
    printcolumn(name = "DRIFTS", type_ = "integer", json_path = ".status.drifts"),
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
    validation = name_length(NAME_MAX)
)]
#[x_kube(validation = Rule::new("self.cluster == oldSelf.cluster && self.prefix == oldSelf.prefix")
    .message("`cluster` and `prefix` cannot be changed: create another MainstayKeySet"))]
#[x_kube(validation = Rule::new("!self.prune || (has(self.keys) && self.keys.size() > 0) || (has(self.entries) && self.entries.size() > 0)")
    .message("`prune: true` with neither `keys` nor `entries` would delete every key under the prefix"))]
#[serde(rename_all = "camelCase")]
#[serde(remote = "Self")] // See `legacy.rs`.
pub struct MainstayKeySetSpec {
    /// Name of the `MainstayCluster` in the same namespace. It cannot be changed.
    #[schemars(with = "NameSchema", length(max = 40))]
    pub cluster: String,
    /// Prefix of all keys, such as `apps/web/`. The operator changes no keys outside of it. The prefix cannot be changed.
    #[schemars(length(min = 1, max = 256))]
    pub prefix: String,
    /// Name of a `MainstayUser` in the same namespace. The operator reads and writes the keys as this user. The user needs
    /// a role with `ReadWrite` on the prefix. This field is required if the cluster has authentication.
    /// Otherwise it is not allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<NameSchema>")]
    pub user: Option<String>,
    /// The keys and their values. At most 1,000 keys, including those of `entries`. Keys, values and the ConfigMaps and
    /// Secrets that they come from may have 4 MiB in total. The keys and values of all `MainstayKeySet`s in a
    /// namespace may have 8 MiB. Beyond these limits the condition `Ready` has the reason `TooLarge`, and the operator does
    /// not change the keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["key"]))]
    pub keys: Vec<DeclaredKey>,
    /// ConfigMaps and Secrets of the same namespace. Each of their entries becomes a key. These keys and their
    /// values count towards the limits that are described at the field `keys`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub entries: Vec<Entries>,
    /// Variables for templates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub variables: Vec<Variable>,
    /// Delete keys under the prefix that neither this nor an older `MainstayKeySet` declares. Default: `false`, so such keys
    /// stay.
    #[serde(default)]
    pub prune: bool,
    /// What happens to the keys when this resource is deleted. Default: `Delete`.
    #[serde(default = "delete")]
    pub when_deleted: Retention,
    /// Stop watching and correcting the keys while this is `true`. Default: `false`.
    #[serde(default)]
    pub suspend: bool,
}

/// A key and its value. Set exactly one of `value`, `base64`, `template` and `from`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("[has(self.value), has(self.base64), has(self.template), has(self.from)].filter(given, given).size() == 1")
    .message("a key needs exactly one of the fields `value`, `base64`, `template` and `from`"))]
#[serde(rename_all = "camelCase")]
pub struct DeclaredKey {
    /// The key, without the prefix.
    #[schemars(length(min = 1, max = 512))]
    pub key: String,
    /// The value as text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The value in Base64 (RFC 4648), for binary data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$"))]
    pub base64: Option<String>,
    /// A Jinja template for the value, such as `{{ host }}:{{ port | default('2379') }}`. It can use only the variables
    /// of `variables`. The template can have at most 64 KiB. The rendered value counts towards the limits that are
    /// described at the field `keys`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 65536))]
    pub template: Option<String>,
    /// Read the value from an entry of a ConfigMap or Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<EntrySource>,
}

/// An entry of a ConfigMap or Secret. Set exactly one of `configMap` and `secret`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.configMap) != has(self.secret)")
    .message("`from` needs exactly one of the fields `configMap` and `secret`"))]
#[serde(rename_all = "camelCase")]
pub struct EntrySource {
    /// An entry of a ConfigMap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map: Option<Entry>,
    /// An entry of a Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<Entry>,
}

/// Reference to an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Entry {
    /// Name of the ConfigMap or Secret in the same namespace.
    #[schemars(with = "NameSchema")]
    pub name: String,
    /// Key of the entry.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// All entries of a ConfigMap or Secret. Set exactly one of `configMap` and `secret`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.configMap) != has(self.secret)")
    .message("each item of `entries` needs exactly one of the fields `configMap` and `secret`"))]
#[serde(rename_all = "camelCase")]
pub struct Entries {
    /// Name of a ConfigMap in the same namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<NameSchema>")]
    pub config_map: Option<String>,
    /// Name of a Secret in the same namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<NameSchema>")]
    pub secret: Option<String>,
    /// Text between the prefix and the name of each entry, such as `flags/`. The key of the entry `a` is then
    /// `<prefix>flags/a`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub under: Option<String>,
}

/// A variable for templates. Set exactly one of `value` and `from`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.value) != has(self.from)")
    .message("a variable needs exactly one of the fields `value` and `from`"))]
#[serde(rename_all = "camelCase")]
pub struct Variable {
    /// Name of the variable in templates.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[A-Za-z_][A-Za-z0-9_]*$"))]
    pub name: String,
    /// The value as text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// Read the value from an entry of a ConfigMap or Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<EntrySource>,
}

fn delete() -> Retention {
    Retention::Delete
}

/// State of a key set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MainstayKeySetStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Number of declared keys, including those of `entries`.
    #[serde(default)]
    pub keys: i64,
    /// Number of declared keys that have the declared value in the cluster.
    #[serde(default)]
    pub in_sync: i64,
    /// How often the operator corrected a key that somebody had changed.
    #[serde(default)]
    pub drifts: i64,
    /// When the operator last corrected a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_drift_at: Option<Time>,
    /// Keys, without the prefix, that the operator has written or is about to write for this resource. The operator
    /// updates this list before it writes, so that it can delete the keys later even after a crash.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub managed: Vec<String>,
    /// Declared keys that belong to another `MainstayKeySet`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000))]
    pub conflicts: Vec<KeyConflict>,
    /// Digest of the versions of the spec, ConfigMaps and Secrets that were last applied completely. The digest contains
    /// no values. While these versions stay the same, a key in the cluster that differs from its declaration counts as drift.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied: Option<String>,
    /// `Ready`: true if all declared keys have the declared values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// A key that belongs to another `MainstayKeySet`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeyConflict {
    /// The key, without the prefix.
    pub key: String,
    /// Name of the older `MainstayKeySet` that owns the key.
    pub held_by: String,
}

/// Generates the enum and the list of all reasons from one table.
macro_rules! reasons {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// The reasons of the condition `Ready`. `docs/reference/conditions.md` explains what to do about each.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum KeySetReason {
            $($(#[doc = $doc])+ $name,)+
        }

        impl KeySetReason {
            pub const ALL: &[KeySetReason] = &[$(KeySetReason::$name),+];

            /// The text in the condition.
            pub const fn text(self) -> &'static str {
                match self { $(KeySetReason::$name => stringify!($name),)+ }
            }
        }
    };
}

reasons! {
    /// All declared keys have the declared values.
    InSync,
    /// Keys were changed again while the operator was correcting them.
    Drifting,
    /// Somebody keeps changing the same keys.
    Contested,
    /// Declared keys belong to another key set.
    Conflict,
    /// A ConfigMap, a Secret or one of their entries is missing.
    SourceMissing,
    /// A template cannot be rendered.
    TemplateFailed,
    /// Two sources declare the same key, or there are too many keys.
    DeclarationRefused,
    /// The key set, or all key sets of the namespace together, exceed the size limit.
    TooLarge,
    /// The cluster has authentication, but `spec.user` is not set.
    UserRequired,
    /// The user may not read or write the keys.
    PermissionDenied,
    /// The cluster rejected a write for another reason.
    WriteRefused,
    /// The cluster does not respond.
    StoreUnreachable,
    /// The operator does not correct the keys, because `spec.suspend` is set.
    Suspended,
    /// The keys are being deleted.
    Deleting,
}
