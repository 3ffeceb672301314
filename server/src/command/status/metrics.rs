//! Reads `/metrics` on a member's client port, and picks the figures that `metastore status` needs.

use anyhow::{Context, ensure};
use axum::body::{Body, to_bytes};
use hyper::client::conn::{http1, http2};
use hyper::{Request, header};
use hyper_util::rt::{TokioExecutor, TokioIo};
use metastore_transport::stream::Stream;
use metastore_transport::url::Url;

use super::observation::Metrics;

/// The limit is many times what a member with `--metrics=extensive` sends.
const MAX_METRICS_BYTES: usize = 16 << 20;

/// Requests the metrics over `stream`, which is a new connection to `url`.
pub(super) async fn fetch(url: &str, stream: Stream) -> anyhow::Result<Metrics> {
    let url = Url::parse(url)?;
    let host = if url.is_unix() {
        "localhost"
    } else {
        url.authority()
    };

    // With TLS, the connection has negotiated HTTP/2. Without TLS it must use HTTP/1, because etcd
    // then treats every HTTP/2 connection as gRPC.
    let stream = TokioIo::new(stream);
    let response = if url.is_secure() {
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
        tokio::spawn(connection);
        let request = Request::get(format!("https://{host}/metrics"));
        sender.send_request(request.body(Body::empty())?).await?
    } else {
        let (mut sender, connection) = http1::handshake(stream).await?;
        tokio::spawn(connection);
        let request = Request::get("/metrics").header(header::HOST, host);
        sender.send_request(request.body(Body::empty())?).await?
    };

    let status = response.status();
    ensure!(status.is_success(), "the response is {status}");
    let body = to_bytes(Body::new(response.into_body()), MAX_METRICS_BYTES).await;
    let body = body.context("the response is incomplete or too long")?;
    Ok(parse(&String::from_utf8_lossy(&body)))
}

/// Parses the text format of Prometheus.
fn parse(text: &str) -> Metrics {
    let mut metrics = Metrics::default();
    for line in text.lines() {
        let Some((series, value)) = line.rsplit_once(' ') else {
            continue;
        };
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        // Each label that is needed here is the only label of its series, so the first value is
        // taken.
        let label = labels.split('"').nth(1);
        let value = value.parse::<f64>().ok().filter(|value| *value >= 0.0);
        let number = value.map(|value| value as u64);
        let is_set = number.map(|number| number > 0);

        metrics.is_metastore |= name.starts_with("metastore_");
        match name {
            "etcd_server_id" => {
                metrics.member = label.and_then(|id| u64::from_str_radix(id, 16).ok());
            }
            "etcd_server_version" => metrics.version = label.map(String::from),
            "etcd_server_has_leader" => metrics.has_leader = is_set,
            "etcd_server_is_leader" => metrics.is_leader = is_set,
            "etcd_mvcc_db_total_size_in_bytes" => metrics.size = number,
            "etcd_server_quota_backend_bytes" => metrics.quota = number,
            "metastore_server_version" => metrics.metastore_version = label.map(String::from),
            "metastore_switch_waiting" => metrics.is_waiting_to_switch = is_set == Some(true),
            "metastore_storage_full" => metrics.is_disk_full = is_set == Some(true),
            "metastore_raft_replication_blocked" => {
                metrics.is_replication_blocked |= is_set == Some(true);
            }
            "metastore_wal_running_sync_seconds" => metrics.running_sync_seconds = number,
            "metastore_backup_lag_seconds" => metrics.backup_lag_seconds = number,
            "metastore_backup_bytes" => metrics.backup_bytes = number,
            "metastore_backup_errors_total" => metrics.backup_errors = number,
            _ => {}
        }
    }
    metrics
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_member_sends_is_known() {
        let text = "# TYPE etcd_server_is_leader gauge\n\
                    etcd_server_id{server_id=\"1f\"} 1\n\
                    etcd_server_has_leader 0\n\
                    etcd_server_quota_backend_bytes 2.147483648e+09\n\
                    etcd_mvcc_db_total_size_in_bytes NaN\n<html>";
        let expected = Metrics {
            member: Some(31),
            has_leader: Some(false),
            quota: Some(2 << 30),
            ..Metrics::default()
        };
        assert_eq!(parse(text), expected);
    }
}
