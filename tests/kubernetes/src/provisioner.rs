//! The volume provisioner of the node. It runs as a separate program on the node, and creates,
//! expands and deletes persistent volumes for claims.
//!
//! It handles every StorageClass whose provisioner is [`PROVISIONER`]. The node has two such classes:
//! - A volume of [`CLASS`] is a directory without a size limit. Expanding it changes only the
//!   capacity that Kubernetes reports.
//! - A volume of [`SIZED_CLASS`] is a tmpfs with the requested size, so it can become full.
//!
//! Claims for raw block devices stay pending.

mod step;
mod tmpfs;

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::runtime::{WatchStreamExt, reflector, watcher};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use crate::folder::{Folder, create_folder};
use crate::kubectl;
use crate::node_config::Program;
use step::Step;

/// The default StorageClass of the node.
pub const CLASS: &str = "mainstay-local";
pub const PROVISIONER: &str = "mainstay.dev/local";
/// The StorageClass with a size limit.
pub const SIZED_CLASS: &str = "mainstay-sized";
/// How long the provisioner waits after an error before it checks all claims and volumes again. A change of a
/// claim or volume ends the wait early.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The command line of the provisioner.
pub(crate) fn program(folder: &Folder) -> Result<Program> {
    let executable = std::env::current_exe().context("the path of this program is unknown")?;
    let arguments = format!("provisioner\n{}", folder.path().display());
    Ok(Program::new("provisioner", &executable).arguments(&arguments))
}

pub(crate) fn storage_classes() -> [Value; 2] {
    [(CLASS, "true"), (SIZED_CLASS, "false")].map(|(name, is_default)| {
        json!({
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {
                "name": name,
                "annotations": {"storageclass.kubernetes.io/is-default-class": is_default},
            },
            "provisioner": PROVISIONER,
            "allowVolumeExpansion": true,
            "reclaimPolicy": "Delete",
            "volumeBindingMode": "Immediate",
        })
    })
}

struct Provisioner {
    client: Client,
    volumes: Api<PersistentVolume>,
    /// Contains the directories of the volumes.
    folder: PathBuf,
}

/// Runs the provisioner for the node in `folder`.
#[tokio::main(flavor = "current_thread")]
pub async fn run(folder: &Folder) -> Result<()> {
    let client = kubectl::client(&folder.kubeconfig()).await?;
    let (claims, claim_writer) = reflector::store::<PersistentVolumeClaim>();
    let (volumes, volume_writer) = reflector::store::<PersistentVolume>();
    let claim_events = watcher(Api::all(client.clone()), watcher::Config::default())
        .default_backoff()
        .reflect(claim_writer)
        .map(|event| event.map(drop));
    let volume_events = watcher(Api::all(client.clone()), watcher::Config::default())
        .default_backoff()
        .reflect(volume_writer)
        .map(|event| event.map(drop));
    let mut events = pin!(stream::select(claim_events, volume_events));
    let provisioner = Provisioner {
        volumes: Api::all(client.clone()),
        client,
        folder: folder.volumes(),
    };
    let mut failed = false;
    loop {
        let event = if failed {
            tokio::time::timeout(RETRY_DELAY, events.next()).await.ok()
        } else {
            Some(events.next().await)
        };
        match event {
            Some(None) => return Ok(()),
            Some(Some(Err(error))) => println!("watch: {error}"),
            Some(Some(Ok(()))) | None => {}
        }
        failed = false;
        for step in step::steps(&claims.state(), &volumes.state()) {
            if let Err(error) = provisioner.perform(&step).await {
                println!("{step}: {error:#}");
                failed = true;
            }
        }
    }
}

impl Provisioner {
    async fn perform(&self, step: &Step) -> Result<()> {
        match step {
            Step::Provision(claim) => self.provision(claim).await,
            Step::Expand {
                volume,
                namespace,
                claim,
                size,
            } => self.expand(volume, namespace, claim, size).await,
            Step::Delete(volume) => self.delete(volume).await,
        }
    }

    /// Creates the directory, then a PersistentVolume that is bound to the claim.
    async fn provision(&self, claim: &PersistentVolumeClaim) -> Result<()> {
        let spec = claim.spec.as_ref().context("the claim has no spec")?;
        let name = step::volume_name(claim);
        let class_name = spec.storage_class_name.clone().unwrap_or_default();
        let class: StorageClass = Api::all(self.client.clone()).get(&class_name).await?;
        let path = self.folder.join(&name);
        create_directory(&path)?;
        if class_name == SIZED_CLASS {
            tmpfs::mount(&path, &step::requested_size(claim).unwrap_or_default())?;
        }
        let volume: PersistentVolume = serde_json::from_value(json!({
            "metadata": {
                "name": name,
                "annotations": {step::PROVISIONED_BY: PROVISIONER},
            },
            "spec": {
                "capacity": {"storage": step::requested_size(claim)},
                "accessModes": spec.access_modes,
                "storageClassName": class_name,
                "persistentVolumeReclaimPolicy": class.reclaim_policy.as_deref().unwrap_or("Delete"),
                "hostPath": {"path": path, "type": "Directory"},
                "claimRef": {
                    "apiVersion": "v1",
                    "kind": "PersistentVolumeClaim",
                    "namespace": claim.namespace(),
                    "name": claim.name_any(),
                    "uid": claim.uid(),
                },
            },
        }))?;
        match self.volumes.create(&PostParams::default(), &volume).await {
            // The volume exists already, but the watch has not delivered it yet.
            Err(kube::Error::Api(status)) if status.code == 409 => {}
            result => result.map(|_| println!("created {name}"))?,
        }
        Ok(())
    }

    async fn expand(&self, volume: &str, namespace: &str, claim: &str, size: &str) -> Result<()> {
        tmpfs::expand(&self.folder.join(volume), size)?;
        let parameters = PatchParams::default();
        let patch = Patch::Merge(json!({"spec": {"capacity": {"storage": size}}}));
        self.volumes.patch(volume, &parameters, &patch).await?;
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), namespace);
        let patch = Patch::Merge(json!({"status": {"capacity": {"storage": size}}}));
        claims.patch_status(claim, &parameters, &patch).await?;
        println!("expanded {volume} to {size}");
        Ok(())
    }

    /// Deletes the directory, then the PersistentVolume. If the deletion is interrupted, the
    /// PersistentVolume still exists, so the provisioner repeats the deletion.
    async fn delete(&self, name: &str) -> Result<()> {
        let path = self.folder.join(name);
        if path.exists() {
            tmpfs::unmount(&path)?;
            std::fs::remove_dir_all(&path)
                .with_context(|| format!("cannot remove {}", path.display()))?;
        }
        match self.volumes.delete(name, &DeleteParams::default()).await {
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            result => result.map(|_| println!("deleted {name}"))?,
        }
        Ok(())
    }
}

/// Creates a directory that every user may write to, because the kubelet does not apply `fsGroup` to
/// hostPath volumes.
fn create_directory(path: &Path) -> Result<()> {
    create_folder(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o777))
        .with_context(|| format!("cannot change the permissions of {}", path.display()))
}
