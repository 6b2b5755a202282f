//! The volume provisioner of the node. It runs as a separate program on the node, and creates,
//! expands and deletes persistent volumes for claims.
//!
//! It handles every StorageClass whose provisioner is [`PROVISIONER`]. The node has two such classes:
//! - A volume of [`CLASS`] is a directory without a size limit. Expanding it changes only the
//!   capacity that Kubernetes reports.
//! - A volume of [`SIZED_CLASS`] is a tmpfs with the requested size, so it can become full.
//!
//! A cluster with workers has three classes. Their volumes are directories without a size limit:
//! - A volume of [`LOCAL_CLASS`] is on the disk of one worker.
//! - A volume of [`ZONAL_CLASS`] belongs to a zone. The provisioner attaches it, and a CSI plugin mounts it.
//! - A volume of [`CLASS`] can be used on all nodes at once, like a network file system.
//!
//! Claims for raw block devices stay pending.

pub(crate) mod placement;
mod step;
mod tmpfs;

use std::fmt::Debug;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::{Stream, StreamExt, stream};
use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::api::storage::v1::{StorageClass, VolumeAttachment};
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::runtime::{WatchStreamExt, reflector, watcher};
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::folder::{Folder, create_folder, remove_folder};
use crate::kubectl;
use crate::node_config::Program;
use crate::operator::cluster::merge;
use placement::Placement;
use step::Step;

/// The default StorageClass of the node.
pub const CLASS: &str = "mainstay-local";
pub const PROVISIONER: &str = "mainstay.dev/local";
/// The StorageClass with a size limit.
pub const SIZED_CLASS: &str = "mainstay-sized";
pub const LOCAL_CLASS: &str = "local";
/// The default StorageClass of a cluster with workers.
pub const ZONAL_CLASS: &str = "zonal";
pub const CSI_DRIVER: &str = "zonal.mainstay.dev";
/// The scheduler sets this annotation on a claim that waits for its first pod.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// How long the provisioner waits after an error before it checks all claims and volumes again. A change of a
/// claim or volume ends the wait early.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The command line of the provisioner.
pub(crate) fn program(folder: &Folder) -> Result<Program> {
    let executable = std::env::current_exe().context("the path of this program is unknown")?;
    let arguments = format!("provisioner\n{}", folder.path().display());
    Ok(Program::new("provisioner", &executable).arguments(&arguments))
}

/// The StorageClasses of a cluster, and the driver that they need.
pub(crate) fn objects(has_workers: bool) -> Vec<Value> {
    if !has_workers {
        return vec![class(CLASS, true, None), class(SIZED_CLASS, false, None)];
    }
    let driver = json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "CSIDriver",
        "metadata": {"name": CSI_DRIVER},
        "spec": {"attachRequired": true, "fsGroupPolicy": "File"},
    });
    vec![
        driver,
        class(ZONAL_CLASS, true, Some(placement::IN_ZONE)),
        class(LOCAL_CLASS, false, Some(placement::ON_NODE)),
        class(CLASS, false, None),
    ]
}

fn class(name: &str, is_default: bool, placement: Option<&str>) -> Value {
    let mut class = json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {
            "name": name,
            "annotations": {"storageclass.kubernetes.io/is-default-class": is_default.to_string()},
        },
        "provisioner": PROVISIONER,
        "allowVolumeExpansion": true,
        "reclaimPolicy": "Delete",
        "volumeBindingMode": "Immediate",
    });
    if let Some(placement) = placement {
        class["parameters"] = json!({placement::PARAMETER: placement});
        class["volumeBindingMode"] = json!("WaitForFirstConsumer");
    }
    class
}

struct Provisioner {
    client: Client,
    volumes: Api<PersistentVolume>,
    cluster: Folder,
}

/// Runs the provisioner for the node in `folder`.
#[tokio::main(flavor = "current_thread")]
pub async fn run(folder: &Folder) -> Result<()> {
    let client = kubectl::client(&folder.kubeconfig()).await?;
    let (claims, claim_events) = follow(&client);
    let (volumes, volume_events) = follow(&client);
    let (attachments, attachment_events) = follow(&client);
    let events = stream::select(claim_events, volume_events);
    let mut events = pin!(stream::select(events, attachment_events));
    let provisioner = Provisioner {
        volumes: Api::all(client.clone()),
        client,
        cluster: folder.clone(),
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
        for step in step::steps(&claims.state(), &volumes.state(), &attachments.state()) {
            if let Err(error) = provisioner.perform(&step).await {
                println!("{step}: {error:#}");
                failed = true;
            }
        }
    }
}

/// The current objects of one kind, and the stream that must be polled to keep them current.
fn follow<K>(
    client: &Client,
) -> (
    reflector::Store<K>,
    impl Stream<Item = watcher::Result<()>> + use<K>,
)
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let (store, writer) = reflector::store();
    let events = watcher(Api::all(client.clone()), watcher::Config::default());
    let events = events.default_backoff().reflect(writer);
    (store, events.map(|event| event.map(drop)))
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
            Step::Attach(attachment) => self.attach(attachment).await,
            Step::Delete(volume) => self.delete(volume).await,
        }
    }

    /// Creates the directory, then a PersistentVolume that is bound to the claim.
    async fn provision(&self, claim: &PersistentVolumeClaim) -> Result<()> {
        let spec = claim.spec.as_ref().context("the claim has no spec")?;
        let name = step::volume_name(claim);
        let class_name = spec.storage_class_name.clone().unwrap_or_default();
        let class: StorageClass = Api::all(self.client.clone()).get(&class_name).await?;
        let selected_node = claim.annotations().get(SELECTED_NODE).map(String::as_str);
        let nodes: Api<Node> = Api::all(self.client.clone());
        if let Some(node) = selected_node
            && nodes.get_opt(node).await?.is_none()
        {
            return self.reschedule(claim).await;
        }
        let placement = Placement::of(&class, selected_node)?;
        let path = placement.directory(&self.cluster, &name)?;
        create_directory(&path)?;
        if class_name == SIZED_CLASS {
            tmpfs::mount(&path, &step::requested_size(claim).unwrap_or_default())?;
        }
        let mut volume = json!({
            "metadata": {
                "name": name,
                "annotations": {step::PROVISIONED_BY: PROVISIONER},
            },
            "spec": {
                "capacity": {"storage": step::requested_size(claim)},
                "accessModes": spec.access_modes,
                "storageClassName": class_name,
                "persistentVolumeReclaimPolicy": class.reclaim_policy.as_deref().unwrap_or("Delete"),
                "claimRef": {
                    "apiVersion": "v1",
                    "kind": "PersistentVolumeClaim",
                    "namespace": claim.namespace(),
                    "name": claim.name_any(),
                    "uid": claim.uid(),
                },
            },
        });
        merge(&mut volume["spec"], &placement.spec(&name, &path));
        let volume: PersistentVolume = serde_json::from_value(volume)?;
        match self.volumes.create(&PostParams::default(), &volume).await {
            // The volume exists already, but the watch has not delivered it yet.
            Err(kube::Error::Api(status)) if status.code == 409 => {}
            result => result.map(|_| println!("created {name}"))?,
        }
        Ok(())
    }

    /// Lets the scheduler choose another node for a claim.
    async fn reschedule(&self, claim: &PersistentVolumeClaim) -> Result<()> {
        let namespace = claim.namespace().unwrap_or_default();
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), &namespace);
        let patch = Patch::Merge(json!({"metadata": {"annotations": {SELECTED_NODE: null}}}));
        claims
            .patch(&claim.name_any(), &PatchParams::default(), &patch)
            .await?;
        Ok(())
    }

    /// Each node can already reach the directory, so only the status changes. To detach the volume, Kubernetes
    /// deletes the VolumeAttachment.
    async fn attach(&self, name: &str) -> Result<()> {
        let attachments: Api<VolumeAttachment> = Api::all(self.client.clone());
        let patch = Patch::Merge(json!({"status": {"attached": true}}));
        attachments
            .patch_status(name, &PatchParams::default(), &patch)
            .await?;
        Ok(())
    }

    async fn expand(&self, volume: &str, namespace: &str, claim: &str, size: &str) -> Result<()> {
        tmpfs::expand(&self.cluster.volumes().join(volume), size)?;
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
        // The watch can lag behind a change of the reclaim policy.
        let Some(volume) = self
            .volumes
            .get_opt(name)
            .await?
            .filter(step::must_be_deleted)
        else {
            return Ok(());
        };
        let path = placement::directory_of(&self.cluster, &volume);
        tmpfs::unmount(&path)?;
        remove_folder(&path)?;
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
