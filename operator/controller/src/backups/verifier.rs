//! Chooses the image and the volume with which a job restores a snapshot.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use mainstay_operator_act::labels::PRODUCT;
use mainstay_operator_act::render::ClusterInfo;
use mainstay_operator_api::storage::BackupSize;
use mainstay_operator_api::{MainstayBackup, MainstayCluster, MainstayClusterSpec};

use super::job::Verifier;
use super::scratch;
use crate::reconciler::context::Context;

/// Backups of a deleted cluster are verified with default settings.
pub async fn choose(
    context: &Context,
    backup: &MainstayBackup,
    cluster: Option<&MainstayCluster>,
) -> Verifier {
    let (namespace, name) = (backup.namespace().unwrap_or_default(), &backup.spec.cluster);
    let mut spec = cluster
        .map(|cluster| cluster.spec.clone())
        .unwrap_or_default();
    let status = cluster
        .and_then(|cluster| cluster.status.clone())
        .unwrap_or_default();
    // The spec can name a version that was refused, or an image that does not exist. So use what the members run.
    if let Some(running) = status.version.filter(|running| *running != spec.version) {
        (spec.version, spec.image.digest) = (running, None);
    }
    let leader_image = image_of(context, &namespace, status.leader).await;
    let size = backup.status.as_ref().and_then(|status| status.size());
    let space = size.map_or_else(|| spec.restore_space(), BackupSize::space);
    Verifier {
        server_image: before_policies(leader_image, image(context, &spec)),
        scratch: scratch::volume(&context.client, &namespace, name, &spec, space).await,
        space,
    }
}

/// The server's image in this spec.
pub fn image(context: &Context, spec: &MainstayClusterSpec) -> String {
    let info = ClusterInfo {
        name: "",
        namespace: "",
        uid: "",
        annotations: &BTreeMap::new(),
        spec,
        settings: &context.settings,
    };
    info.image()
}

/// A policy can put a registry before the image of each pod, and would do so again for the job.
fn before_policies(of_leader: Option<String>, of_spec: String) -> String {
    let has_prefix = |image: &String| {
        image
            .strip_suffix(&of_spec)
            .is_some_and(|prefix| prefix.ends_with('/'))
    };
    of_leader
        .filter(|image| !has_prefix(image))
        .unwrap_or(of_spec)
}

async fn image_of(context: &Context, namespace: &str, member: Option<String>) -> Option<String> {
    let pod = context.api::<Pod>(Some(namespace)).get(&member?).await;
    let mut containers = pod.ok()?.spec?.containers.into_iter();
    containers
        .find(|container| container.name == PRODUCT)?
        .image
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_job_gets_the_image_of_the_leader_without_the_prefix_of_a_policy() {
        for (of_leader, expected) in [
            (None, "db/store:2"),
            (Some("mirror.example/db/store:2"), "db/store:2"),
            (Some("db/store:1"), "db/store:1"),
            (Some("my-db/store:2"), "my-db/store:2"),
        ] {
            assert_eq!(
                before_policies(of_leader.map(str::to_owned), "db/store:2".to_owned()),
                expected
            );
        }
    }
}
