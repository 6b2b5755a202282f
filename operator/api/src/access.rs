//! `MainstayUser` and `MainstayRole`: users and roles of a cluster as resources.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::name_schema::{LABEL_MAX, NAME_MAX, NameSchema, name_length};
use crate::secret::PasswordRef;
use crate::storage::Retention;

/// A user of a cluster.
#[derive(Clone, Debug, PartialEq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "mainstay.dev",
    version = "v1alpha1",
    kind = "MainstayUser",
    plural = "mainstayusers",
    shortname = "msu",
    category = "mainstay",
    namespaced,
    status = "MainstayUserStatus",
    derive = "PartialEq",
    doc = "A user of a MainstayCluster, with its roles and its credentials.",
    printcolumn(name = "CLUSTER", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "USER", type_ = "string", json_path = ".status.name"),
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
    validation = Rule::new("has(self.spec.userName) || self.metadata.name != 'root'")
        .message("the user root is configured in spec.auth of the cluster"),
    // The name of this resource is the value of a label on the user's Secrets.
    validation = name_length(LABEL_MAX)
)]
#[x_kube(validation = Rule::new("self.cluster == oldSelf.cluster && has(self.userName) == has(oldSelf.userName) && (!has(self.userName) || self.userName == oldSelf.userName)")
    .message("cluster and userName cannot be changed: create another MainstayUser"))]
#[x_kube(validation = Rule::new("has(self.password) || has(self.certificate)")
    .message("a user needs a password, a certificate or both"))]
#[x_kube(validation = Rule::new("!has(self.password) || !has(self.certificate) || self.password.secret.name != self.certificate.secretName")
    .message("password and certificate need different Secrets: otherwise the operator would overwrite the password"))]
#[serde(rename_all = "camelCase")]
#[serde(remote = "Self")] // See `legacy.rs`.
pub struct MainstayUserSpec {
    /// Name of the `MainstayCluster` in the same namespace. It cannot be changed.
    #[schemars(with = "NameSchema", length(max = 40))]
    pub cluster: String,
    /// Name of the user in the cluster. Default: the name of this resource. It cannot be changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    #[x_kube(validation = Rule::new("self != 'root'")
        .message("the user root is configured in spec.auth of the cluster"))]
    pub user_name: Option<String>,
    /// All roles of the user, by their names in the cluster. Other roles that somebody grants to the user
    /// are revoked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub roles: Vec<String>,
    /// The password of the user. Set `password`, `certificate` or both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<PasswordSpec>,
    /// A client certificate that identifies the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<CertificateSpec>,
    /// Issue and renew the certificate even while the cluster has no authentication. It then gives access to all keys,
    /// whatever `roles` says.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_full_access: bool,
    /// What happens to the user in the cluster when this resource is deleted. Default: `Delete`.
    #[serde(default = "default_when_deleted")]
    pub when_deleted: Retention,
}

/// The password of a user.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PasswordSpec {
    /// Secret with the password, at most 72 bytes. If you change the value in the Secret, the operator
    /// changes the password of the user.
    pub secret: PasswordRef,
    /// Create the Secret with a random password if it does not exist. Default: `false`.
    #[serde(default)]
    pub generate: bool,
}

/// The client certificate of a user.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CertificateSpec {
    /// Name of the Secret that the operator writes in the same namespace, with `ca.crt`, `tls.crt` and
    /// `tls.key`. The operator renews the certificate. This works only if the cluster has
    /// `tls.source: Operator`.
    #[schemars(with = "NameSchema")]
    pub secret_name: String,
}

/// State of a user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MainstayUserStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Name of the user in the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Version of the Secret from which the password was last set: UID, resource version and key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_version: Option<String>,
    /// When the certificate expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_until: Option<Time>,
    /// How often the operator corrected a change that somebody made in the cluster.
    #[serde(default)]
    pub drifts: u32,
    /// `Ready`: true if the user in the cluster matches the spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

/// A role of a cluster.
#[derive(Clone, Debug, PartialEq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "mainstay.dev",
    version = "v1alpha1",
    kind = "MainstayRole",
    plural = "mainstayroles",
    shortname = "msr",
    category = "mainstay",
    namespaced,
    status = "MainstayRoleStatus",
    derive = "PartialEq",
    doc = "A role of a MainstayCluster, with its permissions on keys.",
    printcolumn(name = "CLUSTER", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "ROLE", type_ = "string", json_path = ".status.name"),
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
    validation = Rule::new("has(self.spec.roleName) || self.metadata.name != 'root'")
        .message("the role root always has all permissions and cannot be declared"),
    validation = name_length(NAME_MAX)
)]
#[x_kube(validation = Rule::new("self.cluster == oldSelf.cluster && has(self.roleName) == has(oldSelf.roleName) && (!has(self.roleName) || self.roleName == oldSelf.roleName)")
    .message("cluster and roleName cannot be changed: create another MainstayRole"))]
#[serde(rename_all = "camelCase")]
pub struct MainstayRoleSpec {
    /// Name of the `MainstayCluster` in the same namespace. It cannot be changed.
    #[schemars(with = "NameSchema", length(max = 40))]
    pub cluster: String,
    /// Name of the role in the cluster. Default: the name of this resource. It cannot be changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    #[x_kube(validation = Rule::new("self != 'root'")
        .message("the role root always has all permissions and cannot be declared"))]
    pub role_name: Option<String>,
    /// All permissions of the role. Other permissions that somebody grants to the role are revoked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub permissions: Vec<PermissionSpec>,
    /// What happens to the role in the cluster when this resource is deleted. Default: `Delete`.
    #[serde(default = "default_when_deleted")]
    pub when_deleted: Retention,
}

/// A permission on one key or on a range of keys. Set exactly one of `key`, `prefix`, `from` and `all`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("[has(self.key), has(self.prefix), has(self.from), has(self.all) && self.all].filter(given, given).size() == 1")
    .message("a permission needs exactly one of the fields `key`, `prefix`, `from` and `all`"))]
#[x_kube(validation = Rule::new("has(self.from) == has(self.to)")
    .message("`from` and `to` must be set together"))]
#[x_kube(validation = Rule::new("!has(self.from) || !has(self.to) || self.from < self.to")
    .message("`to` must be greater than `from` in byte order"))]
#[serde(rename_all = "camelCase")]
pub struct PermissionSpec {
    /// Whether the role may read, write or both.
    pub access: Access,
    /// A single key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub key: Option<String>,
    /// All keys that begin with this prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub prefix: Option<String>,
    /// First key of a range. Needs `to`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub from: Option<String>,
    /// End of the range: the first key that does not belong to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub to: Option<String>,
    /// All keys of the cluster.
    // No default in the schema: a server-side apply owns the whole list, and would report a default in it as a difference.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
}

/// Kind of access to keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Access {
    /// Read and watch.
    Read,
    /// Put and delete.
    Write,
    /// Read, watch, put and delete.
    ReadWrite,
}

/// State of a role.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MainstayRoleStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Name of the role in the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// How often the operator corrected a change that somebody made in the cluster.
    #[serde(default)]
    pub drifts: u32,
    /// `Ready`: true if the role in the cluster matches the spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

fn default_when_deleted() -> Retention {
    Retention::Delete
}

impl MainstayUser {
    /// The name in the cluster.
    pub fn user_name(&self) -> &str {
        let declared_name = self.spec.user_name.as_deref();
        declared_name.unwrap_or_else(|| self.metadata.name.as_deref().unwrap_or_default())
    }
}

impl MainstayRole {
    /// The name in the cluster.
    pub fn role_name(&self) -> &str {
        let declared_name = self.spec.role_name.as_deref();
        declared_name.unwrap_or_else(|| self.metadata.name.as_deref().unwrap_or_default())
    }
}
