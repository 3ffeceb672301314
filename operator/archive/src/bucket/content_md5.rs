//! A wrapper around the HTTP client that adds the header `Content-MD5` to each upload to S3, and to
//! each part of an upload. `aws.rs` installs it if uploads have no other checksum.
//!
//! A bucket with object lock rejects uploads without a checksum. `object_store` can only send the
//! headers `x-amz-checksum-*`, which some providers reject. `Content-MD5` is as old as S3 itself,
//! so it is sent without knowing the provider.

use std::future::poll_fn;
use std::pin::Pin;

use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http_body::Body as _;
use md5::{Digest as _, Md5};
use object_store::ClientOptions;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
use reqwest::Method;
use reqwest::header::AUTHORIZATION;

use crate::http_client::BucketConnector;

/// Creates HTTP clients that add the header.
#[derive(Debug)]
pub(super) struct ContentMd5Connector {
    pub(super) inner: BucketConnector,
    pub(super) signer: Signer,
}

/// Signs a request again, because AWS requires that the signature covers `Content-MD5`.
#[derive(Clone, Debug)]
pub(super) struct Signer {
    pub(super) credentials: AwsCredentialProvider,
    pub(super) region: String,
}

#[derive(Debug)]
struct ContentMd5Client {
    inner: HttpClient,
    signer: Signer,
}

impl HttpConnector for ContentMd5Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(ContentMd5Client {
            inner: self.inner.connect(options)?,
            signer: self.signer.clone(),
        }))
    }
}

#[async_trait]
impl HttpService for ContentMd5Client {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.method() == Method::PUT {
            let checksum = content_md5(request.body().clone()).await?;
            let checksum = checksum.parse().map_err(unknown_error)?;
            request.headers_mut().insert("content-md5", checksum);

            // `object_store` has signed the request already, without the new header.
            if request.headers().contains_key(AUTHORIZATION) {
                let signed = self.signer.sign(&mut request).await;
                signed.map_err(unknown_error)?;
            }
        }
        self.inner.execute(request).await
    }
}

impl Signer {
    async fn sign(&self, request: &mut HttpRequest) -> object_store::Result<()> {
        let credential = self.credentials.get_credential().await?;
        let sha256 = signed_sha256(request);
        AwsAuthorizer::new(&credential, "s3", &self.region)
            .with_sign_payload(sha256.is_some())
            .try_authorize(request, sha256.as_deref())
    }
}

/// Returns the hash of the body from the first signature. It is `None` if the body is not signed:
/// the header then has a word instead of hexadecimal digits.
fn signed_sha256(request: &HttpRequest) -> Option<Vec<u8>> {
    let hex = request.headers().get("x-amz-content-sha256")?;
    let byte = |digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
    hex.as_bytes().chunks(2).map(byte).collect()
}

/// Returns the value of the header for a body. Reading a clone of the body is cheap: the body is in
/// memory, and its clones share the data.
async fn content_md5(mut body: HttpRequestBody) -> Result<String, HttpError> {
    let mut hash = Md5::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        hash.update(frame?.into_data().unwrap_or_default());
    }
    Ok(BASE64_STANDARD.encode(hash.finalize()))
}

fn unknown_error(error: impl std::error::Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}
