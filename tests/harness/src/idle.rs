//! Clients that never close their connections.

use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// The start of HTTP/2 with empty settings.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Opens connections to a port, and sends no request on them. They are closed when the returned value is dropped.
pub async fn idle_connections(url: &str, count: usize) -> Result<Vec<TcpStream>> {
    raise_file_limit()?;
    let address = url.rsplit('/').next().unwrap_or_default();
    let mut open = Vec::with_capacity(count);
    for number in 0..count {
        let connection = tokio::time::timeout(TIMEOUT, TcpStream::connect(address));
        let mut stream = connection
            .await
            .with_context(|| format!("connection {number} to {address}"))??;
        stream.write_all(PREFACE).await?;
        open.push(stream);
    }
    Ok(open)
}

/// Raises this process's limit of open files to the hard limit.
fn raise_file_limit() -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let limit = Rlimit {
        current: maximum,
        maximum,
    };
    setrlimit(Resource::Nofile, limit).context("raising the limit of open files")
}
