//! Finds the archive that a new cluster restores, and checks the key of an archive.

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client};
use mainstay_operator_api::MainstayBackupSchedule;
use mainstay_operator_api::archive::{self, ArchiveSource, KeySecret};
use mainstay_operator_api::bootstrap::SnapshotRef;

use crate::problems;

/// `from` is the folder of the archive, if the spec names it. The error says what is missing and what to do.
pub(crate) async fn find(
    client: &Client,
    namespace: &str,
    from: Option<&SnapshotRef>,
    source: &ArchiveSource,
) -> Result<SnapshotRef, String> {
    let mut source = source.clone();
    let (mut at, path) = match from {
        Some(from) => (from.at.clone(), from.path.clone()),
        None => {
            let name = source.schedule.take().unwrap_or_default();
            let api: Api<MainstayBackupSchedule> = Api::namespaced(client.clone(), namespace);
            let found = api.get_opt(&name).await;
            let found = found
                .map_err(|error| format!("cannot read MainstayBackupSchedule {name}: {error}"))?;
            let missing = || {
                format!(
                    "MainstayBackupSchedule {name} does not exist: create it, or name the folder of its archive in restoreFrom.from"
                )
            };
            let MainstayBackupSchedule { spec, status, .. } = found.ok_or_else(missing)?;
            let archiver = status.and_then(|status| status.archive).unwrap_or_default();
            if archiver.holds_last_writes && source.time.is_none() && source.revision.is_none() {
                return Err(format!(
                    "the archiver of MainstayBackupSchedule {name} has not stored the last writes yet; its condition Archiving says why. To give them up, suspend the schedule"
                ));
            }
            let path = archive::path(namespace, &spec.cluster);
            (spec.destination_with_key(), path)
        }
    };
    // The pod mounts one key.
    let key = at.encryption_key_secret.take();
    source.encryption_key_secret = source.encryption_key_secret.or(key);
    read_key(client, namespace, source.encryption_key_secret.as_ref()).await?;
    Ok(SnapshotRef {
        at,
        path,
        archive: Some(source),
        for_one_node: false,
    })
}

/// A pod that mounts a missing Secret would never start.
pub async fn read_key(
    client: &Client,
    namespace: &str,
    key: Option<&KeySecret>,
) -> Result<Option<Vec<u8>>, String> {
    let Some(KeySecret { name }) = key else {
        return Ok(None);
    };
    let secret = Api::<Secret>::namespaced(client.clone(), namespace)
        .get_opt(name)
        .await;
    let secret = secret.map_err(|error| format!("cannot read Secret {name}: {error}"))?;
    let name = format!("{name} with the encryption key");
    match problems::missing_keys(secret.as_ref(), &name, &[KeySecret::KEY]) {
        Some(problem) => Err(problem),
        None => Ok(secret.and_then(|secret| Some(secret.data?.remove(KeySecret::KEY)?.0))),
    }
}
