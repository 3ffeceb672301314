//! The HTTP client with which `object_store` accesses all buckets. It replaces the library's own
//! client, which has a timeout only for the whole transfer.
//!
//! Guarantees: a request fails when no data has been transferred for a while, however long the
//! whole transfer may take. `object_store` then repeats the request, and continues an interrupted
//! download where it stopped.

use std::error::Error as _;
use std::io;
use std::mem::take;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http_body::{Body, Frame};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{BackoffConfig, ClientConfigKey, ClientOptions, RetryConfig};
use reqwest::{Certificate, Client, Request, Response, Url};
use tokio::time::{Sleep, sleep, timeout};

/// Timeout for a connection to a bucket, including TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time without any transferred data after which a request fails.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Size of the portions in which the body of an upload is handed to the connection. Even a slow
/// connection transfers one within [`IDLE_TIMEOUT`].
const PIECE_BYTES: usize = 64 * 1024;
/// Number of retries of a request. The number is low enough for the request's signature to be still
/// valid in the last attempt, even if each attempt times out.
const MAX_RETRIES: usize = 5;
/// Time after which nothing is retried, which is the deadline of the Jobs. It is this long because
/// a retry continues a download, and a connection can break after hours.
const RETRY_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

pub(crate) fn retry_config() -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig {
            init_backoff: Duration::from_secs(1),
            max_backoff: Duration::from_secs(30),
            base: 3.0,
        },
        max_retries: MAX_RETRIES,
        retry_timeout: RETRY_TIMEOUT,
    }
}

/// Creates the HTTP clients of a bucket.
#[derive(Debug)]
pub(crate) struct BucketConnector {
    /// CA certificates that are trusted in addition to the public ones.
    cas: Vec<Certificate>,
    idle_timeout: Duration,
}

impl BucketConnector {
    /// Returns a connector that trusts these CA certificates in addition to the public ones.
    pub(crate) fn new(cas: Vec<Certificate>) -> Self {
        Self {
            cas,
            idle_timeout: IDLE_TIMEOUT,
        }
    }
}

impl HttpConnector for BucketConnector {
    /// Creates a client. It uses the proxy that `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` name.
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http = options.get_config_value(&ClientConfigKey::AllowHttp);
        let mut client = Client::builder()
            .user_agent(concat!("metastore-archive/", env!("CARGO_PKG_VERSION")))
            .https_only(allows_http.as_deref() != Some("true"))
            .connect_timeout(CONNECT_TIMEOUT)
            .http1_only()
            .no_gzip()
            .no_brotli()
            .no_zstd()
            .no_deflate();
        for ca in &self.cas {
            client = client.add_root_certificate(ca.clone());
        }

        let client = client
            .build()
            .map_err(|error| object_store::Error::Generic {
                store: "HTTP client",
                source: Box::new(error),
            })?;
        Ok(HttpClient::new(BucketClient {
            client,
            idle_timeout: self.idle_timeout,
        }))
    }
}

#[derive(Debug)]
struct BucketClient {
    client: Client,
    idle_timeout: Duration,
}

#[async_trait]
impl HttpService for BucketClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (parts, body) = request.into_parts();
        let url = parts.uri.to_string().parse::<Url>();
        let url = url.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        let sent = Arc::new(AtomicU64::new(0));
        let mut request = Request::new(parts.method, url);
        *request.headers_mut() = parts.headers;
        *request.body_mut() = Some(request_body(body, &sent));

        let response = self.client.execute(request);
        let response = wait_for_response(response, &sent, self.idle_timeout).await?;
        let mut response = response.map_err(http_error)?;
        check_region(&response)?;

        let status = response.status();
        let headers = take(response.headers_mut());
        let mut http_response = HttpResponse::new(HttpResponseBody::new(ResponseBody {
            body: response.into(),
            idle_timeout: self.idle_timeout,
            idle: None,
        }));
        *http_response.status_mut() = status;
        *http_response.headers_mut() = headers;
        Ok(http_response)
    }
}

/// Returns an error with the bucket's region if a request went to another region. AWS may not
/// redirect such a request to the right region, but names that region in a header.
fn check_region(response: &Response) -> Result<(), HttpError> {
    if !response.status().is_redirection() {
        return Ok(());
    }

    let region = response.headers().get("x-amz-bucket-region");
    match region.and_then(|region| region.to_str().ok()) {
        Some(region) => {
            let message = format!("the region of the bucket is {region}");
            let error = io::Error::other(message);
            Err(HttpError::new(HttpErrorKind::Unknown, error))
        }
        None => Ok(()),
    }
}

/// Waits for a response. It fails if the counter of `sent` bytes has not changed for
/// `idle_timeout`.
async fn wait_for_response<T>(
    response: impl Future<Output = T>,
    sent: &AtomicU64,
    idle_timeout: Duration,
) -> Result<T, HttpError> {
    let mut response = pin!(response);
    let mut previously_sent = sent.load(Ordering::Relaxed);
    loop {
        if let Ok(response) = timeout(idle_timeout, response.as_mut()).await {
            return Ok(response);
        }
        let now_sent = sent.load(Ordering::Relaxed);
        if now_sent == previously_sent {
            return Err(idle_error(idle_timeout));
        }
        previously_sent = now_sent;
    }
}

fn idle_error(idle_timeout: Duration) -> HttpError {
    let message = format!("no data was transferred for {idle_timeout:?}");
    let error = io::Error::new(io::ErrorKind::TimedOut, message);
    HttpError::new(HttpErrorKind::Timeout, error)
}

/// Converts an error of `reqwest`. The kind of the result determines whether `object_store` retries
/// the request.
fn http_error(error: reqwest::Error) -> HttpError {
    let kind = if error.is_timeout() {
        HttpErrorKind::Timeout
    } else if error.is_connect() {
        HttpErrorKind::Connect
    } else if error.is_decode() {
        HttpErrorKind::Decode
    } else if has_io_error(&error) || error.is_body() {
        HttpErrorKind::Interrupted
    } else if error.is_request() {
        HttpErrorKind::Request
    } else {
        HttpErrorKind::Unknown
    };
    HttpError::new(kind, error.without_url())
}

/// Returns whether the operating system reported the error, for example that the connection was
/// reset.
fn has_io_error(error: &reqwest::Error) -> bool {
    let mut cause = error.source();
    while let Some(error) = cause {
        if error.is::<io::Error>() {
            return true;
        }
        cause = error.source();
    }
    false
}

/// Returns the body for `reqwest`, which counts in `sent` the bytes that are sent.
fn request_body(body: HttpRequestBody, sent: &Arc<AtomicU64>) -> reqwest::Body {
    // A body that is a single buffer is not an upload. Such a body is small, and its length must be
    // known, so it is passed on whole and is not counted.
    match body.as_bytes().cloned() {
        Some(bytes) => bytes.into(),
        None => reqwest::Body::wrap(UploadBody {
            body,
            piece: Bytes::new(),
            sent: sent.clone(),
        }),
    }
}

/// The body of an upload. It hands the data out in small portions, so that `sent` shows the
/// progress.
struct UploadBody {
    body: HttpRequestBody,
    /// Remainder of the last frame of `body`.
    piece: Bytes,
    sent: Arc<AtomicU64>,
}

impl Body for UploadBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let this = &mut *self;
        while this.piece.is_empty() {
            match ready!(Pin::new(&mut this.body).poll_frame(context)) {
                Some(Ok(frame)) => this.piece = frame.into_data().unwrap_or_default(),
                end => return Poll::Ready(end),
            }
        }

        let length = this.piece.len().min(PIECE_BYTES);
        this.sent.fetch_add(length as u64, Ordering::Relaxed);
        Poll::Ready(Some(Ok(Frame::data(this.piece.split_to(length)))))
    }
}

/// The body of a download. It fails if no data is received for `idle_timeout`.
struct ResponseBody {
    body: reqwest::Body,
    idle_timeout: Duration,
    /// The timer for that timeout. It runs only while the caller waits for data, because the caller
    /// may need longer than the timeout to process the previous data.
    idle: Option<Pin<Box<Sleep>>>,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let this = &mut *self;
        if let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(context) {
            this.idle = None;
            return Poll::Ready(frame.map(|frame| frame.map_err(http_error)));
        }

        let idle_timeout = this.idle_timeout;
        let idle = this
            .idle
            .get_or_insert_with(|| Box::pin(sleep(idle_timeout)));
        ready!(idle.as_mut().poll(context));
        Poll::Ready(Some(Err(idle_error(idle_timeout))))
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, poll_fn};

    use futures::{TryStreamExt as _, poll};
    use object_store::aws::{AmazonS3, AmazonS3Builder};
    use object_store::path::Path;
    use object_store::{ObjectStoreExt as _, PutPayload};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::{advance, pause, resume};

    use super::*;

    /// Returns a bucket whose service listens on this socket.
    fn bucket(listener: &TcpListener, idle_timeout: Duration, max_retries: usize) -> AmazonS3 {
        let port = listener.local_addr().unwrap().port();
        AmazonS3Builder::new()
            .with_endpoint(format!("http://127.0.0.1:{port}"))
            .with_bucket_name("backups")
            .with_access_key_id("tests")
            .with_secret_access_key("only-for-tests")
            .with_client_options(ClientOptions::new().with_allow_http(true))
            .with_retry(RetryConfig {
                max_retries,
                ..RetryConfig::default()
            })
            .with_http_connector(BucketConnector {
                cas: Vec::new(),
                idle_timeout,
            })
            .build()
            .unwrap()
    }

    /// Receives a request without a body, and sends this response. Returns the request and the
    /// connection.
    async fn respond(listener: &TcpListener, response: &str) -> (String, TcpStream) {
        let (mut socket, _) = listener.accept().await.unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            let bytes = socket.read_buf(&mut request).await.unwrap();
            assert_ne!(bytes, 0, "the request is incomplete");
        }
        socket.write_all(response.as_bytes()).await.unwrap();
        (String::from_utf8(request).unwrap(), socket)
    }

    #[tokio::test]
    async fn a_download_continues_where_its_connection_stalled() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let bucket = bucket(&listener, IDLE_TIMEOUT, 5);
        tokio::spawn(async move {
            let start = "HTTP/1.1 200 OK\r\nETag: \"1\"\r\nContent-Length: 10\r\n\r\nfirst";
            let _stalled = respond(&listener, start).await;
            let rest = "HTTP/1.1 206 Partial Content\r\nETag: \"1\"\r\nContent-Range: bytes 5-9/10\r\n\
                        Content-Length: 5\r\nConnection: close\r\n\r\n-last";
            for _ in 0..5 {
                let (request, _) = respond(&listener, rest).await;
                assert!(request.contains("range: bytes=5-9\r\n"), "{request}");
            }
        });
        let file = bucket.get(&Path::from("monday.db")).await.unwrap();
        let mut chunks = file.into_stream();
        assert_eq!(chunks.try_next().await.unwrap().unwrap(), "first");
        assert!(poll!(chunks.try_next()).is_pending());
        pause();
        advance(IDLE_TIMEOUT).await;
        resume();
        let rest: Vec<Bytes> = chunks.try_collect().await.unwrap();
        assert_eq!(rest.concat(), b"-last");
    }

    #[tokio::test]
    async fn a_request_without_a_response_fails() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let bucket = bucket(&listener, Duration::from_millis(100), 0);
        let path = Path::from("monday.db");
        let upload_error = bucket.put(&path, "content".into()).await.unwrap_err();
        let head_error = bucket.head(&path).await.unwrap_err();
        for error in [upload_error, head_error] {
            let error = error.to_string();
            assert!(
                error.contains("no data was transferred for 100ms"),
                "{error}"
            );
        }
    }

    #[tokio::test]
    async fn an_error_names_the_region_of_the_bucket() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let bucket = bucket(&listener, IDLE_TIMEOUT, 0);
        let redirect = "HTTP/1.1 301 Moved Permanently\r\nx-amz-bucket-region: eu-central-1\r\n\
                        Content-Length: 0\r\nConnection: close\r\n\r\n";
        let path = Path::from("monday.db");
        let (result, _) = tokio::join!(bucket.head(&path), respond(&listener, redirect));
        let error = result.unwrap_err().to_string();
        assert!(
            error.contains("the region of the bucket is eu-central-1"),
            "{error}"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn uploads_time_out_only_without_progress() {
        let sent = AtomicU64::new(0);
        let slow = async {
            for _ in 0..100 {
                sleep(IDLE_TIMEOUT / 2).await;
                sent.fetch_add(1, Ordering::Relaxed);
            }
        };
        wait_for_response(slow, &sent, IDLE_TIMEOUT).await.unwrap();
        let stalled = wait_for_response(pending::<()>(), &sent, IDLE_TIMEOUT).await;
        assert_eq!(stalled.unwrap_err().kind(), HttpErrorKind::Timeout);
    }

    #[tokio::test]
    async fn uploaded_data_are_sent_and_counted_in_small_pieces() {
        let sent = Arc::new(AtomicU64::new(0));
        let payload = PutPayload::from(vec![7_u8; 2 * PIECE_BYTES + 1]);
        let mut body = UploadBody {
            body: payload.into(),
            piece: Bytes::new(),
            sent: sent.clone(),
        };
        let mut lengths = Vec::new();
        while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
            lengths.push(frame.unwrap().into_data().unwrap().len());
            let total: usize = lengths.iter().sum();
            assert_eq!(sent.load(Ordering::Relaxed), total as u64);
        }
        assert_eq!(lengths, [PIECE_BYTES, PIECE_BYTES, 1]);
    }
}
