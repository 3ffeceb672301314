//! The arguments that several subcommands of `kubectl metastore` have. The doc comments of the
//! fields are the text of `--help`.

use std::path::PathBuf;

/// The Kubernetes cluster and namespace.
#[derive(clap::Args)]
pub(crate) struct KubeArgs {
    /// Namespace of the cluster; that of the context if absent.
    #[arg(short, long, global = true)]
    pub(crate) namespace: Option<String>,
    /// Context of the kubeconfig; the current one if absent.
    #[arg(long, global = true)]
    pub(crate) context: Option<String>,
    /// The kubeconfig; the same as kubectl's if absent.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) kubeconfig: Option<PathBuf>,
}

/// The cluster of an operation.
#[derive(clap::Args)]
pub(crate) struct ClusterArgs {
    /// Name of the cluster.
    pub(crate) cluster: String,
    /// Only request the operation, and do not wait until it is finished.
    #[arg(long)]
    pub(crate) no_wait: bool,
}
