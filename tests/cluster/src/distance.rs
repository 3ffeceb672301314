//! A proxy that makes a member seem far away from the others.

use std::time::Duration;

use anyhow::Result;
use metastore_harness::{Member, Port};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use crate::proxy::listen_before;

/// Number of reads that can be on their way in one direction.
const MAX_READS_IN_FLIGHT: usize = 1_024;

/// Delays all bytes on the connections to a member's peer URL.
pub struct Distance {
    accepting: JoinHandle<()>,
    /// The port on which the member listens.
    _port: Port,
}

impl Distance {
    /// Creates the proxy for a member that is started later.
    pub async fn before(member: &mut Member, round_trip: Duration) -> Result<Self> {
        let (listener, port) = listen_before(member).await?;
        let address = ("127.0.0.1", port.number());
        let accepting = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let Ok(server) = TcpStream::connect(address).await else {
                    continue;
                };
                // These calls can only fail on a closed connection.
                let _ = client.set_nodelay(true).and(server.set_nodelay(true));
                let ((from_client, to_client), (from_server, to_server)) =
                    (client.into_split(), server.into_split());
                tokio::spawn(carry(from_client, to_server, round_trip / 2));
                tokio::spawn(carry(from_server, to_client, round_trip / 2));
            }
        });
        Ok(Self {
            accepting,
            _port: port,
        })
    }
}

impl Drop for Distance {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, delay: Duration) {
    let (sender, mut receiver) = mpsc::channel(MAX_READS_IN_FLIGHT);
    let read = async move {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(bytes @ 1..) = from.read(&mut buffer).await
            && sender
                .send((Instant::now() + delay, buffer[..bytes].to_vec()))
                .await
                .is_ok()
        {}
    };
    let write = async move {
        while let Some((arrival, bytes)) = receiver.recv().await {
            sleep_until(arrival).await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(read, write);
}
