//! What the container that fetches a backup needs in addition, if it makes the backup from an archive.

use k8s_openapi::api::core::v1::PodSpec;
use mainstay_operator_api::archive::ArchiveSource;
use mainstay_operator_plan::record::RESTORE_CONTAINER;

use super::destination::encryption_key;

pub(super) fn add(pod: &mut PodSpec, source: &ArchiveSource) {
    let mut containers = pod.init_containers.iter_mut().flatten();
    let Some(fetch) = containers.find(|container| container.name == RESTORE_CONTAINER) else {
        return;
    };
    fetch.args.get_or_insert_default().extend(flags(source));
    // The agent cannot write a termination message if it refuses a flag.
    fetch.termination_message_policy = Some("FallbackToLogsOnError".to_owned());
    if let Some((volume, mount, file)) = source.encryption_key_secret.as_ref().map(encryption_key) {
        pod.volumes.get_or_insert_default().push(volume);
        fetch.volume_mounts.get_or_insert_default().push(mount);
        fetch.env.get_or_insert_default().push(file);
    }
}

/// The flags of `agent fetch` that select the state to restore.
pub fn flags(source: &ArchiveSource) -> Vec<String> {
    let flags = [
        Some("--archive".to_owned()),
        source.time.as_ref().map(|time| format!("--time={time}")),
        source
            .revision
            .map(|revision| format!("--revision={revision}")),
        source
            .timeline
            .as_ref()
            .map(|id| format!("--timeline={id}")),
        source
            .accept_older_users
            .then(|| "--accept-older-users".to_owned()),
        source
            .accept_older_stores
            .then(|| "--accept-older-stores".to_owned()),
    ];
    let left_out = source
        .without_stores
        .iter()
        .map(|name| format!("--without-store={name}"));
    flags.into_iter().flatten().chain(left_out).collect()
}
