//! A real etcd in a pod, whose data is migrated to a cluster.

use anyhow::{Context as _, Result};
use serde_json::json;

use crate::SHORT_TIMEOUT;
use crate::kubectl::{apply, get, kubectl, url_host, wait};

/// Only the owner of a snapshot file can read it, so it is written by the user of the members.
const USER: u32 = 65532;

/// An etcd with one member, in the pod with this name. Dropping it deletes the pod and its data.
pub struct Etcd(String);

impl Etcd {
    /// Starts it with the volume of the claim with the same name, which is for snapshots.
    pub fn start(name: &str) -> Result<Self> {
        apply(&json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "name": name },
            "spec": {
                "securityContext": { "runAsUser": USER, "runAsGroup": USER, "fsGroup": USER },
                "containers": [{
                    "name": "etcd",
                    "image": "lab/etcd:1",
                    "command": [
                        "etcd",
                        "--data-dir=/data/etcd",
                        "--listen-client-urls=http://0.0.0.0:2379",
                        "--advertise-client-urls=http://127.0.0.1:2379",
                    ],
                    "readinessProbe": { "httpGet": { "path": "/health", "port": 2379 }, "periodSeconds": 1 },
                    "volumeMounts": [
                        { "name": "data", "mountPath": "/data" },
                        { "name": "snapshots", "mountPath": "/snapshots" },
                    ],
                }],
                "volumes": [
                    { "name": "data", "emptyDir": {} },
                    { "name": "snapshots", "persistentVolumeClaim": { "claimName": name } },
                ],
            },
        }))?;
        let etcd = Self(name.to_owned());
        wait(&format!("pod/{name}"), "condition=Ready", SHORT_TIMEOUT)?;
        Ok(etcd)
    }

    /// Returns its URL for clients in pods.
    pub fn url(&self) -> Result<String> {
        let pod = get(&format!("pod/{}", self.0))?;
        let address = pod["status"]["podIP"].as_str().context("no address")?;
        Ok(format!("http://{}:2379", url_host(address)))
    }

    /// Returns the output of etcdctl in its pod.
    pub fn etcdctl(&self, arguments: &[&str]) -> Result<String> {
        kubectl(&[&["exec", &self.0, "--", "etcdctl"][..], arguments].concat())
    }

    /// Writes a snapshot to the file `name` on the claim's volume.
    pub fn save(&self, name: &str) -> Result<()> {
        let file = format!("/snapshots/{name}");
        self.etcdctl(&["snapshot", "save", &file]).map(drop)
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        // The lab deletes remaining objects when it is stopped.
        drop(kubectl(&[
            "delete",
            "pod",
            &self.0,
            "--now",
            "--wait=false",
        ]));
    }
}
