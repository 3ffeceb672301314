//! Members are started with the command lines and files of tools that create control planes, and pass their checks.
//!
//! The tools themselves do not run. Their paths are below a temporary directory, their addresses on the loopback
//! interface, and etcdctl sends their requests. With the path of etcd in `METASTORE_BIN`, the cases show that etcd behaves
//! in the same way; only that of Talos 1.13 needs etcd 3.6.

mod kubeadm;
mod kubespray;
mod talos;
mod vcluster;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_harness::{
    CertificateAuthority, Identity, Port, Process, Signal, get, reference_binary, retry,
};
use tempfile::TempDir;

const WAIT: Duration = Duration::from_secs(60);

/// The address of a node, if the tool lets a member listen on `127.0.0.1` as well.
const NODE_ADDRESS: &str = "127.0.0.2";

/// What the nodes of a control plane share: one CA for clients and peers, and the tool's client certificate.
struct ControlPlane {
    ca: CertificateAuthority,
    admin: Identity,
    directory: TempDir,
}

impl ControlPlane {
    fn new() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let ca = CertificateAuthority::generate(&directory.path().join("pki"))?;
        let admin = ca.issue("admin", &[])?;
        Ok(Self {
            ca,
            admin,
            directory,
        })
    }

    /// Creates a node that advertises `host`, with an empty data directory, and with certificates for clients and for
    /// peers that have these names.
    fn node(&self, name: &str, host: &'static str, names: [&[&str]; 2]) -> Result<Node> {
        let data_dir = self.directory.path().join(name);
        fs::create_dir(&data_dir)?;
        Ok(Node {
            process: None,
            name: name.to_owned(),
            host,
            ports: [Port::reserve()?, Port::reserve()?, Port::reserve()?],
            data_dir,
            ca_file: self.ca.file(),
            server: self.ca.issue(&format!("{name}-server"), names[0])?,
            peer: self.ca.issue(&format!("{name}-peer"), names[1])?,
        })
    }

    /// Runs etcdctl until it succeeds, as the tools repeat their requests. Returns its output.
    async fn etcdctl(&self, endpoints: &str, arguments: &str) -> Result<String> {
        let mut command = Command::new(reference_binary("etcdctl")?);
        command
            // A change of the members that has timed out cannot be repeated.
            .arg("--command-timeout=30s")
            .args(arguments.split_whitespace())
            .current_dir(self.directory.path())
            .env("ETCDCTL_ENDPOINTS", endpoints)
            .env("ETCDCTL_CACERT", self.ca.file())
            .env("ETCDCTL_CERT", &self.admin.certificate_file)
            .env("ETCDCTL_KEY", &self.admin.key_file);
        retry(WAIT, async || run(&mut command)).await
    }

    /// Stores the object that [`Self::expect_object`] reads.
    async fn create_object(&self, node: &Node) -> Result<()> {
        let put = "put /registry/namespaces/default stored";
        self.etcdctl(&node.client_url(), put).await.map(drop)
    }

    async fn expect_object(&self, node: &Node) -> Result<()> {
        let get = "get /registry/namespaces/default --print-value-only";
        let value = self.etcdctl(&node.client_url(), get).await?;
        ensure!(value == "stored\n", "{}: {value:?}", node.name);
        Ok(())
    }

    /// Returns the ID under which the cluster lists a started member.
    async fn member_id(&self, node: &Node) -> Result<u64> {
        let members = self.etcdctl(&node.client_url(), "member list").await?;
        let entry = format!(", started, {}, {},", node.name, node.peer_url());
        let line = members.lines().find_map(|line| line.split_once(&entry));
        let (id, _) = line.with_context(|| format!("no{entry} in {members}"))?;
        Ok(u64::from_str_radix(id, 16)?)
    }

    /// Adds `node` as a learner through `voter`, starts it with `command` and promotes it.
    async fn join_as_learner(&self, voter: &Node, node: &mut Node, command: Command) -> Result<()> {
        let (name, url) = (&node.name, node.peer_url());
        let add = format!("member add {name} --learner --peer-urls={url}");
        let added = self.etcdctl(&voter.client_url(), &add).await?;
        let id = added.split_whitespace().nth(1).context("no member ID")?;
        node.start(command).await?;
        let promote = format!("member promote {id}");
        self.etcdctl(&voter.client_url(), &promote).await.map(drop)
    }
}

/// A machine or a pod with one member.
struct Node {
    process: Option<Process>,
    name: String,
    host: &'static str,
    /// They replace the ports for clients (2379), for peers (2380) and for HTTP (2381 or 2383).
    ports: [Port; 3],
    data_dir: PathBuf,
    ca_file: PathBuf,
    server: Identity,
    peer: Identity,
}

impl Node {
    fn client_url(&self) -> String {
        self.expand("https://{host}:{2379}")
    }

    fn peer_url(&self) -> String {
        self.expand("https://{host}:{2380}")
    }

    /// Replaces the names in braces with this node's values.
    fn expand(&self, template: &str) -> String {
        let path = |path: &Path| path.display().to_string();
        let port = |index: usize| self.ports[index].number().to_string();
        let values = [
            ("{name}", self.name.clone()),
            ("{host}", self.host.to_owned()),
            ("{2379}", port(0)),
            ("{2380}", port(1)),
            ("{2381}", port(2)),
            ("{2383}", port(2)),
            ("{data}", path(&self.data_dir)),
            ("{ca.crt}", path(&self.ca_file)),
            ("{server.crt}", path(&self.server.certificate_file)),
            ("{server.key}", path(&self.server.key_file)),
            ("{peer.crt}", path(&self.peer.certificate_file)),
            ("{peer.key}", path(&self.peer.key_file)),
        ];
        let replace = |text: String, (name, value): &(&str, String)| text.replace(name, value);
        values.iter().fold(template.to_owned(), replace)
    }

    /// Returns a command with the words of `template`: variables if they begin with `ETCD`, otherwise arguments.
    fn command(&self, binary: &Path, template: &str) -> Command {
        let mut command = Command::new(binary);
        for word in template.split_whitespace().map(|word| self.expand(word)) {
            match word.split_once('=') {
                Some((name, value)) if name.starts_with("ETCD") => command.env(name, value),
                _ => command.arg(word),
            };
        }
        command
    }

    fn launch(&mut self, command: &mut Command) -> Result<()> {
        let log = self.data_dir.with_extension("log");
        self.process = Some(Process::spawn(&self.name, command, &log)?);
        Ok(())
    }

    /// Waits until the member serves clients, or passes them on to etcd.
    async fn wait_ready(&mut self) -> Result<()> {
        let process = self.process.as_mut().context("not started")?;
        let ready = process.wait_for_text("successfully notified init daemon", WAIT);
        ready.await.map(drop)
    }

    /// Starts the member. Like etcd, a joining member exits if a peer needs seconds to answer; all tools then restart it.
    async fn start(&mut self, mut command: Command) -> Result<()> {
        let attempt = async || {
            self.launch(&mut command)?;
            match self.wait_ready().await {
                Err(error) if error.to_string().contains("cannot fetch cluster info") => Err(error),
                result => Ok(result),
            }
        };
        retry(WAIT, attempt).await?
    }

    async fn stop(&mut self) -> Result<()> {
        let mut process = self.process.take().context("not started")?;
        process.signal(Signal::TERM)?;
        process.wait(WAIT).await.map(drop)
    }

    /// Waits until the startup probe of a pod succeeds, and then sends its liveness probe.
    async fn probe(&self) -> Result<()> {
        let url = self.expand("http://127.0.0.1:{2381}");
        let probe = async |path| {
            let response = get(&url, path).await?;
            ensure!(response.status == 200, "{path}: {response:?}");
            Ok(())
        };
        retry(WAIT, async || probe("/readyz").await).await?;
        probe("/livez").await
    }
}

/// Starts the members of a new cluster at once.
async fn start_all(nodes: &mut [Node], binary: &Path, template: &str) -> Result<()> {
    for node in nodes.iter_mut() {
        node.launch(&mut node.command(binary, template))?;
    }
    for node in nodes {
        node.wait_ready().await?;
    }
    Ok(())
}

/// Returns the value of `--initial-cluster` for these nodes.
fn initial_cluster<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> String {
    let entry = |node: &Node| format!("{}={}", node.name, node.peer_url());
    nodes.into_iter().map(entry).collect::<Vec<_>>().join(",")
}

/// Returns the output of a command that must succeed.
fn run(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}
