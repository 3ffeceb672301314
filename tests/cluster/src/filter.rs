//! A proxy for a member's peer port that drops the connections of selected processes, like a packet filter.

use std::fs;
use std::io;
use std::path::Path;

use anyhow::Result;
use metastore_harness::{Member, Port};
use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::proxy::listen_before;

/// Forwards connections to a member's peer port.
pub struct PortFilter {
    /// Processes whose connections are dropped.
    dropped: watch::Sender<Vec<u32>>,
    accepting: JoinHandle<()>,
    /// The port on which the member listens.
    _port: Port,
}

impl PortFilter {
    /// Listens at the peer URL of a member that is started later.
    pub async fn before(member: &mut Member) -> Result<Self> {
        let (listener, port) = listen_before(member).await?;
        let member_port = port.number();
        let (dropped, dropped_receiver) = watch::channel(Vec::new());
        let accepting = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(forward(stream, member_port, dropped_receiver.clone()));
            }
        });
        Ok(Self {
            dropped,
            accepting,
            _port: port,
        })
    }

    /// Drops all data on the connections that these processes have opened or open from now on. Neither end is notified.
    /// Connections that are no longer dropped are closed.
    pub fn drop_from(&self, processes: &[u32]) {
        self.dropped.send_replace(processes.to_vec());
    }
}

impl Drop for PortFilter {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn forward(
    mut client: TcpStream,
    member_port: u16,
    mut dropped: watch::Receiver<Vec<u32>>,
) -> io::Result<()> {
    let port = client.peer_addr()?.port();
    let mut server = None;
    let forwarding = async {
        let server = server.insert(TcpStream::connect(("127.0.0.1", member_port)).await?);
        server.set_nodelay(true)?;
        client.set_nodelay(true)?;
        copy_bidirectional(&mut client, server).await
    };
    if !is_dropped(&mut dropped, port).await {
        tokio::select! {
            () = wait_for_change(&mut dropped, port, true) => {}
            result = forwarding => return result.map(drop),
        }
    }
    // Both streams stay open.
    wait_for_change(&mut dropped, port, false).await;
    Ok(())
}

/// Waits for a change after which [`is_dropped`] is `expected`, or for the end of the filter.
async fn wait_for_change(dropped: &mut watch::Receiver<Vec<u32>>, port: u16, expected: bool) {
    while dropped.changed().await.is_ok() && is_dropped(dropped, port).await != expected {}
}

/// Returns whether the connection from this port is dropped now. The search is slow on a machine with many sockets, and
/// must not delay other connections.
async fn is_dropped(dropped: &mut watch::Receiver<Vec<u32>>, port: u16) -> bool {
    let processes = dropped.borrow_and_update().clone();
    let search = tokio::task::spawn_blocking(move || opened_by(&processes, port));
    search.await.unwrap_or(false)
}

/// Returns whether one of the processes has a TCP socket with this local port.
fn opened_by(processes: &[u32], port: u16) -> bool {
    if processes.is_empty() {
        return false;
    }
    // local_address is the second column, the inode the tenth.
    let table = fs::read_to_string("/proc/net/tcp").unwrap_or_default();
    let address = format!(":{port:04X}");
    let mut sockets = table.lines().filter_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let is_local = columns.get(1)?.ends_with(&address);
        is_local.then(|| format!("socket:[{}]", columns.get(9).unwrap_or(&"")))
    });
    sockets.any(|socket| {
        processes
            .iter()
            .any(|process| has_socket(*process, &socket))
    })
}

fn has_socket(process: u32, socket: &str) -> bool {
    let Ok(descriptors) = fs::read_dir(format!("/proc/{process}/fd")) else {
        return false;
    };
    let mut links =
        descriptors.filter_map(|descriptor| fs::read_link(descriptor.ok()?.path()).ok());
    links.any(|link| link == Path::new(socket))
}
