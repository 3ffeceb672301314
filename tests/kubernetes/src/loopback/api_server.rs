//! kube-apiserver, which encrypts Secrets with KMS v2 and stores custom resources as CBOR.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::kms::Kms;
use super::process::{Process, free_port, output_of};
use crate::{SHORT_TIMEOUT, wait_until};

const TOKENS: &str = "admin,admin,1,system:masters\nundelete,undelete,2,system:masters\n";

/// The only key that the KMS of an API server has.
#[derive(Clone, Copy, Debug)]
pub enum Key {
    First,
    Second,
}

pub struct ApiServer {
    running: Option<(Process, Kms)>,
    directory: PathBuf,
    store: String,
    port: u16,
}

impl ApiServer {
    pub(super) fn start(name: &str, parent: &Path, store: &str, key: Key) -> Result<Self> {
        let mut server = Self {
            running: None,
            directory: parent.join(name),
            store: store.to_owned(),
            port: free_port()?,
        };
        server.write_files()?;
        server.restart(key)?;
        Ok(server)
    }

    fn write_files(&self) -> Result<()> {
        fs::create_dir(&self.directory)?;
        fs::write(self.path("tokens"), TOKENS)?;
        let key = ["ecparam", "-genkey", "-noout", "-name", "prime256v1"];
        let key = output_of(Command::new("openssl").args(key))?;
        fs::write(self.path("accounts.key"), key)?;

        let socket = format!("unix://{}", self.path("kms.sock").display());
        let kms =
            json!({ "apiVersion": "v2", "name": "lab", "endpoint": socket, "timeout": "30s" });
        let files = json!({
            "encryption": {
                "apiVersion": "apiserver.config.k8s.io/v1",
                "kind": "EncryptionConfiguration",
                "resources": [{ "resources": ["secrets"], "providers": [{ "kms": kms }] }],
            },
            "audit-policy": {
                "apiVersion": "audit.k8s.io/v1",
                "kind": "Policy",
                "omitStages": ["RequestReceived"],
                "rules": [{ "level": "Metadata", "users": ["undelete"] }],
            },
            "kubeconfig": {
                "apiVersion": "v1",
                "kind": "Config",
                "clusters": [{ "name": "c", "cluster": self.cluster() }],
                "users": [{ "name": "u", "user": { "token": "admin" } }],
                "contexts": [{ "name": "c", "context": { "cluster": "c", "user": "u" } }],
                "current-context": "c",
            },
        });
        for (name, content) in files.as_object().into_iter().flatten() {
            fs::write(self.path(name), content.to_string())?;
        }
        Ok(())
    }

    pub fn restart(&mut self, key: Key) -> Result<()> {
        self.running = None;
        let kms = Kms::start(&self.path("kms.sock"), format!("{key:?}"))?;

        let mut command = Command::new("kube-apiserver");
        command.current_dir(&self.directory).args([
            &format!("--etcd-servers={}", self.store),
            &format!("--secure-port={}", self.port),
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--watch-cache=false",
            "--cert-dir=.",
            "--token-auth-file=tokens",
            "--authorization-mode=RBAC",
            "--service-cluster-ip-range=10.96.0.0/16",
            "--service-account-issuer=lab",
            "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key",
            "--encryption-provider-config=encryption",
            "--feature-gates=CBORServingAndStorage=true",
            "--audit-policy-file=audit-policy",
            "--audit-log-path=audit.log",
        ]);
        let mut process = Process::start(&mut command, &self.path("log"))?;

        // A past with a retired key is never ready, because it cannot list its Secrets.
        let ready = ["get", "--raw=/readyz?exclude=informer-sync"];
        wait_until("a ready API server", SHORT_TIMEOUT, || {
            process.check()?;
            if !self.path("apiserver.crt").exists() {
                return Ok(None);
            }
            Ok(self.kubectl(&ready).ok())
        })
        .with_context(|| format!("{:?}\n{}", self.kubectl(&ready), process.log()))?;
        self.running = Some((process, kms));
        Ok(())
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    pub fn url(&self) -> String {
        format!("https://127.0.0.1:{}", self.port)
    }

    /// Returns its entry for a kubeconfig.
    pub(super) fn cluster(&self) -> Value {
        json!({ "server": self.url(), "certificate-authority": self.path("apiserver.crt") })
    }

    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new("kubectl");
        command.arg("--kubeconfig").arg(self.path("kubeconfig"));
        command.arg("--cache-dir").arg(self.path("cache"));
        output_of(command.args(arguments))
    }

    /// Applies manifests on the server, as GitOps tools do.
    pub fn apply(&self, namespace: &str, manifests: &str) -> Result<()> {
        let file = self.path("manifests.yaml");
        fs::write(&file, manifests)?;
        let file = format!("--filename={}", file.display());
        let apply = ["apply", "--server-side", "--namespace", namespace, &file];
        self.kubectl(&apply).map(drop)
    }

    /// Returns the audit events of the plugin's requests other than reads.
    pub fn audited_writes(&self) -> Result<Vec<Value>> {
        let log = fs::read_to_string(self.path("audit.log"))?;
        let events = log.lines().map(serde_json::from_str);
        let mut events: Vec<Value> = events.collect::<Result<_, _>>()?;
        events.retain(|event| event["verb"] != "get" && event["verb"] != "list");
        Ok(events)
    }
}
