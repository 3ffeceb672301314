//! Runs a member that only serves reads of its data directory. The command
//! `metastore snapshot serve` uses it to show the content of a backup. Such a member has no peer
//! port, and connects to nothing.

use std::io;
use std::pin::pin;
use std::sync::Arc;

use anyhow::anyhow;
use metastore_api::TokenProvider;
use metastore_blocking::start_runtime;
use metastore_data_dir::DataDirectory;
use metastore_node::{Access, Node};
use metastore_transport::url;
use tokio_util::sync::CancellationToken;

use super::client_ports::{BoundPorts, serve_clients};
use super::member::stop_after_error;
use super::node_options;
use crate::config::Config;
use crate::file_budget::FileBudget;
use crate::process;

/// Serves the client URLs until `stopped` resolves. Calls `on_ready` when clients can connect.
pub(crate) fn serve_read_only(
    config: &Config,
    on_ready: impl FnOnce(),
    stopped: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let file_limit = process::raise_file_limit().unwrap_or_else(|_| process::file_limit());
    let files = FileBudget::new(file_limit, config.raft.log_retention_bytes)?;
    let mut builder = metastore_machine::runtime_builder(process::MAX_WORKERS)?;
    let runtime = start_runtime(&mut builder)?;

    let result = runtime.block_on(async {
        let data = DataDirectory::open(&config.data.location)?;
        let node = start_node(config, &data, &files).await?;

        let stop = CancellationToken::new();
        let mut serving = pin!(serve(config, &node, &files, on_ready, &stop));
        let result = tokio::select! {
            result = &mut serving => result.and(Err(anyhow!("the socket has closed"))),
            failure = node.wait_failed() => Err(failure.into()),
            () = stopped => {
                stop.cancel();
                serving.await
            }
        };

        // Despite its name, this also serves for a normal end. It stops the node within a timeout.
        stop_after_error(&node).await;
        result
    });
    runtime.shutdown_background();
    result
}

async fn start_node(
    config: &Config,
    data: &DataDirectory,
    files: &FileBudget,
) -> anyhow::Result<Node> {
    let dialer = node_options::dialer(config)?;
    let mut options = node_options::node_options(config, data, dialer).await?;
    options.access = Access::ReadOnly;
    options.engine_options.open_files = files.engine_files;
    options.connect = Arc::new(|_| Box::pin(async { Err(io::ErrorKind::Unsupported.into()) }));
    Ok(Node::start(options).await?)
}

/// Waits until the node is ready, and only then opens the client ports and serves them.
async fn serve(
    config: &Config,
    node: &Node,
    files: &FileBudget,
    on_ready: impl FnOnce(),
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    let advertised = url::to_strings(&config.advertise.client);
    let ready = node.wait_ready(&config.name, &advertised);
    if stop.run_until_cancelled(ready).await.is_none() {
        return Ok(());
    }

    let ports = BoundPorts::open(config)?;
    on_ready();
    serve_clients(
        config,
        ports,
        node,
        TokenProvider::Simple,
        None,
        files,
        stop,
    )
    .await
}
