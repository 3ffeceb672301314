//! Reads the members' last log entries from their metrics. etcd's API only reports the committed index, and a member
//! without a quorum may have more entries that were acknowledged.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use futures::future::join_all;
use metastore_plan::build::metrics_url;
use metastore_plan::{ClusterObject, LastLogId, Ordinal};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::members::address;
use crate::tls::host_and_port;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of the response. That of a member is a tenth of it.
const MAX_RESPONSE_BYTES: u64 = 4 << 20;

/// Returns the last log entries of these members, as far as they report them.
pub(super) async fn last_log_ids(
    cluster: &ClusterObject,
    members: Vec<Ordinal>,
) -> BTreeMap<Ordinal, LastLogId> {
    let mut requests = Vec::new();
    for ordinal in members {
        let url = metrics_url(cluster, &cluster.name_of(ordinal));
        requests.push(async move {
            let url = address(&url);
            let text = timeout(REQUEST_TIMEOUT, get_metrics(host_and_port(&url)));
            let text = text.await.ok()?.ok()?;
            Some((ordinal, parse_last_log_id(&text)?))
        });
    }
    join_all(requests).await.into_iter().flatten().collect()
}

/// Returns the response of `/metrics`, including the HTTP headers, from `address`, a host and a port.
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

fn parse_last_log_id(text: &str) -> Option<LastLogId> {
    let number = |name: &str| {
        let mut lines = text.lines();
        let number = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
        Some(number.parse::<f64>().ok()? as u64)
    };
    Some(LastLogId {
        term: number("metastore_raft_last_term")?,
        index: number("metastore_raft_last_index")?,
    })
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::stopped_clock::stop_clock;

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
