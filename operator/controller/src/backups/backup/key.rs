//! A backup that names no key must not lie unencrypted beside the encrypted data of its cluster.

use kube::api::ListParams;
use mainstay_operator_api::MainstayBackupSchedule;
use mainstay_operator_api::archive::KeySecret;
use mainstay_operator_api::backup::MainstayBackupSpec;

use super::BackupReconciler;
use crate::backups::error::Error;
use crate::reconciler::watches::list_readable;

impl BackupReconciler<'_> {
    /// Writes the key of a schedule into the status of a backup that has not started. Returns whether it has changed the status.
    pub async fn adopt_key(&self) -> Result<bool, Error> {
        let (spec, mut status) = (&self.backup.spec, self.status());
        if status.started_at.is_some() || spec.destination.encryption_key_secret.is_some() {
            return Ok(false);
        }
        let schedules = list_readable(&self.api(), &ListParams::default()).await;
        let schedules = schedules.map_err(Error::api("the schedules cannot be read"))?;
        let key = key_of_schedule(spec, &schedules.items);
        if key.is_none() || key == status.encryption_key_secret {
            return Ok(false);
        }
        status.encryption_key_secret = key;
        self.write_status(status).await.map(|()| true)
    }
}

fn key_of_schedule(
    backup: &MainstayBackupSpec,
    schedules: &[MainstayBackupSchedule],
) -> Option<KeySecret> {
    let specs = schedules.iter().map(|schedule| &schedule.spec);
    specs
        .filter(|spec| spec.cluster == backup.cluster)
        .filter(|spec| spec.destination.shares_storage_with(&backup.destination))
        .find_map(|spec| spec.destination_with_key().encryption_key_secret)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn a_backup_gets_the_key_of_its_clusters_data_in_the_same_volume_or_bucket() {
        let schedule = |destination: Value, continuous: Value| {
            let spec = json!({"cluster": "db", "schedule": "@daily", "destination": destination, "continuous": continuous});
            from_value(json!({"metadata": {}, "spec": spec})).unwrap()
        };
        let claim = |name: &str| json!({"volume": {"claimName": name}});
        let schedules = [
            schedule(claim("plain"), json!({})),
            schedule(
                claim("secret"),
                json!({"encryptionKeySecret": {"name": "a"}}),
            ),
            schedule(
                json!({"s3": {"bucket": "all"}, "encryptionKeySecret": {"name": "b"}}),
                Value::Null,
            ),
        ];
        for (cluster, destination, expected) in [
            ("db", claim("secret"), Some("a")),
            (
                "db",
                json!({"s3": {"bucket": "all", "prefix": "manual"}}),
                Some("b"),
            ),
            ("db", json!({"gcs": {"bucket": "all"}}), None),
            ("db", claim("plain"), None),
            ("other", claim("secret"), None),
        ] {
            let backup = from_value(json!({"cluster": cluster, "destination": destination}));
            let key = key_of_schedule(&backup.unwrap(), &schedules);
            assert_eq!(
                key.map(|key| key.name).as_deref(),
                expected,
                "{destination}"
            );
        }
    }
}
