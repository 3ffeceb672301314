//! A real S3 server in a pod: versitygw, with one empty bucket.

use anyhow::Result;
use serde_json::{Value, json};

use crate::SHORT_TIMEOUT;
use crate::kubectl::{NAMESPACE, apply, kubectl, wait};

const NAME: &str = "s3";
const BUCKET: &str = "backups";

/// An S3 server. Dropping it deletes the pod and its bucket.
pub struct S3(());

impl S3 {
    pub fn start() -> Result<Self> {
        for object in objects() {
            apply(&object)?;
        }
        wait(&format!("pod/{NAME}"), "condition=Ready", SHORT_TIMEOUT)?;
        Ok(Self(()))
    }

    /// Returns a path in its bucket as the destination of a backup.
    pub fn destination(&self, path: &str) -> Value {
        json!({ "s3": {
            "bucket": BUCKET,
            "path": path,
            "endpoint": format!("http://{NAME}.{NAMESPACE}.svc.cluster.local:7070"),
            "credentialsSecretName": NAME,
        }})
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        // The lab deletes remaining objects when it is stopped.
        drop(kubectl(&["delete", "pod", NAME, "--now", "--wait=false"]));
    }
}

fn objects() -> [Value; 3] {
    let key = |variable: &str, key: &str| {
        let from = json!({ "secretKeyRef": { "name": NAME, "key": key } });
        json!({ "name": variable, "valueFrom": from })
    };
    let empty_dir = |name: &str| json!({ "name": name, "emptyDir": {} });
    [
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": { "name": NAME },
            // One name of the operator, and one that other tools use.
            "stringData": { "accessKeyId": "tests", "AWS_SECRET_ACCESS_KEY": "only-for-tests" },
        }),
        json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": { "name": NAME },
            "spec": { "selector": { "app": NAME }, "ports": [{ "port": 7070 }] },
        }),
        json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "name": NAME, "labels": { "app": NAME } },
            "spec": {
                "containers": [{
                    "name": NAME,
                    "image": "lab/versitygw:1",
                    "command": ["versitygw", "--port=:7070", "--health=/health", "posix", "--sidecar=/sidecar", "/data"],
                    "env": [key("ROOT_ACCESS_KEY", "accessKeyId"), key("ROOT_SECRET_KEY", "AWS_SECRET_ACCESS_KEY")],
                    "readinessProbe": { "httpGet": { "path": "/health", "port": 7070 }, "periodSeconds": 1 },
                    // Each directory in the first volume is a bucket.
                    "volumeMounts": [
                        { "name": "data", "mountPath": "/data" },
                        { "name": "bucket", "mountPath": format!("/data/{BUCKET}") },
                        { "name": "sidecar", "mountPath": "/sidecar" },
                    ],
                }],
                "volumes": [empty_dir("data"), empty_dir("bucket"), empty_dir("sidecar")],
            },
        }),
    ]
}
