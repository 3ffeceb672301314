//! Runs etcdctl inside and outside of Kubernetes, with the client certificate.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::json;

use crate::cluster::Cluster;
use crate::elections::retry_after_elections;
use crate::kubectl::{apply, get, kubectl, node_address, url_host};
use crate::{SHORT_TIMEOUT, has_time_limits, wait_until};

/// The certificate, key and CA certificates of a client, as PEM.
pub(crate) struct Credentials {
    pub(crate) ca_bundle: String,
    pub(crate) certificate: String,
    pub(crate) key: String,
}

/// Names of the files with credentials, as in a Secret.
const FILES: [&str; 3] = ["ca.crt", "tls.crt", "tls.key"];

impl Credentials {
    /// Writes them to the files `ca.crt`, `tls.crt` and `tls.key`.
    pub(crate) fn write_to(&self, directory: &Path) -> Result<()> {
        let contents = [&self.ca_bundle, &self.certificate, &self.key];
        for (name, content) in FILES.iter().zip(contents) {
            std::fs::write(directory.join(name), content)?;
        }
        Ok(())
    }
}

/// Returns the flags that replace the timeouts of etcdctl, which are a few seconds. Later flags override them.
fn timeout_flags() -> &'static [&'static str] {
    if has_time_limits() {
        &[]
    } else {
        &[
            "--dial-timeout=60s",
            "--command-timeout=60s",
            "--keepalive-timeout=60s",
        ]
    }
}

/// Returns the output of etcdctl. The files contain the CA, the client's certificate and its key.
pub(crate) fn run_etcdctl(
    endpoint: &str,
    [ca, certificate, key]: [&Path; 3],
    arguments: &[&str],
) -> Result<String> {
    let certificate = format!("--cert={}", certificate.display());
    let key = format!("--key={}", key.display());
    run_trusting(endpoint, ca, &[&[&*certificate, &*key], arguments].concat())
}

/// Returns the output of etcdctl, which trusts the CA in this file.
fn run_trusting(endpoint: &str, ca: &Path, arguments: &[&str]) -> Result<String> {
    let ca = format!("--cacert={}", ca.display());
    run_at(endpoint, &[&[&*ca], arguments].concat())
}

fn run_at(endpoint: &str, arguments: &[&str]) -> Result<String> {
    retry_after_elections(|| {
        let output = Command::new("etcdctl")
            .arg(format!("--endpoints={endpoint}"))
            .args(timeout_flags())
            .args(arguments)
            .output()
            .context("starting etcdctl")?;
        if !output.status.success() {
            bail!("etcdctl: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    })
}

impl Cluster {
    /// Returns the URL for clients outside of Kubernetes. Its port is a port of the node.
    pub(crate) fn external_url(&self) -> Result<String> {
        let service = get(&format!("service/{}", self.name))?;
        let port = service["spec"]["ports"][0]["nodePort"]
            .as_u64()
            .context("the service has no port of the node")?;
        Ok(format!("https://{}:{port}", url_host(&node_address()?)))
    }

    /// Returns the credentials that the operator has created for clients. One request reads all of them, so that they
    /// match.
    pub(crate) fn credentials(&self) -> Result<Credentials> {
        let secret = format!("secret/{}-client-tls", self.name);
        let part = |name: &str| format!("{{{{ index .data \"{name}\" | base64decode }}}}");
        let template = ["ca.crt", "tls.crt", "tls.key"].map(part).join("#");
        let text = kubectl(&["get", &secret, &format!("--output=go-template={template}")])?;
        let mut parts = text.split('#').map(str::to_owned);
        let mut next = || parts.next().context("a secret without a certificate");
        Ok(Credentials {
            ca_bundle: next()?,
            certificate: next()?,
            key: next()?,
        })
    }

    /// Returns the CA certificates that clients of the cluster trust now, as PEM.
    pub fn ca_bundle(&self) -> Result<String> {
        Ok(self.credentials()?.ca_bundle)
    }

    /// Returns the output of etcdctl outside of Kubernetes.
    pub fn etcdctl(&self, arguments: &[&str]) -> Result<String> {
        self.etcdctl_with(&self.credentials()?, arguments)
    }

    /// Runs etcdctl outside of Kubernetes with CA certificates that were loaded earlier. This is the behaviour of
    /// long-running clients of etcd, which reload only their own certificate for each connection.
    pub fn etcdctl_trusting(&self, ca_bundle: &str, arguments: &[&str]) -> Result<String> {
        let credentials = Credentials {
            ca_bundle: ca_bundle.to_owned(),
            ..self.credentials()?
        };
        self.etcdctl_with(&credentials, arguments)
    }

    /// Returns the output of etcdctl outside of Kubernetes, for a cluster without TLS.
    pub fn etcdctl_in_plaintext(&self, arguments: &[&str]) -> Result<String> {
        let endpoint = self.external_url()?.replace("https:", "http:");
        run_at(&endpoint, arguments)
    }

    /// Returns the output of etcdctl at a port of the node, without a client certificate.
    pub fn etcdctl_without_certificate(&self, port: u16, arguments: &[&str]) -> Result<String> {
        let ca = tempfile::NamedTempFile::new()?;
        std::fs::write(&ca, self.ca_bundle()?)?;
        let endpoint = format!("https://{}:{port}", url_host(&node_address()?));
        run_trusting(&endpoint, ca.path(), arguments)
    }

    fn etcdctl_with(&self, credentials: &Credentials, arguments: &[&str]) -> Result<String> {
        let directory = tempfile::tempdir()?;
        credentials.write_to(directory.path())?;
        let [ca, certificate, key] = FILES.map(|name| directory.path().join(name));
        run_etcdctl(&self.external_url()?, [&ca, &certificate, &key], arguments)
    }

    /// Returns the output of etcdctl in a pod, where URLs can have names of Services and pods.
    pub fn etcdctl_in_a_pod(&self, endpoints: &str, arguments: &[&str]) -> Result<String> {
        let pod = format!("{}-etcdctl", self.name);
        let endpoints = format!("--endpoints={endpoints}");
        let mut command = vec![
            "etcdctl",
            &endpoints,
            "--cacert=/tls/ca.crt",
            "--cert=/tls/tls.crt",
            "--key=/tls/tls.key",
        ];
        command.extend(timeout_flags());
        command.extend(arguments);
        apply(&json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "name": pod },
            "spec": {
                "restartPolicy": "Never",
                "containers": [{
                    "name": "etcdctl",
                    "image": "lab/etcd:1",
                    "command": command,
                    "volumeMounts": [{ "name": "tls", "mountPath": "/tls", "readOnly": true }],
                }],
                "volumes": [{ "name": "tls", "secret": { "secretName": format!("{}-client-tls", self.name) } }],
            },
        }))?;
        let phase = wait_until("the end of etcdctl in a pod", SHORT_TIMEOUT, || {
            let phase = get(&format!("pod/{pod}"))?["status"]["phase"].clone();
            Ok((phase == "Succeeded" || phase == "Failed").then_some(phase))
        })?;
        let output = kubectl(&["logs", &pod])?;
        kubectl(&["delete", "pod", &pod, "--now"])?;
        ensure!(phase == "Succeeded", "etcdctl in a pod failed: {output}");
        // The log of a pod includes standard error, where etcdctl reports its retries.
        let lines = output.split_inclusive('\n');
        Ok(lines
            .filter(|line| !line.starts_with(r#"{"level":"#))
            .collect())
    }
}
