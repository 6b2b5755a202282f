//! Where snapshots are stored, and the credentials to access them.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::archive::KeySecret;
use crate::name_schema::NameSchema;

/// Where a snapshot is stored. Set exactly one of `volume`, `s3`, `gcs` and `azure`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("[has(self.volume), has(self.s3), has(self.gcs), has(self.azure)].exists_one(given, given)")
    .message("a destination needs exactly one of volume, s3, gcs and azure"))]
#[serde(rename_all = "camelCase")]
pub struct Destination {
    /// A PersistentVolumeClaim of the same namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeDestination>,
    /// A bucket of Amazon S3, or of a store with the same API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Destination>,
    /// A bucket of Google Cloud Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<GcsDestination>,
    /// A container of Azure Blob Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<AzureDestination>,
    /// Service account of the same namespace for all pods that read or write the snapshot. Default: `default`. If it
    /// is linked to an identity of the cloud, a bucket needs no `credentialsSecret`. The member pods of a new cluster
    /// use this account only while they restore the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<NameSchema>")]
    pub service_account_name: Option<String>,
    /// URL of the HTTP proxy through which the pods reach the bucket, such as `http://proxy.example:3128`. Default: the
    /// variables `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` in `podTemplate.env` of the cluster. Use these for a proxy
    /// with a password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 8, max = 512), regex(pattern = "^https?://[^@/ ]+/?$"))]
    pub proxy: Option<String>,
    /// Encrypts every backup and archive that is stored here. Without this key, they cannot be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key_secret: Option<KeySecret>,
}

/// A folder of a PersistentVolumeClaim.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VolumeDestination {
    /// Name of the PersistentVolumeClaim.
    #[schemars(with = "NameSchema")]
    pub claim_name: String,
    /// Folder in the volume; its root if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub path: Option<String>,
}

/// A bucket of Amazon S3, or of a store with the same API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct S3Destination {
    /// Name of the bucket.
    #[schemars(length(min = 3, max = 63))]
    pub bucket: String,
    /// Prefix of the keys in the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub prefix: Option<String>,
    /// URL of the store, if it is not Amazon's, without the name of the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 8, max = 512), regex(pattern = "^https?://"))]
    pub endpoint: Option<String>,
    /// Region of the bucket; `us-east-1` if left out. Without a `credentialsSecret` the default is the region that
    /// AWS sets in the pod: the region of the Kubernetes cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub region: Option<String>,
    /// Where the name of the bucket is in a URL. Default: `Path`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addressing_style: Option<S3AddressingStyle>,
    /// The checksum that is sent with the data. A bucket with Object Lock demands one. Default: `SHA256`, but if the
    /// store refuses it, a snapshot is sent again without a checksum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<S3Checksum>,
    /// Secret with the keys `accessKeyID` and `secretAccessKey`, `sessionToken` if these are temporary, and `ca.crt`
    /// if the store's CA is private. If left out, the pod uses its own identity: IAM roles for service accounts, EKS
    /// Pod Identity or the role of the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::legacy::reference")]
    pub credentials_secret: Option<BucketSecret>,
}

/// Where the name of a bucket is in a URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum S3AddressingStyle {
    /// In the path: `https://store.example/bucket`.
    Path,
    /// In the host name: `https://bucket.store.example`.
    VirtualHosted,
}

/// The checksum of an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum S3Checksum {
    /// The header `x-amz-checksum-sha256`.
    #[serde(rename = "SHA256")]
    Sha256,
    /// No header.
    None,
}

/// A bucket of Google Cloud Storage.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GcsDestination {
    /// Name of the bucket.
    #[schemars(length(min = 3, max = 222))]
    pub bucket: String,
    /// Prefix of the names in the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub prefix: Option<String>,
    /// URL of the store, if it is not `https://storage.googleapis.com`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 8, max = 512), regex(pattern = "^https?://"))]
    pub endpoint: Option<String>,
    /// Secret with the key `key.json`: the key file of a Google service account. If left out, the pod uses its own
    /// identity: Workload Identity Federation for GKE or the service account of the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret: Option<BucketSecret>,
}

/// A container of Azure Blob Storage.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AzureDestination {
    /// Name of the storage account.
    #[schemars(length(min = 3, max = 24), regex(pattern = "^[a-z0-9]+$"))]
    pub account: String,
    /// Name of the container.
    #[schemars(length(min = 3, max = 63))]
    pub container: String,
    /// Prefix of the names in the container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub prefix: Option<String>,
    /// URL of the storage account, if it is not `https://<account>.blob.core.windows.net`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 8, max = 512), regex(pattern = "^https?://"))]
    pub endpoint: Option<String>,
    /// Secret with the key `accessKey` (an access key of the storage account) or `sasToken` (a shared access
    /// signature). If left out, the pod uses its own identity: Microsoft Entra Workload ID or the managed identity
    /// of the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret: Option<BucketSecret>,
}

/// A Secret of the same namespace with credentials of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketSecret {
    /// Name of the Secret.
    #[schemars(with = "NameSchema")]
    pub name: String,
}

impl S3Destination {
    pub const ACCESS_KEY_ID: &str = "accessKeyID";
    pub const SECRET_ACCESS_KEY: &str = "secretAccessKey";
    pub const SESSION_TOKEN: &str = "sessionToken";
}

impl GcsDestination {
    pub const KEY_FILE: &str = "key.json";
}

impl AzureDestination {
    pub const ACCESS_KEY: &str = "accessKey";
    pub const SAS_TOKEN: &str = "sasToken";
}

/// The credentials for a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Credentials<'a> {
    /// A Secret. `keys` has one list for each kind of credentials. The Secret must contain all keys of one list.
    Secret {
        name: &'a str,
        keys: &'static [&'static [&'static str]],
    },
    /// The identity that the cloud gives the pod.
    Pod,
}

impl Destination {
    /// This destination, with `key` unless it has a key of its own.
    pub fn or_key(&self, key: Option<&KeySecret>) -> Destination {
        Destination {
            encryption_key_secret: self.encryption_key_secret.as_ref().or(key).cloned(),
            ..self.clone()
        }
    }

    /// Whether both are in the same volume or bucket, in any folder.
    pub fn shares_storage_with(&self, other: &Destination) -> bool {
        self.storage() == other.storage()
    }

    /// Names a file or folder for people. It is the same for all spellings of its path, and with any credentials and keys.
    pub fn address(&self, name: &str) -> String {
        let (scheme, folder) = match self {
            Destination { s3: Some(s3), .. } => ("s3", &s3.prefix),
            Destination { gcs: Some(gcs), .. } => ("gs", &gcs.prefix),
            Destination {
                azure: Some(azure), ..
            } => ("az", &azure.prefix),
            Destination { volume, .. } => ("pvc", volume.as_ref().map_or(&None, |it| &it.path)),
        };
        let [names @ .., endpoint] = self.storage();
        let host = endpoint.map(|url| url.split_once("://").map_or(url, |(_, host)| host));
        let paths = host.into_iter().chain(names.into_iter().flatten());
        let paths = paths.chain(folder.as_deref()).chain([name]);
        let parts = paths.flat_map(|path| path.split('/'));
        let parts = Vec::from_iter(parts.filter(|part| !matches!(*part, "" | ".")));
        format!("{scheme}://{}", parts.join("/"))
    }

    fn storage(&self) -> [Option<&str>; 6] {
        [
            self.volume.as_ref().map(|volume| &*volume.claim_name),
            self.s3.as_ref().map(|s3| &*s3.bucket),
            self.gcs.as_ref().map(|gcs| &*gcs.bucket),
            self.azure.as_ref().map(|azure| &*azure.account),
            self.azure.as_ref().map(|azure| &*azure.container),
            self.endpoint().map(|url| url.trim_end_matches('/')),
        ]
    }

    /// The prefix of the names in the bucket.
    pub fn prefix(&self) -> Option<&str> {
        let s3 = self.s3.as_ref().and_then(|s3| s3.prefix.as_deref());
        let gcs = self.gcs.as_ref().and_then(|gcs| gcs.prefix.as_deref());
        let azure = self.azure.as_ref();
        s3.or(gcs)
            .or(azure.and_then(|azure| azure.prefix.as_deref()))
    }

    /// The URL of the store, if it is not the standard one of its cloud.
    pub fn endpoint(&self) -> Option<&str> {
        let s3 = self.s3.as_ref().map(|s3| &s3.endpoint);
        let gcs = self.gcs.as_ref().map(|gcs| &gcs.endpoint);
        let azure = self.azure.as_ref().map(|azure| &azure.endpoint);
        s3.or(gcs).or(azure)?.as_deref()
    }

    /// The credentials for the bucket; `None` for a volume.
    pub fn credentials(&self) -> Option<Credentials<'_>> {
        const S3: &[&[&str]] = &[&[
            S3Destination::ACCESS_KEY_ID,
            S3Destination::SECRET_ACCESS_KEY,
        ]];
        const GCS: &[&[&str]] = &[&[GcsDestination::KEY_FILE]];
        const AZURE: &[&[&str]] = &[
            &[AzureDestination::ACCESS_KEY],
            &[AzureDestination::SAS_TOKEN],
        ];
        let (secret, keys) = if let Some(s3) = &self.s3 {
            (&s3.credentials_secret, S3)
        } else if let Some(gcs) = &self.gcs {
            (&gcs.credentials_secret, GCS)
        } else {
            (&self.azure.as_ref()?.credentials_secret, AZURE)
        };
        Some(match secret {
            Some(BucketSecret { name }) => Credentials::Secret { name, keys },
            None => Credentials::Pod,
        })
    }
}
