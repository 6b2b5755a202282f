//! Builds the Kubernetes objects of a cluster from its spec.
//!
//! These are pure functions. Values that come from the running cluster, such as the number of pods, are arguments.
//! Start with `workload.rs`.

pub mod archive;
pub mod args;
pub mod budget;
pub mod certificates;
pub mod destination;
pub(crate) mod meta;
pub mod neighbours;
pub mod pod;
mod replacement;
pub mod resources;
pub mod security;
pub mod services;
pub mod stop_delay;
pub mod strict_cas;
pub mod workload;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Toleration;
use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_plan::observed::Leaf;

use crate::tls::leaf_secret;

/// Settings of the operator that apply to all clusters.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Default repository of the server's image.
    pub repository: String,
    /// DNS domain of the Kubernetes cluster.
    pub domain: String,
    /// Image of the operator. Pods that store and fetch backups use it; without it there are no backups.
    pub operator_image: Option<String>,
    /// Names of Secrets with credentials for the registry. Jobs for backups of deleted clusters use them.
    pub pull_secrets: Vec<String>,
    /// Taints that the jobs for backups of deleted clusters tolerate.
    pub tolerations: Vec<Toleration>,
    /// Whether pods set the user ID that they run as. OpenShift assigns a range of user IDs to each namespace and
    /// rejects pods with other IDs.
    pub set_user_ids: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            repository: "mainstay".to_owned(),
            domain: "cluster.local".to_owned(),
            operator_image: None,
            pull_secrets: Vec::new(),
            tolerations: Vec::new(),
            set_user_ids: true,
        }
    }
}

/// The data of a cluster from which its objects are built.
#[derive(Clone, Copy, Debug)]
pub struct ClusterInfo<'a> {
    pub name: &'a str,
    pub namespace: &'a str,
    pub uid: &'a str,
    pub annotations: &'a BTreeMap<String, String>,
    pub spec: &'a MainstayClusterSpec,
    pub settings: &'a Settings,
}

/// The names of the Secrets with the certificates in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretNames {
    /// Server certificate for clients.
    pub server: String,
    /// Certificate for connections between members.
    pub peer: String,
    /// Client certificate of the operator.
    pub operator: String,
}

impl SecretNames {
    /// The names do not depend on `tls.source`: if others issue the certificates, the operator copies them into these Secrets.
    pub fn of(cluster: &str) -> SecretNames {
        SecretNames {
            server: leaf_secret(cluster, Leaf::Server),
            peer: leaf_secret(cluster, Leaf::Peer),
            operator: leaf_secret(cluster, Leaf::Operator),
        }
    }
}

/// The DNS name of a member.
pub fn member_host(cluster: &str, namespace: &str, ordinal: u32) -> String {
    format!("{cluster}-{ordinal}.{cluster}-peer.{namespace}.svc")
}

impl ClusterInfo<'_> {
    pub fn secrets(&self) -> SecretNames {
        SecretNames::of(self.name)
    }

    /// The DNS name of a member.
    pub fn host(&self, ordinal: u32) -> String {
        member_host(self.name, self.namespace, ordinal)
    }

    pub fn peer_url(&self, ordinal: u32) -> String {
        format!(
            "https://{}:{}",
            self.host(ordinal),
            crate::labels::PEER_PORT
        )
    }
}

#[cfg(test)]
mod tests;
