//! Finds the backup that a new cluster restores. Also checks that the restore has all the objects that it needs.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::{Api, Client, ResourceExt};
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_api::archive::ArchiveSource;
use mainstay_operator_api::backup::{BackupPhase, Credentials, Destination, MainstayBackup};
use mainstay_operator_api::bootstrap::{RestoreSource, SnapshotRef};
use mainstay_operator_api::storage::BackupSize;
use mainstay_operator_plan::observed::{Backup, RestoreView};

use crate::{archive, placement, problems};

/// Finds the backup in `spec.bootstrap.restoreFrom`.
pub(crate) async fn read(client: &Client, cluster: &MainstayCluster) -> RestoreView {
    let bootstrap = cluster.spec.bootstrap.as_ref();
    let Some(source) = bootstrap.and_then(|bootstrap| bootstrap.restore_from.as_ref()) else {
        return RestoreView::None;
    };
    let namespace = cluster.namespace().unwrap_or_default();
    match find(client, &namespace, source).await {
        Ok(backup) => RestoreView::Ready(backup),
        Err(reason) => RestoreView::Missing(reason),
    }
}

/// A backup, and what its resource says about it.
struct Found {
    snapshot: SnapshotRef,
    size: Option<BackupSize>,
}

/// The location in the result is a [`SnapshotRef`] as JSON. The error says what is missing and what to do.
async fn find(client: &Client, namespace: &str, source: &RestoreSource) -> Result<Backup, String> {
    let found = match (&source.from, &source.archive) {
        (from, Some(target)) => Found {
            snapshot: archive::find(client, namespace, from.as_ref(), target).await?,
            size: None,
        },
        (Some(from), None) => Found {
            snapshot: from.clone(),
            size: None,
        },
        (None, None) => {
            let name = source.backup.as_deref().unwrap_or_default();
            snapshot_of_backup(client, namespace, name).await?
        }
    };
    let claim = check_destination(client, namespace, &found.snapshot.at).await?;
    let snapshot = SnapshotRef {
        for_one_node: claim.as_ref().is_some_and(placement::is_for_one_node),
        ..found.snapshot
    };
    let is_whole = snapshot.archive.as_ref().is_none_or(is_newest_state);
    Ok(Backup {
        location: serde_json::to_string(&snapshot).map_err(|error| error.to_string())?,
        address: is_whole.then(|| snapshot.at.address(&snapshot.path)),
        bytes: (found.size).map(|size| size.file.saturating_add(size.restored)),
        on_volume: claim.is_some(),
    })
}

fn is_newest_state(target: &ArchiveSource) -> bool {
    target.time.is_none() && target.revision.is_none() && target.timeline.is_none()
}

async fn snapshot_of_backup(client: &Client, namespace: &str, name: &str) -> Result<Found, String> {
    let api: Api<MainstayBackup> = Api::namespaced(client.clone(), namespace);
    let backup = match api.get_opt(name).await {
        Ok(Some(backup)) => backup,
        Ok(None) => return Err(format!("MainstayBackup {name} does not exist: create it")),
        Err(error) => return Err(format!("cannot read MainstayBackup {name}: {error}")),
    };
    let at = backup.destination_with_key();
    let status = backup.status.unwrap_or_default();
    let size = status.size();
    match (status.phase, status.path) {
        (Some(BackupPhase::Complete), Some(path)) => Ok(Found {
            snapshot: SnapshotRef {
                at,
                path,
                archive: None,
                for_one_node: false,
            },
            size,
        }),
        (Some(BackupPhase::Failed), _) => Err(format!(
            "MainstayBackup {name} failed and has no snapshot: set another backup in spec.bootstrap.restoreFrom"
        )),
        _ => Err(format!("MainstayBackup {name} is not complete yet")),
    }
}

/// Checks that the volume claim and the Secrets of a destination exist. The error says what is missing and what to do.
/// A pod that mounts a missing object would never start, and it would give no reason. Returns the claim, if it has one.
pub async fn check_destination(
    client: &Client,
    namespace: &str,
    destination: &Destination,
) -> Result<Option<PersistentVolumeClaim>, String> {
    let key = destination.encryption_key_secret.as_ref();
    archive::read_key(client, namespace, key).await?;
    if let Some(volume) = &destination.volume {
        let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
        let name = &volume.claim_name;
        return match api.get_opt(name).await {
            Ok(Some(claim)) => Ok(Some(claim)),
            Ok(None) => Err(format!(
                "PersistentVolumeClaim {name} of the destination does not exist: create it"
            )),
            Err(error) => Err(format!("cannot read PersistentVolumeClaim {name}: {error}")),
        };
    }
    let Some(credentials) = destination.credentials() else {
        return Err("the destination has neither a volume nor a bucket".to_owned());
    };
    let Credentials::Secret { name, keys } = credentials else {
        return Ok(None);
    };
    let api: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let secret = api.get_opt(name).await;
    let secret = secret.map_err(|error| format!("cannot read Secret {name}: {error}"))?;
    match secret_problem(secret.as_ref(), name, keys) {
        None => Ok(None),
        Some(message) => Err(message),
    }
}

/// What a bucket's Secret lacks. `None` if it has all keys of at least one list in `keys`.
fn secret_problem(secret: Option<&Secret>, name: &str, keys: &[&[&str]]) -> Option<String> {
    let name = format!("{name} with the credentials of the bucket");
    let missing_keys = |keys: &&[&str]| problems::missing_keys(secret, &name, keys);
    let missing: Option<Vec<String>> = keys.iter().map(missing_keys).collect();
    missing.map(|messages| messages.join("; or: "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_secret_needs_one_complete_list_of_keys() {
        let secret = |keys: &[&str]| -> Secret {
            let data = keys.iter().map(|key| ((*key).to_owned(), "eA==".into()));
            let data: serde_json::Map<_, _> = data.collect();
            serde_json::from_value(json!({"data": data})).unwrap()
        };
        let problem = |destination: serde_json::Value, secret: Option<&Secret>| {
            let destination: Destination = serde_json::from_value(destination).unwrap();
            match destination.credentials() {
                Some(Credentials::Secret { name, keys }) => secret_problem(secret, name, keys),
                other => panic!("{other:?}"),
            }
        };
        let secret_ref = json!({"name": "store"});
        let azure = json!({"account": "acc", "container": "all", "credentialsSecret": secret_ref});
        let azure = json!({"azure": azure});
        for key in ["accessKey", "sasToken"] {
            assert_eq!(problem(azure.clone(), Some(&secret(&[key]))), None, "{key}");
        }
        let message = problem(azure, Some(&secret(&["other"]))).unwrap();
        assert!(
            message.contains("accessKey") && message.contains("sasToken"),
            "{message}"
        );
        let s3 = json!({"s3": {"bucket": "all", "credentialsSecret": secret_ref}});
        let message = problem(s3.clone(), Some(&secret(&["accessKeyID"]))).unwrap();
        assert!(message.contains("has no secretAccessKey"), "{message}");
        assert!(problem(s3, None).unwrap().contains("does not exist"));
    }
}
