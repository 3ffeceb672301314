//! The command line of the operator's binary. The flags that configure a running operator also have
//! an environment variable. The doc comments of the flags are the text of `--help`.

use std::collections::BTreeSet;
use std::net::SocketAddr;

/// Runs clusters of MetaStore on Kubernetes: keeps them as their MetaStoreCluster objects specify.
#[derive(Clone, Debug, clap::Parser)]
#[command(name = "metastore-operator", version)]
pub(crate) struct Arguments {
    /// Namespaces whose clusters are managed, separated by commas; all namespaces if empty.
    #[arg(long = "namespace", env = "METASTORE_NAMESPACE", value_delimiter = ',')]
    namespaces: Vec<String>,

    /// The namespace of one controller; all if empty.
    #[arg(skip)]
    pub(crate) namespace: String,

    /// Image of members whose cluster names none; its tag is the cluster's version.
    #[arg(long, env = "METASTORE_MEMBER_IMAGE", default_value = "metastore")]
    pub(crate) member_image: String,

    /// Let Kubernetes assign the user and group IDs of pods, as OpenShift requires.
    #[arg(long, env = "METASTORE_ASSIGNED_IDS")]
    pub(crate) assigned_ids: bool,

    /// Read Nodes and PersistentVolumes, so that members can leave nodes that are cordoned, down or
    /// deleted.
    #[arg(long, env = "METASTORE_WATCH_NODES")]
    pub(crate) watch_nodes: bool,

    /// URL of the page that explains alerts, `docs/en/runbooks.md`; if empty, alerts have no link.
    #[arg(
        long = "runbook-url",
        alias = "runbooks",
        env = "METASTORE_RUNBOOKS",
        default_value = ""
    )]
    pub(crate) runbooks: String,

    /// Address of /metrics and /healthz; `0.0.0.0` includes all IPv6 addresses.
    #[arg(long, env = "METASTORE_LISTEN_METRICS", default_value = "0.0.0.0:8080")]
    pub(crate) listen_metrics: SocketAddr,

    /// Number of clusters that are reconciled at the same time.
    #[arg(long, env = "METASTORE_CONCURRENCY", default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub(crate) concurrency: u16,

    /// Namespace of the lease for leader election.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    pub(crate) lease_namespace: String,

    /// Name of that lease.
    #[arg(long, env = "METASTORE_LEASE", default_value = "metastore-operator")]
    pub(crate) lease_name: String,

    /// Name of this operator in the lease.
    #[arg(long, env = "POD_NAME", default_value_t = format!("metastore-operator-{}", std::process::id()))]
    pub(crate) identity: String,

    /// Only check whether all CRDs are installed and an operator is running.
    #[arg(long)]
    pub(crate) check: bool,

    /// Only upgrade the existing CRDs, and hand them to this Helm release in the namespace of the
    /// lease.
    #[arg(long, value_name = "RELEASE", conflicts_with = "check")]
    pub(crate) adopt_crds: Option<String>,

    /// Log filter, such as `info` or `metastore_operator=debug`.
    #[arg(long, env = "METASTORE_LOG", default_value = "info")]
    pub(crate) log: String,
}

impl Arguments {
    /// Returns one copy of the arguments for each managed namespace, with `namespace` set. The
    /// controllers of that namespace run with it.
    pub(crate) fn per_namespace(&self) -> Vec<Self> {
        let named = self.namespaces.iter().filter(|name| !name.is_empty());
        // The set removes duplicates, because two controllers for the same namespace would
        // conflict.
        let mut namespaces: BTreeSet<String> = named.cloned().collect();
        if namespaces.is_empty() {
            namespaces.insert(String::new());
        }

        let for_namespace = |namespace| Self {
            namespace,
            ..self.clone()
        };
        namespaces.into_iter().map(for_namespace).collect()
    }
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, Parser as _};

    use super::*;

    #[test]
    fn the_help_is_unchanged() {
        // The default contains the process ID.
        let command = Arguments::command();
        crate::help_snapshot::check(
            command.mut_arg("identity", |argument| argument.default_value("<name>")),
            concat!(env!("CARGO_MANIFEST_DIR"), "/help/metastore-operator.txt"),
        );
    }

    #[test]
    fn former_flags_still_work() {
        for flag in [
            "--runbook-url=https://example.com",
            "--runbooks=https://example.com",
        ] {
            let arguments = Arguments::parse_from(["metastore-operator", flag]);
            assert_eq!(arguments.runbooks, "https://example.com", "{flag}");
        }
    }

    #[test]
    fn returns_each_namespace_once_or_all() {
        let namespaces = |flag: &str| -> Vec<String> {
            let arguments = Arguments::parse_from(["metastore-operator", flag]);
            let each = arguments.per_namespace().into_iter();
            each.map(|arguments| arguments.namespace).collect()
        };
        assert_eq!(
            namespaces("--namespace=store,shop,store"),
            ["shop", "store"]
        );
        assert_eq!(namespaces("--namespace="), [""]);
        assert_eq!(namespaces("--concurrency=8"), [""]);
    }
}
