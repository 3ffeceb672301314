//! Checks a cluster's `clusterDomain` against the DNS domain of the Kubernetes in which the
//! operator runs. The observation does this while no quorum responds, because a wrong domain is a
//! possible cause.

use std::time::Duration;

use metastore_plan::ClusterObject;
use tokio::net::lookup_host;
use tokio::time::timeout;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the DNS domain of this Kubernetes if the spec's domain is wrong: it is another one, and
/// no service can be resolved in it. A different domain alone is no error, because a DNS server can
/// serve several domains. Sends no request if both domains are the same.
pub(crate) async fn actual_domain(cluster: &ClusterObject) -> Option<String> {
    let configuration = tokio::fs::read_to_string("/etc/resolv.conf").await.ok()?;
    let domain = &cluster.spec.cluster_domain;
    let actual = search_domain(&configuration).filter(|actual| actual != domain)?;

    let own_service = format!("{}.{}", cluster.name, cluster.namespace);
    for service in ["kubernetes.default", &own_service] {
        // The final dot prevents the use of the search list. `lookup_host` requires a port.
        let name = format!("{service}.svc.{domain}.:0");
        let addresses = timeout(LOOKUP_TIMEOUT, lookup_host(name)).await;
        if matches!(addresses, Ok(Ok(_))) {
            return None;
        }
    }
    Some(actual.to_owned())
}

/// Returns the domain that the kubelet has written into the search list of a pod.
fn search_domain(configuration: &str) -> Option<&str> {
    let mut lines = configuration.lines();
    let list = lines.find_map(|line| line.strip_prefix("search"))?;
    // The second entry is `svc.<domain>`. It is found by its position, because the first entry
    // starts with the namespace, which may be called `svc` as well.
    let services = list.split_whitespace().nth(1)?;
    Some(services.strip_prefix("svc.")?.trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_domain_from_the_search_list_of_a_pod() {
        let pod = "search svc.svc.k8s.example svc.k8s.example k8s.example\nnameserver 10.96.0.10\n";
        assert_eq!(search_domain(pod), Some("k8s.example"));
        assert_eq!(search_domain("search example.org example.com\n"), None);
        assert_eq!(search_domain("nameserver 192.0.2.1\n"), None);
    }
}
