//! Reads from the `/metrics` of members what etcd's API does not report: the last log entry, and
//! the disk space that a defragmentation would free. The observation of a cluster calls this. A
//! member that does not respond is left out of the result.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use futures::future::join_all;
use metastore_plan::build::metrics_url;
use metastore_plan::{ClusterObject, DiskUsage, LastLogId, Ordinal};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::members::address;
use crate::tls::host_and_port;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of a response. A member's response has about a tenth of this size.
const MAX_RESPONSE_BYTES: u64 = 4 << 20;

/// Returns the ID of the last log entry of each of these members, as far as they report it. The
/// committed index in etcd's API is not enough: a member without a quorum may have later entries
/// that were acknowledged to clients.
pub(crate) async fn last_log_ids(
    cluster: &ClusterObject,
    members: Vec<Ordinal>,
) -> BTreeMap<Ordinal, LastLogId> {
    scrape(cluster, members, parse_last_log_id).await
}

/// Returns the disk usage of these members, as far as they report it. They are asked only if the
/// spec makes defragmentation depend on the reclaimable space.
pub(crate) async fn disk_usage(
    cluster: &ClusterObject,
    members: Vec<Ordinal>,
) -> BTreeMap<Ordinal, DiskUsage> {
    if cluster.spec.defragment.reclaimable_percent.is_none() {
        return BTreeMap::new();
    }
    scrape(cluster, members, parse_disk_usage).await
}

async fn scrape<T>(
    cluster: &ClusterObject,
    members: Vec<Ordinal>,
    parse: fn(&str) -> Option<T>,
) -> BTreeMap<Ordinal, T> {
    let mut requests = Vec::new();
    for ordinal in members {
        let url = metrics_url(cluster, &cluster.name_of(ordinal));
        requests.push(async move {
            let url = address(&url);
            let text = timeout(REQUEST_TIMEOUT, get_metrics(host_and_port(&url)));
            let text = text.await.ok()?.ok()?;
            Some((ordinal, parse(&text)?))
        });
    }
    join_all(requests).await.into_iter().flatten().collect()
}

/// Returns the response of `/metrics`, including the HTTP headers, from `address`, a host and a
/// port.
async fn get_metrics(address: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let request = format!("GET /metrics HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut text = Vec::new();
    stream
        .take(MAX_RESPONSE_BYTES)
        .read_to_end(&mut text)
        .await?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// Returns the value of a metric without labels in the text of `/metrics`.
fn number(text: &str, name: &str) -> Option<u64> {
    let mut lines = text.lines();
    let number = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    Some(number.parse::<f64>().ok()? as u64)
}

fn parse_last_log_id(text: &str) -> Option<LastLogId> {
    Some(LastLogId {
        term: number(text, "metastore_raft_last_term")?,
        index: number(text, "metastore_raft_last_index")?,
    })
}

fn parse_disk_usage(text: &str) -> Option<DiskUsage> {
    Some(DiskUsage {
        total: number(text, "metastore_engine_disk_bytes")?,
        reclaimable: number(text, "metastore_engine_reclaimable_bytes")?,
    })
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::stopped_clock::stop_clock;

    #[test]
    fn members_of_earlier_versions_have_no_disk_usage() {
        let earlier = "metastore_engine_disk_bytes 900\nmetastore_store_history_bytes 800\n";
        assert_eq!(parse_disk_usage(earlier), None);
        let current = format!("{earlier}metastore_engine_reclaimable_bytes 30\n");
        let usage = parse_disk_usage(&current).unwrap();
        assert_eq!((usage.total, usage.reclaimable), (900, 30));
    }

    #[tokio::test]
    async fn reads_the_last_log_id_from_metrics() {
        let _clock = stop_clock();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert!(stream.read(&mut [0; 512]).await.unwrap() > 0);
            let response = "HTTP/1.1 200 OK\r\n\r\n# TYPE metastore_raft_last_index gauge\n\
                metastore_raft_last_index 812\n# TYPE metastore_raft_last_term gauge\nmetastore_raft_last_term 5\n";
            stream.write_all(response.as_bytes()).await.unwrap();
        });
        let text = get_metrics(&address).await.unwrap();
        let expected = LastLogId {
            term: 5,
            index: 812,
        };
        assert_eq!(parse_last_log_id(&text), Some(expected));
        // The metrics of an earlier version.
        assert_eq!(parse_last_log_id("metastore_raft_log_bytes 4096\n"), None);
    }
}
