//! Further nodes of the lab, with zones and local volumes (`lab/worker.sh`). Cases that need them are marked with `#[ignore]`.

use std::cell::RefCell;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::kubectl::{apply, find, get, kubectl, wait};
use crate::node::{lab, volume_path};
use crate::{SHORT_TIMEOUT, wait_until};

/// Nodes that run only the pods that ask for them. Dropping it deletes them, so it is declared before their cluster.
pub struct Pool {
    name: String,
    workers: RefCell<Vec<Worker>>,
}

impl Pool {
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            workers: RefCell::default(),
        }
    }

    /// Starts a node, and waits until it accepts pods.
    pub fn add(&self, zone: &str) -> Result<Worker> {
        let mut workers = self.workers.borrow_mut();
        let worker = Worker(format!("worker-{}-{}", self.name, workers.len()));
        workers.push(worker.clone());
        lab("worker.sh", &["add", worker.name(), &self.name, zone])?;
        // Kubernetes removes the taint `not-ready` a moment after the node has become ready.
        wait_until("a node with only the pool's taint", SHORT_TIMEOUT, || {
            let taints = get(&worker.object())?["spec"]["taints"]
                .as_array()
                .map(Vec::len);
            Ok((taints == Some(1)).then_some(()))
        })?;
        Ok(worker)
    }

    /// Starts a node for each entry.
    pub fn add_all(&self, zones: &[&str]) -> Result<Vec<Worker>> {
        zones.iter().map(|zone| self.add(zone)).collect()
    }

    /// Returns a destination for the backups of a cluster that all nodes of this pool can mount, and that outlasts them.
    pub fn shared_destination(&self, cluster: &Cluster) -> Result<Value> {
        let path = format!("{}-shared", volume_path(&cluster.member(0))?);
        let name = path.rsplit('/').next().unwrap_or_default();
        lab("node.sh", &["mkdir", &path])?;
        let (modes, size) = (["ReadWriteMany"], json!({ "storage": "1Gi" }));
        let in_pool = json!({ "key": "pool", "operator": "In", "values": [self.name] });
        apply(&json!({
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": { "name": name },
            "spec": {
                "accessModes": modes,
                "capacity": size,
                "local": { "path": path },
                "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [in_pool] }] } },
            },
        }))?;
        apply(&json!({
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": { "name": name },
            "spec": { "accessModes": modes, "resources": { "requests": size }, "storageClassName": "", "volumeName": name },
        }))?;
        Ok(json!({ "claim": { "name": name } }))
    }

    /// Adds to the `scheduling` of a cluster that its members run in this pool.
    pub fn scheduling(&self, mut scheduling: Value) -> Value {
        scheduling["nodeSelector"] = json!({ "pool": self.name });
        scheduling["tolerations"] = json!([{ "key": "pool", "value": self.name }]);
        scheduling
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        for worker in self.workers.get_mut().iter() {
            let node = find(&worker.object());
            if let Err(error) = node.and_then(|node| node.map_or(Ok(()), |_| worker.delete())) {
                eprintln!("failed to delete {}: {error}", worker.name());
            }
        }
    }
}

/// A node of a pool.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Worker(String);

impl Worker {
    pub fn of_pod(name: &str) -> Result<Self> {
        let pod = get(&format!("pod/{name}"))?;
        let node = pod["spec"]["nodeName"].as_str();
        Ok(Self(
            node.with_context(|| format!("{name} has no node"))?
                .to_owned(),
        ))
    }

    pub fn name(&self) -> &str {
        &self.0
    }

    /// Kills all its processes without a last packet.
    pub fn power_off(&self) -> Result<()> {
        self.control("off")
    }

    pub fn power_on(&self) -> Result<()> {
        self.control("on")
    }

    /// Drops all its packets while it keeps running.
    pub fn cut_off(&self) -> Result<()> {
        self.control("cut")
    }

    pub fn reconnect(&self) -> Result<()> {
        self.control("heal")
    }

    /// Powers it off, and deletes its Node and the data of its volumes.
    pub fn delete(&self) -> Result<()> {
        self.control("delete")
    }

    /// Powers it off and deletes its Node, as a cloud controller does for a stopped machine. Its files remain.
    pub fn deregister(&self) -> Result<()> {
        self.power_off()?;
        kubectl(&["delete", &self.object()]).map(drop)
    }

    /// Starts it again under its name, without the directories of its volumes.
    pub fn reinstall(&self) -> Result<()> {
        self.power_off()?;
        self.control("erase")?;
        self.power_on()
    }

    /// Creates a local volume on it, in a storage class without a provisioner.
    pub fn add_hand_made_volume(&self, class: &str) -> Result<()> {
        apply(&json!({
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": { "name": class },
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
        }))?;
        let path = lab("worker.sh", &["disk", self.name()])?;
        let on_node =
            json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": [self.name()] });
        apply(&json!({
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": { "name": self.name() },
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "capacity": { "storage": "1Gi" },
                "storageClassName": class,
                "local": { "path": path.trim() },
                "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [on_node] }] } },
            },
        }))
    }

    pub fn cordon(&self) -> Result<()> {
        kubectl(&["cordon", self.name()]).map(drop)
    }

    pub fn uncordon(&self) -> Result<()> {
        kubectl(&["uncordon", self.name()]).map(drop)
    }

    /// Evicts its pods as soon as their disruption budgets allow it.
    pub fn drain(&self) -> Result<()> {
        kubectl(&[
            "drain",
            self.name(),
            "--delete-emptydir-data",
            "--timeout=300s",
        ])
        .map(drop)
    }

    /// Waits until Kubernetes misses its heartbeats.
    pub fn wait_until_not_ready(&self) -> Result<()> {
        wait(&self.object(), "condition=Ready=Unknown", 2 * SHORT_TIMEOUT)
    }

    fn object(&self) -> String {
        format!("node/{}", self.0)
    }

    fn control(&self, command: &str) -> Result<()> {
        lab("worker.sh", &[command, self.name()]).map(drop)
    }
}
