//! The cluster of a case.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::kubectl::{apply, find, get, kubectl, node_address, wait};
use crate::{SHORT_TIMEOUT, wait_until};

const START_TIMEOUT: Duration = Duration::from_secs(300);

/// A MetaStoreCluster that can be reached from outside. Dropping it deletes it, with its volumes.
pub struct Cluster {
    pub(crate) name: String,
}

impl Cluster {
    /// Creates a cluster that can be reached from outside; `spec` has further fields. Fails if another case has a cluster of this name.
    pub fn create(name: &str, spec: Value) -> Result<Self> {
        let existing = find(&format!("metastorecluster/{name}"))?;
        ensure!(existing.is_none(), "another case has created {name}");
        apply(&Self::manifest("v1beta1", name, &spec)?)?;
        Ok(Self::applied(name))
    }

    /// Creates a cluster in the same way, and waits until it has settled.
    pub fn start(name: &str, spec: Value) -> Result<Self> {
        let members = u32::try_from(spec["replicas"].as_u64().unwrap_or(3))?;
        let cluster = Self::create(name, spec)?;
        cluster.wait_until_settled(members, START_TIMEOUT)?;
        Ok(cluster)
    }

    /// Returns a cluster whose manifest the case applies itself.
    pub fn applied(name: &str) -> Self {
        Self {
            name: name.to_owned(),
        }
    }

    /// Returns the manifest of a cluster that can be reached from outside, in this version of the custom resources; `spec` has further
    /// fields.
    pub fn manifest(api_version: &str, name: &str, spec: &Value) -> Result<Value> {
        let mut full_spec = json!({
            "version": env!("CARGO_PKG_VERSION"),
            "storage": { "size": "1Gi", "retention": "Delete" },
            "clientService": { "type": "NodePort" },
            "tls": { "extraSans": [node_address()?] },
        });
        for (field, value) in spec.as_object().into_iter().flatten() {
            full_spec[field] = value.clone();
        }
        Ok(json!({
            "apiVersion": format!("metastore.io/{api_version}"),
            "kind": "MetaStoreCluster",
            "metadata": { "name": name },
            "spec": full_spec,
        }))
    }

    /// Returns its name, which is also that of its StatefulSet and of its client service.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the name of a member and of its pod.
    pub fn member(&self, ordinal: u32) -> String {
        format!("{}-{ordinal}", self.name)
    }

    /// Returns the object with its status.
    pub fn object(&self) -> Result<Value> {
        get(&format!("metastorecluster/{}", self.name))
    }

    /// Returns the IDs of the members in the status, by member name.
    pub fn members(&self) -> Result<BTreeMap<String, String>> {
        let object = self.object()?;
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let members = object["status"]["members"].as_array().into_iter().flatten();
        members
            .map(|member| text(&member["name"]).zip(text(&member["id"])))
            .collect::<Option<_>>()
            .with_context(|| format!("members without an id: {}", object["status"]["members"]))
    }

    /// Returns the ordinal of the first of three members that is not the leader.
    pub fn follower(&self) -> Result<u32> {
        let leader = self.object()?["status"]["leader"].clone();
        let follower = (0..3).find(|ordinal| leader != self.member(*ordinal).as_str());
        follower.context("no follower")
    }

    /// Returns the UID and the restart count of each member's pod. They change if a member restarts.
    pub fn runs(&self, members: u32) -> Result<Vec<(Value, Value)>> {
        let pods = (0..members).map(|ordinal| get(&format!("pod/{}", self.member(ordinal))));
        let run = |pod: Value| {
            let restarts = &pod["status"]["containerStatuses"][0]["restartCount"];
            (pod["metadata"]["uid"].clone(), restarts.clone())
        };
        pods.map(|pod| pod.map(run)).collect()
    }

    /// Changes the number of members with `kubectl scale`.
    pub fn scale(&self, members: u32) -> Result<()> {
        let object = format!("metastorecluster/{}", self.name);
        kubectl(&["scale", &object, &format!("--replicas={members}")]).map(drop)
    }

    /// Changes fields of the spec, and waits until the operator has observed the change.
    pub fn change(&self, spec: &Value) -> Result<()> {
        let object = format!("metastorecluster/{}", self.name);
        let patch = json!({ "spec": spec }).to_string();
        kubectl(&["patch", &object, "--type=merge", "--patch", &patch])?;
        self.wait_until_observed()
    }

    pub fn wait_until_observed(&self) -> Result<()> {
        let generation = &self.object()?["metadata"]["generation"];
        let condition = format!("jsonpath={{.status.observedGeneration}}={generation}");
        self.wait_for(&condition, SHORT_TIMEOUT)
    }

    /// Like [`wait`], but the error describes the current state.
    pub fn wait_for(&self, condition: &str, timeout: Duration) -> Result<()> {
        let object = format!("metastorecluster/{}", self.name);
        wait(&object, condition, timeout)
            .with_context(|| format!("{object} is not {condition}:\n{}", self.description()))
    }

    /// Waits until all members are ready and the operator has nothing to do.
    pub fn wait_until_settled(&self, members: u32, timeout: Duration) -> Result<()> {
        let ready = format!("{members}/{members}");
        let expected = [
            ("UpToDate", "True"),
            ("Progressing", "False"),
            ("Available", "True"),
        ];
        wait_until(&format!("a settled {}", self.name), timeout, || {
            self.wait_for(&format!("jsonpath={{.status.ready}}={ready}"), timeout)?;
            for (type_, value) in expected {
                self.wait_for(&format!("condition={type_}={value}"), timeout)?;
            }
            // Each of them also holds at some time during an operation, so one status must have all.
            let status = self.object()?["status"].take();
            let are_met = expected.iter().all(|(type_, value)| {
                let mut conditions = status["conditions"].as_array().into_iter().flatten();
                conditions.any(|actual| actual["type"] == *type_ && actual["status"] == *value)
            });
            Ok((are_met && status["ready"] == ready).then_some(()))
        })
    }

    /// Returns the value of a key, as soon as a client can read it.
    pub fn read(&self, key: &str, timeout: Duration) -> Result<String> {
        wait_until("a client that reads", timeout, || {
            Ok(self.etcdctl(&["get", key, "--print-value-only"]).ok())
        })
    }

    /// Returns the information that is needed first after a failure.
    pub fn description(&self) -> String {
        let label = format!("--selector=metastore.io/cluster={}", self.name);
        let operator = "--selector=app.kubernetes.io/name=metastore-operator";
        let commands: [&[&str]; 4] = [
            &["describe", "metastorecluster", &self.name],
            &["get", "pods", &label, "--output=wide"],
            &[
                "logs",
                &label,
                "--all-containers",
                "--prefix",
                "--tail=20",
                "--ignore-errors",
            ],
            &["logs", operator, "--tail=40"],
        ];
        let outputs =
            commands.map(|arguments| kubectl(arguments).unwrap_or_else(|error| error.to_string()));
        outputs.join("\n")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::env::var_os("E2E_KEEP").is_some() {
            return;
        }
        // The lab deletes remaining objects when it is stopped.
        drop(kubectl(&[
            "delete",
            "metastorecluster",
            &self.name,
            "--wait=false",
        ]));
    }
}
