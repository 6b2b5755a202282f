//! What a pod needs to read or write backups: the volume or the credentials of the bucket, and the key.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    EnvVar, PersistentVolumeClaimVolumeSource, SecretVolumeSource, Volume, VolumeMount,
};
use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::archive::KeySecret;
use mainstay_operator_api::backup::{Credentials, Destination};

/// The mount paths in the agent: `BACKUP` for the claim with the backups, `CREDENTIALS` for the Secret of a bucket. The
/// agent is the container that reads or writes backups. It runs the operator's image.
const BACKUP: &str = "/backup";
const CREDENTIALS: &str = "/credentials";

/// Name of the volume in the pod.
const NAME: &str = "destination";

/// Azure assigns an identity only to pods with this label.
const AZURE_IDENTITY: &str = "azure.workload.identity/use";

/// The volume with the key of the destination, and its mount path in the agent.
const KEY_NAME: &str = "encryption-key";
const KEY: &str = "/encryption-key";

/// The volumes that a pod needs for the destination, including the one with its key.
pub fn volumes(destination: &Destination, read_only: bool) -> Vec<Volume> {
    let key = destination.encryption_key_secret.as_ref();
    let key = key.map(|key| secret(KEY_NAME, &key.name));
    let storage = volume(destination, read_only);
    storage.into_iter().chain(key).collect()
}

/// How the agent mounts the [`volumes`].
pub fn mounts(destination: &Destination, read_only: bool) -> Vec<VolumeMount> {
    let key = destination.encryption_key_secret.as_ref();
    let key = key.map(|_| key_mount());
    let storage = mount(destination, read_only);
    storage.into_iter().chain(key).collect()
}

/// The PersistentVolumeClaim with the backups, or the Secret with the credentials of the bucket.
/// `None` if the pod accesses the bucket with its own identity.
fn volume(destination: &Destination, read_only: bool) -> Option<Volume> {
    match destination.credentials() {
        Some(Credentials::Secret { name, .. }) => return Some(secret(NAME, name)),
        Some(Credentials::Pod) => return None,
        None => {}
    }
    let claim = destination.volume.as_ref();
    Some(Volume {
        name: NAME.to_owned(),
        persistent_volume_claim: claim.map(|claim| PersistentVolumeClaimVolumeSource {
            claim_name: claim.claim_name.clone(),
            read_only: read_only.then_some(true),
        }),
        ..Volume::default()
    })
}

/// How the agent mounts the volume that [`volume`] returns. Secrets are always read-only.
fn mount(destination: &Destination, read_only: bool) -> Option<VolumeMount> {
    let (path, read_only) = match destination.credentials() {
        Some(Credentials::Secret { .. }) => (CREDENTIALS, true),
        Some(Credentials::Pod) => return None,
        None => (BACKUP, read_only),
    };
    Some(VolumeMount {
        name: NAME.to_owned(),
        mount_path: path.to_owned(),
        read_only: read_only.then_some(true),
        ..VolumeMount::default()
    })
}

/// Labels that the pod needs to get an identity from the cloud.
pub fn labels(destination: &Destination) -> BTreeMap<String, String> {
    let is_azure = destination.azure.is_some();
    let label = (is_azure && destination.credentials() == Some(Credentials::Pod))
        .then(|| (AZURE_IDENTITY.to_owned(), "true".to_owned()));
    label.into_iter().collect()
}

/// The environment variables of the members that name a proxy. The agent reaches a bucket through the same proxy.
pub fn proxy_variables(cluster: &MainstayClusterSpec) -> Vec<EnvVar> {
    const NAMES: [&str; 4] = ["HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY", "NO_PROXY"];
    let mut variables = cluster.pod_template.env.clone();
    variables.retain(|variable| NAMES.contains(&variable.name.to_uppercase().as_str()));
    variables
}

/// The volume with the key of an archive, how the agent mounts it, and the variable that names its file.
pub(super) fn encryption_key(key: &KeySecret) -> (Volume, VolumeMount, EnvVar) {
    let file = variable(
        "MAINSTAY_ENCRYPTION_KEY_FILE",
        format!("{KEY}/{}", KeySecret::KEY),
    );
    (secret(KEY_NAME, &key.name), key_mount(), file)
}

fn key_mount() -> VolumeMount {
    VolumeMount {
        name: KEY_NAME.to_owned(),
        mount_path: KEY.to_owned(),
        read_only: Some(true),
        ..VolumeMount::default()
    }
}

pub fn variable(name: &str, value: String) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value: Some(value),
        value_from: None,
    }
}

/// A volume with all keys of a Secret, readable for the pod's group.
pub fn secret(volume_name: &str, secret_name: &str) -> Volume {
    Volume {
        name: volume_name.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret_name.to_owned()),
            default_mode: Some(0o440),
            ..SecretVolumeSource::default()
        }),
        ..Volume::default()
    }
}
