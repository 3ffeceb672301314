//! Clients that remain usable when members are restarted.

use std::future::Future;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use metastore_harness::Clients;
use metastore_harness::requests::put;
use tonic::transport::Endpoint;

/// Returns clients of a member that connect when they are used, and reconnect after a restart of the member.
pub fn lazy_clients(url: &str) -> Result<Clients> {
    let endpoint = Endpoint::from_shared(url.to_owned())
        .with_context(|| format!("the URL {url}"))?
        .connect_timeout(Duration::from_secs(2))
        .tcp_nodelay(true);
    Ok(Clients::new(endpoint.connect_lazy()))
}

/// Repeats a put until it is acknowledged, for at most a minute.
pub async fn write(url: &str, key: &str, value: &str) -> Result<()> {
    let request = put(key.to_owned(), value.to_owned());
    retry("a write", Duration::from_secs(60), async || {
        lazy_clients(url)?.kv.put(request.clone()).await?;
        Ok(())
    })
    .await
}

/// Repeats the request until it succeeds. The error describes the last attempt.
pub async fn retry<T, F>(
    description: &str,
    timeout: Duration,
    mut request: impl FnMut() -> F,
) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let deadline = Instant::now() + timeout;
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let last_error =
            match tokio::time::timeout(remaining.min(Duration::from_secs(10)), request()).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) => format!("{error:#}"),
                Err(_) => "no response".to_owned(),
            };
        if Instant::now() >= deadline {
            bail!("{description}: not within {timeout:?}; the last attempt: {last_error}");
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
