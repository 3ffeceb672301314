//! The controllers and the scheduler of Kubernetes with simulated nodes, and deployments whose pods are replaced.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use metastore_apiserver_tests::{ApiServer, Kubectl};
use metastore_harness::Process;

const NODES: usize = 50;
const DEPLOYMENTS: usize = 10;
const PODS_PER_DEPLOYMENT: usize = 30;
/// The benchmark of Kubernetes uses the same objects.
const TEMPLATES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../benches/kubernetes");

pub(crate) struct ControlPlane {
    kubectl: Kubectl,
    processes: [Process; 3],
}

impl ControlPlane {
    /// Starts the programs with their logs in `directory`, and waits until all pods run.
    pub(crate) async fn start(apiserver: &ApiServer, directory: &Path) -> Result<Self> {
        let flags = ["--leader-elect=false", "--secure-port=0"].map(String::from);
        let processes = [
            spawn("kube-controller-manager", &flags, apiserver, directory)?,
            spawn("kube-scheduler", &flags, apiserver, directory)?,
            spawn("kwok", &kwok_flags()?, apiserver, directory)?,
        ];
        let kubectl = apiserver.kubectl()?;
        let create = ["create", "--filename=-"];
        kubectl.with_input(&create, &objects()?).await?;
        let mut control_plane = Self { kubectl, processes };
        control_plane.wait_for_pods().await?;
        Ok(control_plane)
    }

    /// Starts to replace the pods of one deployment. Two images alternate, so the number of ReplicaSets does not grow.
    pub(crate) async fn roll_out(&self, round: usize) -> Result<()> {
        let deployment = format!("deployment/app-{}", round % DEPLOYMENTS);
        let patch_version = 1 - round / DEPLOYMENTS % 2;
        let image = format!("server=registry.example/shop/server:1.0.{patch_version}");
        let arguments = ["set", "image", &deployment, &image];
        self.kubectl.run(&arguments).await.map(drop)
    }

    /// Changes all pods. Unlike a kubelet, KWOK repeats an update that has failed in the store only after such a change.
    pub(crate) async fn touch_pods(&self, round: usize) -> Result<()> {
        let annotation = format!("round={round}");
        let arguments = ["annotate", "pods", "--all", "--overwrite", &annotation];
        // kubectl goes on, and then fails, if a pod was deleted meanwhile.
        self.kubectl.try_with_input(&arguments, "").await.map(drop)
    }

    /// Waits until all pods run their newest image. Fails if a program has exited.
    pub(crate) async fn wait_for_pods(&mut self) -> Result<()> {
        for process in &mut self.processes {
            ensure!(process.is_running(), "exited: {}", process.tail(20));
        }
        let Err(error) = self
            .kubectl
            .run(&["rollout", "status", "deployments"])
            .await
        else {
            return Ok(());
        };
        let objects = self.kubectl.run(&["get", "deployments,pods"]).await?;
        Err(error.context(objects))
    }
}

fn programs() -> Result<PathBuf> {
    let directory = env::var_os("METASTORE_LAB_PROGRAMS").map(PathBuf::from);
    directory.context("METASTORE_LAB_PROGRAMS is unset: run endurance.sh")
}

fn spawn(name: &str, flags: &[String], apiserver: &ApiServer, logs: &Path) -> Result<Process> {
    let mut command = Command::new(programs()?.join(name));
    command.arg("--kubeconfig").arg(apiserver.kubeconfig());
    Process::spawn(name, command.args(flags), &logs.join(format!("{name}.log")))
}

fn kwok_flags() -> Result<Vec<String>> {
    let mut files = vec![Path::new(TEMPLATES).join("kwok.yaml")];
    for entry in fs::read_dir(programs()?.join("definitions/kwok"))? {
        files.push(entry?.path());
    }
    files.retain(|file| file.extension().is_some_and(|text| text == "yaml"));
    let flag = |file: &PathBuf| format!("--config={}", file.display());
    Ok(files.iter().map(flag).collect())
}

/// Returns the manifests of all nodes and deployments.
fn objects() -> Result<String> {
    let node = fs::read_to_string(format!("{TEMPLATES}/node.yaml"))?.replace("ZONE", "a");
    let deployment = fs::read_to_string(format!("{TEMPLATES}/deployment.yaml"))?
        .replace("REPLICAS", &PODS_PER_DEPLOYMENT.to_string());
    let nodes = (0..NODES).map(|number| node.replace("NAME", &format!("node-{number}")));
    let deployments =
        (0..DEPLOYMENTS).map(|number| deployment.replace("NAME", &format!("app-{number}")));
    Ok(nodes.chain(deployments).collect())
}
