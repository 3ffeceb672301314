//! A Kubernetes without nodes, as processes on the loopback address, with backups of its store. It
//! is independent of the lab, because its cases restart it and change its keys.

mod api_server;
mod killer;
mod kms;
mod process;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{SHORT_TIMEOUT, wait_until};
pub use api_server::{ApiServer, Key};
use process::{Process, free_port, output_of};

/// The controllers that delete or create objects of the cases.
const CONTROLLERS: &str = "namespace,garbagecollector,deployment,replicaset,statefulset,job,cronjob,\
    serviceaccount,serviceaccount-token,root-ca-cert-publisher,resourcequota,endpoint,endpointslice,\
    persistentvolume-binder,pvc-protection,pv-protection";

#[derive(Clone, Copy, PartialEq)]
pub enum Store {
    /// A member with `--backup-dir`.
    MetaStore,
    /// etcd with `metastore backup`.
    Etcd,
}

/// The fields are in the order in which their processes stop.
pub struct LoopbackCluster {
    controllers: Option<Process>,
    pub live: ApiServer,
    store: Vec<Process>,
    endpoint: String,
    directory: TempDir,
}

/// A second API server with its own store.
pub struct SecondServer {
    pub server: ApiServer,
    _store: Vec<Process>,
}

impl LoopbackCluster {
    pub fn start(store: Store, key: Key) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let endpoint = format!("http://127.0.0.1:{}", free_port()?);
        let store = start_store(store, &endpoint, directory.path())?;
        let live = ApiServer::start("live", directory.path(), &endpoint, key)?;
        let mut cluster = Self {
            controllers: None,
            live,
            store,
            endpoint,
            directory,
        };
        cluster.start_controllers()?;
        Ok(cluster)
    }

    fn start_controllers(&mut self) -> Result<()> {
        let mut command = Command::new("kube-controller-manager");
        command
            .args(["--leader-elect=false", "--secure-port=0"])
            .args(["--kube-api-qps=300", "--kube-api-burst=600"])
            .arg(format!("--controllers={CONTROLLERS}"))
            .arg("--kubeconfig")
            .arg(self.live.path("kubeconfig"))
            .arg("--service-account-private-key-file")
            .arg(self.live.path("accounts.key"));
        let log = self.directory.path().join("controllers.log");
        self.controllers = Some(Process::start(&mut command, &log)?);
        Ok(())
    }

    /// Restarts the API server, with only this key, and the controllers.
    pub fn restart(&mut self, key: Key) -> Result<()> {
        self.controllers = None;
        self.live.restart(key)?;
        self.start_controllers()
    }

    pub fn revision(&self) -> Result<u64> {
        let response = self.etcdctl(&["get", "none", "--write-out=json"])?;
        let response: Value = serde_json::from_str(&response)?;
        let revision = response["header"]["revision"].as_u64();
        revision.context("the response has no revision")
    }

    pub fn etcdctl(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new("etcdctl");
        output_of(
            command
                .args(["--endpoints", &self.endpoint])
                .args(arguments),
        )
    }

    /// Compacts the store, and serves a revision from its backups as the context `past`.
    pub fn serve_past(&mut self, revision: u64, key: Key) -> Result<SecondServer> {
        self.etcdctl(&["compact", &self.revision()?.to_string()])?;
        self.store.iter_mut().try_for_each(Process::check)?;

        let directory = self.directory.path();
        let socket = directory.join("past.sock");
        let endpoint = format!("unix://{}", socket.display());
        let mut command = Command::new(metastore()?);
        command
            .args([
                "snapshot",
                "serve",
                "--reserve-bytes=1Gi",
                "--until-revision",
            ])
            .arg(revision.to_string())
            .arg(directory.join("backups"))
            .arg("--socket")
            .arg(&socket)
            .env("TMPDIR", directory);

        // The command fails until the backups have the revision.
        let log = directory.join("serve.log");
        let mut store = Process::start(&mut command, &log)?;
        wait_until("the store of the past", SHORT_TIMEOUT, || {
            if store.check().is_err() {
                store = Process::start(&mut command, &log)?;
            }
            Ok(store.log().contains(&endpoint).then_some(()))
        })
        .with_context(|| store.log())?;

        Ok(SecondServer {
            server: ApiServer::start("past", directory, &endpoint, key)?,
            _store: vec![store],
        })
    }

    /// Starts the API server of another, empty Kubernetes.
    pub fn start_stranger(&self) -> Result<SecondServer> {
        let directory = self.directory.path().join("stranger");
        fs::create_dir(&directory)?;
        let endpoint = format!("http://127.0.0.1:{}", free_port()?);
        let store = start_store(Store::MetaStore, &endpoint, &directory)?;
        Ok(SecondServer {
            server: ApiServer::start("server", &directory, &endpoint, Key::First)?,
            _store: store,
        })
    }

    /// Runs `kubectl metastore undelete` as the user `undelete`, whose requests are audited.
    pub fn undelete(&self, from: &ApiServer, arguments: &[&str]) -> Result<Output> {
        let mut command = self.undelete_command(&self.live.cluster(), from)?;
        Ok(command.args(arguments).output()?)
    }

    /// Like [`Self::undelete`], but kills each run when its first write has succeeded, until a run
    /// succeeds without one. Returns the number of kills.
    pub fn undelete_with_kills(&self, from: &ApiServer, arguments: &[&str]) -> Result<u32> {
        let kubeconfig = self.write_kubeconfig(&self.live.cluster(), from)?;
        let killer = killer::Killer::start(&kubeconfig, self.directory.path())?;
        let mut kills = 0;
        loop {
            let relay = killer.relay()?;
            let mut command = self.undelete_command(&json!({ "server": relay.url()? }), from)?;
            if !relay.kill_after_a_write(command.args(arguments))? {
                return Ok(kills);
            }
            kills += 1;
        }
    }

    fn undelete_command(&self, live: &Value, from: &ApiServer) -> Result<Command> {
        let mut command = Command::new("kubectl-metastore");
        command
            .args(["undelete", "--from-context=past", "--kubeconfig"])
            .arg(self.write_kubeconfig(live, from)?);
        Ok(command)
    }

    fn write_kubeconfig(&self, live: &Value, from: &ApiServer) -> Result<PathBuf> {
        let context = |name| json!({ "name": name, "context": { "cluster": name, "user": "u" } });
        let config = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [
                { "name": "live", "cluster": live },
                { "name": "past", "cluster": from.cluster() },
            ],
            "users": [{ "name": "u", "user": { "token": "undelete" } }],
            "contexts": [context("live"), context("past")],
            "current-context": "live",
        });
        let path = self.directory.path().join("undelete.kubeconfig");
        fs::write(&path, config.to_string())?;
        Ok(path)
    }
}

fn metastore() -> Result<String> {
    std::env::var("METASTORE_BIN").context("METASTORE_BIN names no binary")
}

fn start_store(store: Store, endpoint: &str, directory: &Path) -> Result<Vec<Process>> {
    let path = |name| directory.join(name);
    let peer = format!("http://127.0.0.1:{}", free_port()?);
    let reserve = "--backup-reserve-bytes=1Gi";

    let mut member = match store {
        Store::MetaStore => Command::new(metastore()?),
        Store::Etcd => Command::new("etcd"),
    };
    member
        .args(["--unsafe-no-fsync", "--log-level=warn"])
        .args(["--listen-client-urls", endpoint])
        .args(["--advertise-client-urls", endpoint])
        .args(["--listen-peer-urls", &peer])
        .args(["--initial-advertise-peer-urls", &peer])
        .arg(format!("--initial-cluster=default={peer}"))
        .arg("--data-dir")
        .arg(path("data"));
    if store == Store::MetaStore {
        member.args([reserve, "--backup-dir"]).arg(path("backups"));
    }
    let mut processes = vec![Process::start(&mut member, &path("store.log"))?];
    wait_until("the store", SHORT_TIMEOUT, || {
        processes[0].check()?;
        let health = ["--endpoints", endpoint, "endpoint", "health"];
        Ok(output_of(Command::new("etcdctl").args(health)).ok())
    })?;

    if store == Store::Etcd {
        let mut backup = Command::new(metastore()?);
        backup
            .args(["backup", reserve, "--from", endpoint, "--into"])
            .arg(path("backups"));
        processes.insert(0, Process::start(&mut backup, &path("backup.log"))?);
    }
    Ok(processes)
}
