//! The types that say where a backup is written, and which backup is restored. Backups, schedules,
//! clusters and tasks all use them in their specs. The Secrets, claims and service accounts that
//! they name are in the namespace of that object. The doc comments on the types are the
//! descriptions in the CRDs.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Location where a backup is written.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[x_kube(
    validation = Rule::new("[has(self.s3), has(self.gcs), has(self.azure), has(self.claim)].filter(named, named).size() == 1")
        .message("name one place: s3, gcs, azure or claim"),
)]
#[serde(rename_all = "camelCase")]
pub struct Destination {
    /// A bucket of S3 or of a compatible service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<ObjectStore>,
    /// A bucket of Google Cloud Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<GoogleBucket>,
    /// A container of Azure Blob Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<AzureContainer>,
    /// A directory of a PersistentVolumeClaim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim: Option<ClaimDirectory>,
}

/// The backup to restore.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[x_kube(
    validation = Rule::new("[has(self.backupName), has(self.s3), has(self.gcs), has(self.azure), has(self.claim)]\
        .filter(named, named).size() == 1")
        .message("name one backup: backupName, s3, gcs, azure or claim"),
    validation = Rule::new("!has(self.newest) || !has(self.backupName)")
        .message("newest searches a location: name s3, gcs, azure or claim instead of backupName"),
    validation = Rule::new("!has(self.newest) || !has(self.until) || !has(self.until.revision)")
        .message("newest finds a backup by its time: name until.time instead of until.revision, or the file of a backup"),
)]
#[serde(rename_all = "camelCase")]
pub struct BackupSource {
    /// Name of a MetaStoreBackup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub backup_name: Option<String>,
    /// A file in a bucket: a backup of MetaStore or a snapshot of etcd. `path` names the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<ObjectStore>,
    /// A file in a bucket of Google Cloud Storage. `path` names the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<GoogleBucket>,
    /// A file in a container of Azure Blob Storage. `path` names the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<AzureContainer>,
    /// A file in a PersistentVolumeClaim. `path` names the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim: Option<ClaimDirectory>,
    /// Restores the newest backup of a cluster, even if all objects of Kubernetes are lost. `path`
    /// then names the directory in which its backups were written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest: Option<NewestBackup>,
    /// Number that is added to the revision, so that clients with a cache notice the restore. It is
    /// added to the backup's revision, or to the cluster's newest one if that is known and higher.
    /// 0 for none.
    #[serde(default = "default_revision_bump")]
    #[schemars(range(min = 0))]
    pub revision_bump: i64,
    /// Also restores the archived changes since the backup, up to this point in time; `{}` for all
    /// changes. None if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<RecoveryTarget>,
}

/// The backup to find in a directory. Each file contains the name of its cluster and its time.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NewestBackup {
    /// Name of the cluster that was backed up.
    #[schemars(length(min = 1, max = 40))]
    pub cluster_name: String,
    /// Namespace of the cluster that was backed up; that of this object if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub namespace: Option<String>,
    /// Ignores backups that were taken after this time, or after `until.time`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<Time>,
}

/// A recovery target after a backup.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[x_kube(validation = Rule::new("!has(self.time) || !has(self.revision)").message("name a time or a revision"))]
#[serde(rename_all = "camelCase")]
pub struct RecoveryTarget {
    /// Restores the changes that were received by this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,
    /// Restores the changes up to and including this revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub revision: Option<i64>,
}

/// A location in a bucket.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[x_kube(
    validation = Rule::new("has(self.credentialsSecretName) != has(self.serviceAccountName)")
        .message("name credentialsSecretName or serviceAccountName"),
    validation = Rule::new("!has(self.kmsKeyId) || (has(self.serverSideEncryption) && self.serverSideEncryption == 'aws:kms')")
        .message("kmsKeyId belongs to serverSideEncryption: aws:kms"),
)]
#[serde(rename_all = "camelCase")]
pub struct ObjectStore {
    /// Name of the bucket.
    #[schemars(length(min = 3, max = 63))]
    pub bucket: String,
    /// Directory or file in the bucket.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    pub path: String,
    /// Region of the bucket; that in the Secret or `us-east-1` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub region: Option<String>,
    /// URL of the service, unless it is that of Amazon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub endpoint: Option<String>,
    /// Secret with `ca.crt`: CA certificates that are trusted in addition to the public ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret_name: Option<String>,
    /// Whether the service expects the bucket in the host name instead of the path. `endpoint` does
    /// not contain the bucket in either case.
    #[serde(default)]
    pub virtual_hosted_style: bool,
    /// Server-side encryption; the bucket's default if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_side_encryption: Option<ServerSideEncryption>,
    /// ID or ARN of the key for `aws:kms`; the account's default key for S3 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2048))]
    pub kms_key_id: Option<String>,
    /// Secret with `accessKeyId` and `secretAccessKey`, or with variables as other tools write
    /// them: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`,
    /// `AWS_REGION`, `HTTPS_PROXY` and `NO_PROXY`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub credentials_secret_name: Option<String>,
    /// ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
}

/// Server-side encryption; the bucket's default if absent.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerSideEncryption {
    /// With keys of the service.
    #[serde(rename = "AES256")]
    Aes256,
    /// With a key of the cloud's key management service.
    #[serde(rename = "aws:kms")]
    Kms,
}

impl ServerSideEncryption {
    /// Returns the name in the S3 API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Aes256 => "AES256",
            Self::Kms => "aws:kms",
        }
    }
}

/// A location in a bucket of Google Cloud Storage.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[x_kube(
    validation = Rule::new("has(self.credentialsSecretName) != has(self.serviceAccountName)")
        .message("name credentialsSecretName or serviceAccountName"),
)]
#[serde(rename_all = "camelCase")]
pub struct GoogleBucket {
    /// Name of the bucket.
    #[schemars(length(min = 3, max = 222))]
    pub bucket: String,
    /// Directory or file in the bucket.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    pub path: String,
    /// Secret with `serviceAccountKey`, the JSON file of a service account's key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub credentials_secret_name: Option<String>,
    /// ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
}

/// A location in a container of Azure Blob Storage.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[x_kube(
    validation = Rule::new("has(self.credentialsSecretName) != has(self.serviceAccountName)")
        .message("name credentialsSecretName or serviceAccountName"),
)]
#[serde(rename_all = "camelCase")]
pub struct AzureContainer {
    /// Name of the storage account.
    #[schemars(length(min = 3, max = 24))]
    pub account: String,
    /// Name of the container.
    #[schemars(length(min = 3, max = 63))]
    pub container: String,
    /// Directory or file in the container.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    pub path: String,
    /// URL of the account, unless it is in the global Azure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub endpoint: Option<String>,
    /// Secret with `accountKey`, an access key of the account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub credentials_secret_name: Option<String>,
    /// ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
}

/// A location in a PersistentVolumeClaim.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ClaimDirectory {
    /// Name of the claim.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Directory or file in its volume.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    #[x_kube(validation = Rule::new("!self.startsWith('/') && !self.split('/').exists(part, part == '..')")
        .message("a path within the volume, without .."))]
    pub path: String,
}

pub(crate) fn default_revision_bump() -> i64 {
    1_000_000_000
}
