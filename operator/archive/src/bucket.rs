//! Opens the bucket in which the file of a backup is stored. `location.rs` calls [`open`] for every
//! location that is not a local path. The URL of the file selects the provider, and the credentials
//! come from environment variables:
//!
//! - `s3://<bucket>/<path>` uses `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and
//!   `AWS_SESSION_TOKEN`.
//! - `gs://<bucket>/<path>` uses `GOOGLE_SERVICE_ACCOUNT_KEY`, which has the JSON file of a service
//!   account's key.
//! - `azure://<account>/<container>/<path>` uses `AZURE_STORAGE_ACCOUNT_KEY` or
//!   `AZURE_STORAGE_KEY`.
//!
//! If the arguments name no region or endpoint for S3, these come from `AWS_REGION` or
//! `AWS_DEFAULT_REGION`, and from `AWS_ENDPOINT_URL_S3` or `AWS_ENDPOINT_URL`.
//!
//! Without credentials the command fails, unless `--own-identity` tells it to use the *cloud
//! identity* of the pod: the permissions that the cloud provider gives to the pod's service
//! account. The node has such an identity, too. For S3 and Azure that of the node is never used:
//! see [`credentials`]. Google Cloud has one metadata server for both identities, so there it
//! depends on the configuration of the node.

mod aws;
mod content_md5;
mod credentials;

use std::env;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStore};
use reqwest::Certificate;

use crate::http_client::{BucketConnector, retry_config};
use aws::s3_store;
use credentials::{azure_builder, key, s3_builder};

/// The provider of a bucket, and how to connect to it. Region, endpoint, style and encryption apply
/// where the provider supports them.
#[derive(clap::Args, Clone, Default)]
pub(crate) struct BucketArgs {
    /// Region of an S3 bucket; that of the credentials or us-east-1 if absent.
    #[arg(long)]
    region: Option<String>,
    /// URL of the service, unless it is that of Amazon or Azure.
    #[arg(long)]
    endpoint: Option<String>,
    /// File with CA certificates that are trusted in addition to the public ones.
    #[arg(long)]
    authorities: Option<PathBuf>,
    /// Address the bucket by its own host name instead of a path.
    #[arg(long)]
    virtual_hosted_style: bool,
    /// Server-side encryption of S3, `AES256` or `aws:kms`; the bucket's default if absent.
    #[arg(long)]
    encryption: Option<String>,
    /// ID of the key for `aws:kms`, unless it is the account's default.
    #[arg(long)]
    kms_key: Option<String>,
    /// Use the cloud identity of the pod's service account instead of a key.
    #[arg(long)]
    own_identity: bool,
}

/// Returns the client for the bucket of a file, and the file's path in it. `service` says how to
/// connect to the storage service that has the bucket.
pub(crate) fn open(
    url: &str,
    service: &BucketArgs,
) -> anyhow::Result<(Arc<dyn ObjectStore>, Path)> {
    let no_file = || format!("{url} names no file");
    let (scheme, location) = url.split_once("://").with_context(no_file)?;
    // The first part of the location is the bucket, or for Azure the account.
    let (first, rest) = location.split_once('/').with_context(no_file)?;

    let (store, path) = match scheme {
        "s3" => {
            let service = service.or_variables(variable);
            let builder = s3_builder(&service)?.with_retry(retry_config());
            (s3_store(builder, first, &service)?, rest)
        }
        "gs" => {
            let mut builder = GoogleCloudStorageBuilder::new().with_retry(retry_config());
            if !service.own_identity {
                let key = key("GOOGLE_SERVICE_ACCOUNT_KEY", "serviceAccountKey")?;
                builder = builder.with_service_account_key(key);
            }
            (gcs_store(builder, first, service)?, rest)
        }
        "azure" => {
            let (container, path) = rest.split_once('/').with_context(no_file)?;
            let builder = azure_builder(service)?.with_retry(retry_config());
            (azure_store(builder, first, container, service)?, path)
        }
        _ => bail!("{url}: unsupported scheme {scheme}"),
    };

    Ok((store, Path::parse(path)?))
}

/// Returns the value of a variable that is set and not empty.
fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn options(service: &BucketArgs) -> ClientOptions {
    let endpoint = service.endpoint.as_ref();
    let allow_http = endpoint.is_some_and(|url| url.starts_with("http://"));
    ClientOptions::new().with_allow_http(allow_http)
}

/// Returns the connector for a bucket's HTTP clients, with the CA certificates of `--authorities`.
fn connector(service: &BucketArgs) -> anyhow::Result<BucketConnector> {
    let Some(file) = &service.authorities else {
        return Ok(BucketConnector::new(Vec::new()));
    };
    let pem = std::fs::read(file).with_context(|| file.display().to_string())?;
    let cas = Certificate::from_pem_bundle(&pem)?;
    ensure!(
        !cas.is_empty(),
        "{} contains no certificate",
        file.display()
    );
    Ok(BucketConnector::new(cas))
}

fn gcs_store(
    builder: GoogleCloudStorageBuilder,
    bucket: &str,
    service: &BucketArgs,
) -> anyhow::Result<Arc<dyn ObjectStore>> {
    let store = builder
        .with_client_options(options(service))
        .with_http_connector(connector(service)?)
        .with_bucket_name(bucket);
    Ok(Arc::new(store.build()?))
}

fn azure_store(
    builder: MicrosoftAzureBuilder,
    account: &str,
    container: &str,
    service: &BucketArgs,
) -> anyhow::Result<Arc<dyn ObjectStore>> {
    let mut store = builder
        .with_client_options(options(service))
        .with_http_connector(connector(service)?)
        .with_account(account)
        .with_container_name(container);
    if let Some(endpoint) = &service.endpoint {
        store = store.with_endpoint(endpoint.clone());
    }
    Ok(Arc::new(store.build()?))
}

#[cfg(test)]
mod tests {
    use object_store::aws::AmazonS3Builder;
    use object_store::{ObjectStoreExt as _, RetryConfig};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;
    use tokio_rustls::rustls::ServerConfig;
    use tokio_rustls::rustls::crypto::ring;
    use tokio_rustls::rustls::pki_types::pem::PemObject as _;
    use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

    use crate::stopped_clock::stop_clock;
    use crate::trial_member::make_certificates;

    use super::*;

    #[test]
    fn the_store_uses_the_requested_bucket() {
        let service = BucketArgs::default();
        // Without OAuth, so that no private key is needed.
        let key = r#"{"client_email": "", "private_key": "", "private_key_id": "", "disable_oauth": true}"#;
        let builder = GoogleCloudStorageBuilder::new().with_service_account_key(key);
        let store = gcs_store(builder, "backups", &service).unwrap();
        assert_eq!(store.to_string(), "GoogleCloudStorage(backups)");
        let builder = MicrosoftAzureBuilder::new().with_access_key("c2VjcmV0");
        let store = azure_store(builder, "orders", "backups", &service).unwrap();
        let expected = "MicrosoftAzure { account: orders, container: backups }";
        assert_eq!(store.to_string(), expected);
    }

    #[test]
    fn no_request_is_sent_without_a_key_or_an_identity() {
        let with_identity = BucketArgs {
            own_identity: true,
            ..BucketArgs::default()
        };
        let error = |url: &str, service: &BucketArgs| open(url, service).unwrap_err().to_string();
        let (amazon, google) = ("s3://backups/monday.db", "gs://backups/monday.db");
        let azure = "azure://orders/backups/monday.db";
        for url in [amazon, google, azure] {
            let error = error(url, &BucketArgs::default());
            assert!(error.starts_with("the key in "), "{url}: {error}");
        }
        for url in [amazon, azure] {
            let error = error(url, &with_identity);
            assert!(error.contains("has no cloud identity"), "{url}: {error}");
        }
    }

    #[test]
    fn a_location_needs_a_path_in_the_bucket() {
        for url in ["s3://backups", "gs://backups", "azure://orders/backups"] {
            let error = open(url, &BucketArgs::default()).unwrap_err().to_string();
            assert_eq!(error, format!("{url} names no file"));
        }
    }

    /// Starts an empty S3 service, and writes its certificate into a directory. Returns its URL.
    async fn empty_service(directory: &std::path::Path) -> String {
        let chain = CertificateDer::from_pem_file(directory.join("tls.crt")).unwrap();
        let key = PrivateKeyDer::from_pem_file(directory.join("tls.key")).unwrap();
        #[allow(deprecated, reason = "object_store uses ring, too")]
        let provider = ring::default_provider();
        let config = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![chain], key)
            .unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                // A client that does not trust the certificate closes the connection.
                let Ok(mut stream) = acceptor.accept(socket).await else {
                    continue;
                };
                let received = stream.read(&mut [0; 4096]).await;
                if received.is_ok_and(|bytes| bytes > 0) {
                    let response = b"HTTP/1.1 404 Not Found\r\nConnection: close\r\n\r\n";
                    stream.write_all(response).await.unwrap();
                    stream.flush().await.unwrap();
                }
            }
        });
        format!("https://localhost:{port}")
    }

    #[tokio::test]
    async fn a_service_with_a_private_ca_is_trusted_if_the_ca_is_configured() {
        let _clock = stop_clock();
        let directory = tempfile::tempdir().unwrap();
        make_certificates(directory.path()).unwrap();
        let endpoint = empty_service(directory.path()).await;
        let ca_file = directory.path().join("ca.crt");
        for (authorities, is_trusted) in [(None, false), (Some(ca_file), true)] {
            let service = BucketArgs {
                endpoint: Some(endpoint.clone()),
                authorities,
                ..BucketArgs::default()
            };
            let no_retries = RetryConfig {
                max_retries: 0,
                ..RetryConfig::default()
            };
            let builder = AmazonS3Builder::new()
                .with_access_key_id("tests")
                .with_secret_access_key("only-for-tests")
                .with_retry(no_retries);
            let store = s3_store(builder, "backups", &service).unwrap();
            let error = store.head(&Path::from("monday.db")).await.unwrap_err();
            let has_responded = matches!(error, object_store::Error::NotFound { .. });
            assert_eq!(has_responded, is_trusted, "{error}");
        }
    }

    /// Receives a file that ends with these bytes, and returns the request headers.
    async fn receive_upload(listener: TcpListener, end: &[u8]) -> String {
        let (mut socket, _) = listener.accept().await.unwrap();
        let mut request = Vec::new();
        while !request.ends_with(end) {
            let bytes = socket.read_buf(&mut request).await.unwrap();
            assert_ne!(bytes, 0, "it ends too early");
        }
        let response =
            b"HTTP/1.1 200 OK\r\nETag: \"1\"\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
        socket.write_all(response).await.unwrap();
        String::from_utf8(request).unwrap()
    }

    #[tokio::test]
    async fn a_file_in_azure_is_deleted_with_a_batch_request() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let service = BucketArgs {
            endpoint: Some(format!("http://{}", listener.local_addr().unwrap())),
            ..BucketArgs::default()
        };
        let builder = MicrosoftAzureBuilder::new().with_access_key("c2VjcmV0");
        let store = azure_store(builder, "orders", "backups", &service).unwrap();
        let path = Path::from("monday.db");
        // The response is not that of a batch.
        let (_, request) = tokio::join!(store.delete(&path), receive_upload(listener, b"--\r\n"));
        for start in [
            "POST /backups?restype=container&comp=batch ",
            "authorization: SharedKey orders:",
            "DELETE /backups/monday.db ",
        ] {
            assert!(
                request.lines().any(|line| line.starts_with(start)),
                "{request}"
            );
        }
    }

    #[tokio::test]
    async fn uploads_request_the_configured_encryption() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let service = BucketArgs {
            endpoint: Some(format!("http://localhost:{port}")),
            encryption: Some("aws:kms".into()),
            kms_key: Some("backups".into()),
            ..BucketArgs::default()
        };
        let builder = AmazonS3Builder::new()
            .with_access_key_id("tests")
            .with_secret_access_key("only-for-tests");
        let store = s3_store(builder, "backups", &service).unwrap();
        let path = Path::from("monday.db");
        let (written, request) = tokio::join!(
            store.put(&path, "content".into()),
            receive_upload(listener, b"content")
        );
        written.unwrap();
        for header in [
            "x-amz-server-side-encryption: aws:kms",
            "x-amz-server-side-encryption-aws-kms-key-id: backups",
        ] {
            assert!(request.lines().any(|line| line == header), "{request}");
        }
    }
}
