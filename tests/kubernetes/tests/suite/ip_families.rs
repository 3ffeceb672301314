//! Members and the operator serve at addresses of every IP family that pods have. `LAB_NETWORK` selects the families of
//! the lab.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, NAMESPACE, OPERATOR, apply, get, kubectl, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// Returns the values of a list of strings.
fn texts(list: &Value) -> Result<Vec<String>> {
    let list = list.as_array().context("no list")?.iter();
    let texts = list.map(|value| value.as_str().map(str::to_owned));
    texts.collect::<Option<_>>().context("not only strings")
}

/// Returns the response of the selected pods to a request that the API server sends to an address of this family.
fn request(name: &str, selector: &Value, family: &str, port: u16, path: &str) -> Result<String> {
    let service = format!("{name}-{}", family.to_lowercase());
    apply(&json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": { "name": service },
        "spec": {
            "selector": selector,
            "ipFamilies": [family],
            "ipFamilyPolicy": "SingleStack",
            "ports": [{ "port": port }],
        },
    }))?;
    let path = format!("/api/v1/namespaces/{NAMESPACE}/services/{service}:{port}/proxy{path}");
    // The service has no endpoints at first.
    let response = wait_until(
        &path,
        TIMEOUT,
        || Ok(kubectl(&["get", "--raw", &path]).ok()),
    )?;
    kubectl(&["delete", "service", &service, "--wait=false"])?;
    Ok(response)
}

#[test]
fn members_and_the_operator_serve_at_addresses_of_every_family() -> Result<()> {
    let service = json!({ "type": "NodePort", "ipFamilyPolicy": "PreferDualStack" });
    let cluster = Cluster::start("families", json!({ "clientService": service }))?;

    let spec = get("service/families")?["spec"].clone();
    let (families, addresses) = (texts(&spec["ipFamilies"])?, texts(&spec["clusterIPs"])?);
    let pod = get("pod/families-0")?;
    let pod_addresses = pod["status"]["podIPs"].as_array().map_or(0, Vec::len);
    ensure!(
        families.len() == pod_addresses && addresses.len() == pod_addresses,
        "the pod has {}, the service {addresses:?}",
        pod["status"]["podIPs"]
    );
    // Otherwise a lab without one of the families would pass.
    let is_dual = std::env::var("LAB_NETWORK").is_ok_and(|network| network == "dual");
    ensure!(!is_dual || families.len() == 2, "only {families:?}");

    let members = json!({ "metastore.io/cluster": cluster.name() });
    let operator = json!({ "app.kubernetes.io/name": OPERATOR });
    for family in &families {
        request("families-member", &members, family, 2381, "/readyz")?;
        let healthy = request("families-operator", &operator, family, 8080, "/healthz")?;
        ensure!(healthy == "ok\n", "{family}: {healthy}");
    }

    let urls = addresses.iter().map(|address| {
        if address.contains(':') {
            format!("https://[{address}]:2379")
        } else {
            format!("https://{address}:2379")
        }
    });
    let urls = urls.collect::<Vec<_>>().join(",");
    // The certificate does not contain the addresses of the service.
    let health = ["endpoint", "health", "--insecure-skip-tls-verify"];
    let output = cluster.etcdctl_in_a_pod(&urls, &health)?;
    ensure!(
        output.matches("is healthy").count() == addresses.len(),
        "{output}"
    );
    Ok(())
}
