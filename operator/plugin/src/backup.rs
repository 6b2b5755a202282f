//! `kubectl mainstay backup` and `restore`: they create resources for the operator.

mod archive;
mod authority;
mod replace;
mod restore;
mod separate;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use jiff::Timestamp;
use kube::api::PostParams;
use kube::runtime::wait::await_condition;
use kube::{Api, Resource, ResourceExt};
use mainstay_cli::{Usage, stdio};
use mainstay_operator_api::archive::KeySecret;
use mainstay_operator_api::backup::{
    AzureDestination, BackupPhase, BucketSecret, Destination, GcsDestination, MainstayBackupSpec,
    MainstayBackupStatus, S3Destination, VolumeDestination,
};
use mainstay_operator_api::storage::Retention;
use mainstay_operator_api::{MainstayBackup, MainstayBackupSchedule};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Target;
pub use restore::{Restore, restore};

/// Options that conflict with all bucket options. (`requires = "bucket"` is not enough: clap ignores it if another option
/// excludes `--bucket`.)
const OTHER_DESTINATIONS: [&str; 2] = ["claim", "schedule"];

/// The destination is exactly one of `--claim`, `--bucket` and `--schedule`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("destination").required(true).args(["claim", "bucket", "schedule"]))]
pub struct Backup {
    /// Name of the MainstayCluster.
    cluster: String,
    /// Name of the MainstayBackup. Default: the name of the cluster, followed by the current time.
    #[arg(long)]
    name: Option<String>,
    /// PersistentVolumeClaim for the snapshot.
    #[arg(long)]
    claim: Option<String>,
    /// Directory in the claim, or prefix in the bucket.
    #[arg(long, conflicts_with = "schedule")]
    path: Option<String>,
    /// Bucket for the snapshot. With `--provider azure`, a container.
    #[arg(long)]
    bucket: Option<String>,
    /// Provider of the bucket.
    #[arg(long, conflicts_with_all = OTHER_DESTINATIONS, value_enum)]
    provider: Option<Provider>,
    /// Azure storage account of the container.
    #[arg(long, conflicts_with_all = OTHER_DESTINATIONS, required_if_eq("provider", "azure"))]
    account: Option<String>,
    /// Secret with the credentials for the bucket. Default: the identity of the pod.
    #[arg(long, conflicts_with_all = OTHER_DESTINATIONS)]
    credentials: Option<String>,
    /// Service account for the pods that read and write the snapshot.
    #[arg(long, conflicts_with = "schedule")]
    service_account: Option<String>,
    /// Secret whose entry `key` encrypts the snapshot. Default: that of the cluster's schedule in this claim or bucket.
    #[arg(long, conflicts_with = "schedule")]
    encryption_key_secret: Option<String>,
    /// URL of the object storage service. Default: the standard URL of the provider.
    #[arg(long, conflicts_with_all = OTHER_DESTINATIONS)]
    endpoint: Option<String>,
    /// Region of an S3 bucket.
    #[arg(long, conflicts_with_all = OTHER_DESTINATIONS)]
    region: Option<String>,
    /// Use the destination of this MainstayBackupSchedule.
    #[arg(long)]
    schedule: Option<String>,
    /// Delete the snapshot file when the MainstayBackup is deleted.
    #[arg(long)]
    delete_file: bool,
    /// Wait until the backup is verified. Fails if the backup fails.
    #[arg(long)]
    wait: bool,
    /// Timeout for `--wait`, in seconds.
    #[arg(
        long,
        default_value_t = 3600,
        requires = "wait",
        conflicts_with = "dry_run"
    )]
    timeout: u64,
    /// Prints the resource instead of creating it.
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
}

/// The provider of a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
enum Provider {
    /// Amazon S3, or a store with the same API.
    #[default]
    S3,
    /// Google Cloud Storage.
    Gcs,
    /// Azure Blob Storage.
    Azure,
}

impl Backup {
    fn check_provider(&self) -> Result<()> {
        let provider = self.provider.unwrap_or_default();
        ensure!(
            self.region.is_none() || provider == Provider::S3,
            Usage::new("--region is only for --provider s3")
        );
        ensure!(
            self.account.is_none() || provider == Provider::Azure,
            Usage::new("--account needs --provider azure")
        );
        Ok(())
    }

    /// `None` if the destination comes from a schedule.
    fn destination(&self) -> Option<Destination> {
        let mut destination = match (&self.claim, &self.bucket) {
            (Some(claim), _) => Destination {
                volume: Some(VolumeDestination {
                    claim_name: claim.clone(),
                    path: self.path.clone(),
                }),
                ..Destination::default()
            },
            (None, Some(bucket)) => self.in_bucket(bucket.clone()),
            (None, None) => return None,
        };
        destination.service_account_name = self.service_account.clone();
        let key = self.encryption_key_secret.clone();
        destination.encryption_key_secret = key.map(|name| KeySecret { name });
        Some(destination)
    }

    fn in_bucket(&self, bucket: String) -> Destination {
        let (prefix, endpoint) = (self.path.clone(), self.endpoint.clone());
        let credentials_secret = self.credentials.clone().map(|name| BucketSecret { name });
        let mut destination = Destination::default();
        match self.provider.unwrap_or_default() {
            Provider::S3 => {
                destination.s3 = Some(S3Destination {
                    bucket,
                    prefix,
                    endpoint,
                    region: self.region.clone(),
                    credentials_secret,
                    ..S3Destination::default()
                });
            }
            Provider::Gcs => {
                destination.gcs = Some(GcsDestination {
                    bucket,
                    prefix,
                    endpoint,
                    credentials_secret,
                });
            }
            Provider::Azure => {
                destination.azure = Some(AzureDestination {
                    account: self.account.clone().unwrap_or_default(),
                    container: bucket,
                    prefix,
                    endpoint,
                    credentials_secret,
                });
            }
        }
        destination
    }

    fn resource(&self, destination: Destination, now: Timestamp) -> MainstayBackup {
        let time = now.strftime("%Y%m%d-%H%M%S");
        let name = self.name.clone();
        let name = name.unwrap_or_else(|| format!("{}-{time}", self.cluster));
        let spec = MainstayBackupSpec {
            cluster: self.cluster.clone(),
            destination,
            when_deleted: match self.delete_file {
                true => Retention::Delete,
                false => Retention::Retain,
            },
            pod_template: None,
        };
        MainstayBackup::new(&name, spec)
    }
}

pub async fn run(target: &Target, arguments: &Backup) -> Result<()> {
    arguments.check_provider()?;
    target.cluster(&arguments.cluster).await?;
    let (destination, pod_template) = match (arguments.destination(), &arguments.schedule) {
        (Some(destination), _) => (destination, None),
        (None, Some(schedule)) => {
            let schedule: MainstayBackupSchedule = target.get(schedule).await?;
            (
                schedule.spec.destination_with_key(),
                schedule.spec.pod_template,
            )
        }
        (None, None) => bail!("no destination is given"),
    };
    let mut backup = arguments.resource(destination, Timestamp::now());
    backup.spec.pod_template = pod_template;
    if !create(target, &backup, arguments.dry_run).await? {
        return Ok(());
    }
    let name = backup.name_any();
    if !arguments.wait {
        println!(
            "To follow the backup: kubectl -n {} get mainstaybackup {name} --watch",
            target.namespace
        );
        return Ok(());
    }
    let limit = Duration::from_secs(arguments.timeout);
    let result = tokio::time::timeout(limit, wait_until_finished(target, &name)).await;
    let status = result.with_context(|| {
        format!("timeout after {limit:?}: the backup {name} is still running")
    })??;
    println!("{}", outcome(&name, &status)?);
    // The condition says so if the file is from an earlier backup with this name.
    for note in status.conditions.iter().filter(|it| !it.message.is_empty()) {
        println!("{}", note.message);
    }
    Ok(())
}

/// Waits until the backup has completed or failed, and returns its status.
async fn wait_until_finished(target: &Target, name: &str) -> Result<MainstayBackupStatus> {
    let api: Api<MainstayBackup> = Api::namespaced(target.client.clone(), &target.namespace);
    let has_ended = |backup: Option<&MainstayBackup>| {
        backup.is_none_or(|backup| {
            let phase = backup.status.as_ref().and_then(|status| status.phase);
            matches!(phase, Some(BackupPhase::Complete | BackupPhase::Failed))
        })
    };
    let backup = await_condition(api, name, has_ended).await;
    let backup = backup.context("cannot watch the backup")?;
    let backup = backup.with_context(|| format!("the backup {name} was deleted"))?;
    Ok(backup.status.unwrap_or_default())
}

/// Describes the result. Returns an error if the backup has failed.
fn outcome(name: &str, status: &MainstayBackupStatus) -> Result<String> {
    if status.phase == Some(BackupPhase::Failed) {
        let message = status.message.as_deref().unwrap_or("no reason is given");
        bail!("the backup {name} has failed: {message}");
    }
    let stores = status.stores.filter(|count| *count > 0);
    let stores = stores.map_or(String::new(), |count| format!(" and {count} other stores"));
    Ok(format!(
        "The backup {name} is complete and verified: revision {}, {} keys{stores}, {} bytes",
        status.revision.unwrap_or_default(),
        status.keys.unwrap_or_default(),
        status.bytes.unwrap_or_default(),
    ))
}

fn read_text(path: &Path, flag: &'static str) -> Result<String> {
    Ok(std::io::read_to_string(stdio::open(path, flag)?)?)
}

/// Creates or prints the object. Returns whether it was created.
async fn create<K>(target: &Target, object: &K, dry_run: bool) -> Result<bool>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + DeserializeOwned
        + Serialize,
{
    if dry_run {
        print!(
            "{}",
            mainstay_cli::yaml::write(&serde_json::to_value(object)?)
        );
        return Ok(false);
    }
    let (kind, name) = (K::kind(&()), object.name_any());
    let api: Api<K> = Api::namespaced(target.client.clone(), &target.namespace);
    let created = api.create(&PostParams::default(), object).await;
    created.with_context(|| format!("cannot create {kind} {name}"))?;
    println!("created {kind} {name} in {}", target.namespace);
    Ok(true)
}

#[cfg(test)]
mod tests;
