//! The flags that select the source cluster and the connection to it.

use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use metastore_transport::remote::{ClientTimeouts, ClusterAccess};
use metastore_transport::tls::TlsOptions;

/// A running cluster of etcd or MetaStore.
#[derive(Args)]
pub(super) struct ClusterArgs {
    /// Client URLs of its members, separated by commas.
    #[arg(long, value_delimiter = ',', required = true)]
    from: Vec<String>,
    /// File with the trusted CA certificates, for https.
    #[arg(long)]
    cacert: Option<PathBuf>,
    /// File with the client certificate.
    #[arg(long, requires = "key")]
    cert: Option<PathBuf>,
    /// File with the key of this certificate.
    #[arg(long, requires = "cert")]
    key: Option<PathBuf>,
    /// `name:password` of a user with the role root, if authentication is enabled. Prefer METASTORE_SOURCE_USER, because
    /// other users can see the command line.
    #[arg(long, env = "METASTORE_SOURCE_USER", hide_env_values = true)]
    user: Option<String>,
}

impl ClusterArgs {
    pub(super) fn access(&self) -> anyhow::Result<ClusterAccess> {
        let user = self.user.as_ref().map(|user| {
            let (name, password) = user.split_once(':').context("--user is name:password")?;
            anyhow::Ok((name.to_owned(), password.to_owned()))
        });
        let with_scheme = |url: &String| {
            if url.contains("://") {
                url.clone()
            } else {
                format!("http://{url}")
            }
        };
        Ok(ClusterAccess {
            endpoints: self.from.iter().map(with_scheme).collect(),
            tls: TlsOptions {
                cert_file: self.cert.clone(),
                key_file: self.key.clone(),
                trusted_ca_file: self.cacert.clone(),
                ..TlsOptions::default()
            },
            timeouts: ClientTimeouts::default(),
            user: user.transpose()?,
        })
    }
}
