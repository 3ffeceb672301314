//! The port on which `metastore backup` serves `/metrics`. It has the same flags and guards as the
//! metrics port of a member.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use axum::Router;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use clap::Args;
use metastore_backup::ClusterMetrics;
use metastore_metrics::{Collect, TEXT_CONTENT_TYPE};
use metastore_transport::listen::{self, BoundListener};
use metastore_transport::tls::{ServerTls, TlsOptions, Version, cipher};
use metastore_transport::url::Url;
use tokio_util::sync::CancellationToken;

use crate::command::port::{self, ConnectionOptions, Port};
use crate::file_budget::proxy_clients;

const CONNECTION_OPTIONS: ConnectionOptions = ConnectionOptions {
    max_concurrent_streams: 16,
    keepalive_interval: Some(Duration::from_secs(60)),
    keepalive_timeout: Duration::from_secs(20),
    logs_requests: false,
};
/// The limit for connections to the port is computed from at most this many file descriptors, even
/// if the process may open more, so that enough of them remain for the backups.
const MAX_OPEN_FILES: u64 = 1024;

#[derive(Args)]
pub(super) struct MetricsArgs {
    /// URLs on which /metrics is served, separated by commas. By default no port is opened.
    #[arg(long, value_name = "URLS", value_delimiter = ',', value_parser = Url::parse)]
    listen_metrics_urls: Vec<Url>,
    /// Certificate of the port, for https.
    #[arg(long, value_name = "FILE", requires = "key_file")]
    cert_file: Option<PathBuf>,
    /// Its key.
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
    /// CA certificates of the port's clients, which must then present a certificate.
    #[arg(long, value_name = "FILE")]
    trusted_ca_file: Option<PathBuf>,
    /// Revoked certificates of clients.
    #[arg(long, value_name = "FILE", requires = "trusted_ca_file")]
    client_crl_file: Option<PathBuf>,
    /// Accepted common names of clients, separated by commas.
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        requires = "trusted_ca_file"
    )]
    client_cert_allowed_cn: Vec<String>,
    /// Host names, for one of which the certificate of a client must be valid.
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        requires = "trusted_ca_file",
        conflicts_with = "client_cert_allowed_cn"
    )]
    client_cert_allowed_hostname: Vec<String>,
    /// Lowest TLS version of the port: TLS1.2 or TLS1.3.
    #[arg(long, value_name = "VERSION", value_parser = version)]
    tls_min_version: Option<Version>,
    /// Highest TLS version of the port.
    #[arg(long, value_name = "VERSION", value_parser = version)]
    tls_max_version: Option<Version>,
    /// TLS 1.2 cipher suites of the port, separated by commas.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = cipher_suite)]
    cipher_suites: Vec<String>,
}

impl MetricsArgs {
    /// Binds a listener for each URL of `--listen-metrics-urls`. The caller must be within a tokio
    /// runtime.
    pub(super) fn bind(&self) -> anyhow::Result<MetricsPort> {
        let urls = &self.listen_metrics_urls;
        let mut tls = None;
        if let Some(options) = self.tls_options()? {
            // The directory is needed only for a generated certificate. This port never generates
            // one, so the path is empty.
            let opened = ServerTls::open("metrics TLS", &options, urls, Path::new(""));
            tls = Some(Arc::new(opened.context("the metrics port")?));
        }

        let listeners = listen::bind_all(urls, false).context("the metrics port")?;
        Ok(MetricsPort { listeners, tls })
    }

    /// Checks the TLS flags against each other, and returns their options. Returns `None` if no URL
    /// uses TLS.
    fn tls_options(&self) -> anyhow::Result<Option<TlsOptions>> {
        let options = TlsOptions {
            cert_file: self.cert_file.clone(),
            key_file: self.key_file.clone(),
            trusted_ca_file: self.trusted_ca_file.clone(),
            crl_file: self.client_crl_file.clone(),
            allowed_cns: self.client_cert_allowed_cn.clone(),
            allowed_hostnames: self.client_cert_allowed_hostname.clone(),
            min_version: self.tls_min_version,
            max_version: self.tls_max_version,
            cipher_suites: self.cipher_suites.clone(),
            ..TlsOptions::default()
        };
        if !self.listen_metrics_urls.iter().any(Url::is_secure) {
            ensure!(
                options == TlsOptions::default(),
                "--cert-file and the other flags of the metrics port need an https URL in \
                 --listen-metrics-urls; the connection to the cluster has --cacert, --cert and --key"
            );
            return Ok(None);
        }

        ensure!(
            self.cert_file.is_some(),
            "an https URL in --listen-metrics-urls needs --cert-file and --key-file"
        );
        // Without a minimum the comparison passes, because `None` is less than any version.
        ensure!(
            self.tls_max_version.is_none() || self.tls_min_version <= self.tls_max_version,
            "--tls-min-version is greater than --tls-max-version"
        );
        ensure!(
            self.tls_min_version != Some(Version::Tls13) || self.cipher_suites.is_empty(),
            "cipher suites cannot be configured when only TLS1.3 is enabled"
        );
        Ok(Some(options))
    }
}

/// The bound listeners, which do not serve yet. There are none without `--listen-metrics-urls`.
pub(super) struct MetricsPort {
    listeners: Vec<BoundListener>,
    tls: Option<Arc<ServerTls>>,
}

impl MetricsPort {
    /// Starts tasks that serve `/metrics` until the process exits. `file_limit` is the process's
    /// limit of open files.
    pub(super) fn serve(self, metrics: Arc<ClusterMetrics>, file_limit: Option<u64>) {
        if self.listeners.is_empty() {
            return;
        }

        let router = Router::new()
            .route("/metrics", get(render))
            .with_state(metrics);
        let limit = proxy_clients(Some(file_limit.unwrap_or(u64::MAX).min(MAX_OPEN_FILES)));
        // The budget limits the memory of the requests to all listeners together.
        let budget = port::start_budget();

        for listener in self.listeners {
            let port = Port {
                listener,
                tls: self.tls.clone(),
                router: router.clone(),
                limit: limit.clone(),
                budget: budget.clone(),
                options: CONNECTION_OPTIONS,
            };
            tokio::spawn(port.serve(CancellationToken::new()));
        }
    }
}

async fn render(State(metrics): State<Arc<ClusterMetrics>>) -> Response {
    let text = metrics.scrape().to_text();
    ([(header::CONTENT_TYPE, TEXT_CONTENT_TYPE)], text).into_response()
}

fn version(name: &str) -> Result<Version, &'static str> {
    Version::named(name).ok_or("expected TLS1.2 or TLS1.3")
}

fn cipher_suite(name: &str) -> Result<String, &'static str> {
    if !cipher::is_known(name) {
        return Err("expected a name such as TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256");
    }
    Ok(name.to_owned())
}
