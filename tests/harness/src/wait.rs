//! Polls until a condition holds.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// Only detects a hang, so it is long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until `condition` returns true. Fails with its first error, or with `message` after a minute.
pub async fn eventually(
    message: &str,
    mut condition: impl AsyncFnMut() -> Result<bool>,
) -> Result<()> {
    let poll = async {
        while !condition().await? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    let polled = tokio::time::timeout(TIMEOUT, poll).await;
    polled.with_context(|| message.to_owned())?
}

/// Calls `attempt` until it succeeds. After `timeout`, fails with its last error.
pub async fn retry<T>(timeout: Duration, mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + timeout;
    loop {
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) if Instant::now() >= deadline => {
                return Err(error).with_context(|| format!("still failing after {timeout:?}"));
            }
            Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    }
}
