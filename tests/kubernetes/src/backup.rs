//! Creates backups, and reads the data of a cluster to compare them after a restore.

use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::kubectl::{apply, get, wait};

const BACKUP_TIMEOUT: Duration = Duration::from_secs(300);

impl Cluster {
    /// Creates a backup, waits until it is verified, and returns its status.
    pub fn back_up(&self, name: &str, destination: &Value) -> Result<Value> {
        apply(&json!({
            "apiVersion": "metastore.io/v1alpha1",
            "kind": "MetaStoreBackup",
            "metadata": { "name": name },
            "spec": { "clusterName": self.name, "destination": destination },
        }))?;
        let object = format!("metastorebackup/{name}");
        let verified = wait(&object, "condition=Verified", BACKUP_TIMEOUT);
        let status = get(&object)?["status"].clone();
        verified.with_context(|| format!("{object} is {status:#}"))?;
        Ok(status)
    }

    /// Returns all keys and their values, as etcdctl prints them.
    pub fn content(&self) -> Result<String> {
        self.etcdctl(&["get", "", "--from-key"])
    }

    pub fn revision(&self) -> Result<i64> {
        let response = self.etcdctl(&["get", "none", "--write-out=json"])?;
        let response: Value = serde_json::from_str(&response)?;
        let revision = response["header"]["revision"].as_i64();
        revision.with_context(|| format!("no revision in {response}"))
    }
}

/// Creates a PersistentVolumeClaim for backups.
pub fn claim(name: &str) -> Result<()> {
    apply(&json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": { "name": name },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    }))
}
