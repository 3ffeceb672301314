//! A real cert-manager in a pod. It has all permissions in the namespace of the operator, and issues certificates only
//! there.

use std::env::temp_dir;
use std::fs::File;

use anyhow::Result;
use serde_json::{Value, json};

use crate::SHORT_TIMEOUT;
use crate::kubectl::{NAMESPACE, apply, get, kubectl, wait};
use crate::service_account::service_account;

const NAME: &str = "cert-manager";
/// Issuer of self-signed certificates, for CAs.
const SELF_SIGNED: &str = "self-signed";

/// A cert-manager. Dropping it stops the pod. Issued certificates remain.
pub struct CertManager {
    /// Locked while this cert-manager runs: two would issue the same certificates.
    _lock: File,
}

impl CertManager {
    /// Starts it as soon as no other case uses one.
    pub fn start() -> Result<Self> {
        let lock = File::create(temp_dir().join("metastore-e2e-cert-manager"))?;
        lock.lock()?;
        for object in objects() {
            apply(&object)?;
        }
        let manager = Self { _lock: lock };
        issuer(SELF_SIGNED, &json!({ "selfSigned": {} }))?;
        Ok(manager)
    }

    /// Creates a CA and an issuer that signs with it, both with this name. Returns the CA certificate in Base64, as in
    /// a Secret.
    pub fn create_ca(&self, name: &str) -> Result<Value> {
        let certificate = json!({
            "commonName": name,
            "isCA": true,
            "secretName": name,
            "privateKey": { "algorithm": "ECDSA", "size": 256 },
            "issuerRef": { "name": SELF_SIGNED },
        });
        apply(&object("Certificate", name, &certificate))?;
        issuer(name, &json!({ "ca": { "secretName": name } }))?;
        Ok(get(&format!("secret/{name}"))?["data"]["tls.crt"].clone())
    }
}

impl Drop for CertManager {
    fn drop(&mut self) {
        // The next case creates a pod with the same name.
        drop(kubectl(&["delete", "pod", NAME, "--now"]));
    }
}

/// Creates an issuer, and waits until it is ready.
fn issuer(name: &str, spec: &Value) -> Result<()> {
    apply(&object("Issuer", name, spec))?;
    wait(&format!("issuer/{name}"), "condition=Ready", SHORT_TIMEOUT)
}

fn object(kind: &str, name: &str, spec: &Value) -> Value {
    json!({ "apiVersion": "cert-manager.io/v1", "kind": kind, "metadata": { "name": name }, "spec": spec })
}

fn objects() -> [Value; 3] {
    let [account, role_binding] = service_account(NAME);
    [
        account,
        role_binding,
        json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "name": NAME },
            "spec": {
                "serviceAccountName": NAME,
                "containers": [{
                    "name": NAME,
                    "image": "lab/cert-manager:1",
                    "command": ["cert-manager"],
                    "env": [{ "name": "NAMESPACE", "value": NAMESPACE }],
                }],
            },
        }),
    ]
}
