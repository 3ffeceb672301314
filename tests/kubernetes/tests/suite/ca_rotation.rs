//! The CAs of a cluster are replaced while clients write.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{Cluster, get, kubectl, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

#[test]
fn cas_are_replaced_without_a_restart_or_a_failed_request() -> Result<()> {
    let cluster = Cluster::start("rotated", json!({}))?;
    let cas = || -> Result<[Value; 2]> {
        let secret = |name: &str| get(&format!("secret/{}-{name}", cluster.name()));
        Ok([secret("ca")?, secret("peer-ca")?])
    };
    let (before, runs) = (cas()?, cluster.runs(3)?);
    let former_ca = cluster.ca_bundle()?;
    let writer = cluster.write()?;

    let object = format!("metastorecluster/{}", cluster.name());
    // Without `/now` the former CA would be trusted for months.
    let annotation = "metastore.io/rotate-ca=once/now";
    kubectl(&["annotate", &object, annotation])?;
    wait_until("other CAs", 3 * TIMEOUT, || {
        // Each request uses a new connection of a client that trusts only the former CA.
        cluster.etcdctl_trusting(&former_ca, &["put", "greeting", "hello"])?;
        let now = cas()?;
        let mut pairs = before.iter().zip(&now);
        let is_replaced = pairs.all(|(before, now)| {
            now["data"]["tls.crt"] != before["data"]["tls.crt"]
                && now["data"]["other.crt"].is_null()
        });
        Ok(is_replaced.then_some(()))
    })?;
    writer.finish_without_failure(&cluster)?;
    ensure!(cluster.runs(3)? == runs, "pods were restarted for it");
    ensure!(
        !cluster.ca_bundle()?.contains(&former_ca),
        "the former CA is still trusted"
    );
    // Members reconnect to each other with certificates of the new CA.
    cluster.kill_pod(0)?;
    cluster.wait_until_settled(3, TIMEOUT)
}
