//! Collects what the pod of a Job needs to access a backup file in a bucket or on a claim:
//! arguments, credentials, mounts and volumes. The builders of the Jobs start from
//! [`backup_access`], add what else their containers need, and turn the result into a pod.

use metastore_crd::Destination;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::backup::location;
use crate::hash::short_hash;

/// Working directory of a container. It needs as much space as the backup, and twice as much to
/// start a restored member.
const SCRATCH_DIR: &str = "/scratch";
/// Mount path of a claim with backups.
const BACKUP_MOUNT: &str = "/backups";
/// Mount path of the CA certificates for a bucket's endpoint.
const CA_MOUNT: &str = "/etc/metastore/authorities";

/// What the pod of a Job needs to access a backup file.
#[derive(Default)]
pub(super) struct BackupAccess {
    pub(super) arguments: Vec<String>,
    pub(super) env: Vec<Value>,
    /// Secrets whose keys become environment variables, unless `env` has the same names.
    pub(super) env_from: Vec<Value>,
    pub(super) mounts: Vec<Value>,
    pub(super) volumes: Vec<Value>,
    /// Hash of the name of the claim with backups, if there is one. It becomes a label, by which
    /// the pods that use the same claim are scheduled on the same node.
    pub(super) claim: Option<String>,
    /// Service account whose cloud identity the pod uses, if requested.
    pub(super) account: Option<String>,
}

impl BackupAccess {
    /// Adds access to a file in a bucket. `secret` has the credentials, and `keys` maps environment
    /// variables to the keys of that Secret. The Secret can instead have keys that are named like
    /// the variables, which is how other tools write it. Without a Secret the pod uses the cloud
    /// identity of the service account `account`.
    fn add_bucket(
        &mut self,
        file: &Destination,
        secret: &Option<String>,
        account: &Option<String>,
        keys: &[(&str, &str)],
    ) {
        self.add_option("place", Some(&location(file)));
        let Some(secret) = secret else {
            self.arguments.push("--own-identity".into());
            self.account.clone_from(account);
            return;
        };

        // This reference is not optional, so the pod waits until the Secret exists. The single keys
        // below are optional, because the Secret may use the names of the variables instead.
        self.env_from
            .push(json!({ "secretRef": { "name": secret } }));
        for (variable, key) in keys {
            let from = json!({ "secretKeyRef": { "name": secret, "key": key, "optional": true } });
            self.env
                .push(json!({ "name": variable, "valueFrom": from }));
        }
    }

    /// Trusts the CA certificates in a Secret in addition to the usual ones.
    fn add_trusted_cas(&mut self, secret: &str) {
        self.add_option("authorities", Some(&format!("{CA_MOUNT}/ca.crt")));
        self.mount_secret("authorities", CA_MOUNT, secret);
    }

    pub(super) fn mount_secret(&mut self, volume: &str, path: &str, secret: &str) {
        let mount = json!({ "name": volume, "mountPath": path, "readOnly": true });
        self.mounts.push(mount);
        let secret = json!({ "secretName": secret, "defaultMode": 0o440 });
        self.volumes
            .push(json!({ "name": volume, "secret": secret }));
    }

    pub(super) fn mount_claim(&mut self, volume: &str, path: &str, claim: &str) {
        self.mounts
            .push(json!({ "name": volume, "mountPath": path }));
        let claim = json!({ "claimName": claim });
        self.volumes
            .push(json!({ "name": volume, "persistentVolumeClaim": claim }));
    }

    /// Tells `metastore-archive` that the backup has no change archive, so that the credentials
    /// need no permission to list the bucket. This is an environment variable, because an older
    /// image of the members would reject an unknown argument.
    pub(super) fn declare_no_changes(&mut self) {
        self.env
            .push(json!({ "name": "METASTORE_WITHOUT_CHANGES", "value": "true" }));
    }

    fn add_option(&mut self, name: &str, value: Option<&str>) {
        let value = value.map(|value| format!("--{name}={value}"));
        self.arguments.extend(value);
    }
}

/// Returns what a pod needs to access this file or directory.
pub(super) fn backup_access(file: &Destination) -> BackupAccess {
    let mut access = BackupAccess {
        mounts: vec![json!({ "name": "scratch", "mountPath": SCRATCH_DIR })],
        volumes: vec![json!({ "name": "scratch", "emptyDir": {} })],
        ..BackupAccess::default()
    };

    if let Some(store) = &file.s3 {
        let keys = [
            ("AWS_ACCESS_KEY_ID", "accessKeyId"),
            ("AWS_SECRET_ACCESS_KEY", "secretAccessKey"),
        ];
        access.add_bucket(
            file,
            &store.credentials_secret_name,
            &store.service_account_name,
            &keys,
        );
        access.add_option("region", store.region.as_deref());
        access.add_option("endpoint", store.endpoint.as_deref());
        if let Some(secret) = &store.ca_secret_name {
            access.add_trusted_cas(secret);
        }
        if store.virtual_hosted_style {
            access.arguments.push("--virtual-hosted-style".into());
        }
        let encryption = store
            .server_side_encryption
            .map(|algorithm| algorithm.name());
        access.add_option("encryption", encryption);
        access.add_option("kms-key", store.kms_key_id.as_deref());
    }

    if let Some(store) = &file.gcs {
        let key = ("GOOGLE_SERVICE_ACCOUNT_KEY", "serviceAccountKey");
        access.add_bucket(
            file,
            &store.credentials_secret_name,
            &store.service_account_name,
            &[key],
        );
    }

    if let Some(store) = &file.azure {
        let key = ("AZURE_STORAGE_ACCOUNT_KEY", "accountKey");
        access.add_bucket(
            file,
            &store.credentials_secret_name,
            &store.service_account_name,
            &[key],
        );
        access.add_option("endpoint", store.endpoint.as_deref());
    }

    if let Some(claim) = &file.claim {
        access.claim = Some(short_hash(Sha256::new_with_prefix(&claim.name)));
        access.add_option("place", Some(&format!("{BACKUP_MOUNT}/{}", claim.path)));
        access.mount_claim("backups", BACKUP_MOUNT, &claim.name);
    }

    access
}
