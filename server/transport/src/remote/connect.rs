//! Opens the connections to one endpoint, and finds out why that fails.
//!
//! HTTP/2 reports a wrong scheme or a rejected certificate as a closed connection, so each connection is preceded by a
//! probe that sends the preface of HTTP/2 and reads the response.
//!
//! Guarantees: a probe carries no request and no password. The scheme of a URL is never changed, and an address that has
//! used TLS never returns to plain text.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::dial::{Dialer, Timeouts};
use crate::go_errors::os_error;
use crate::stream::Stream;
use crate::tls::{PeerClientTls, TlsOptions};
use crate::url::Url;

/// The preface of a client, with an empty SETTINGS frame (RFC 9113, section 3.4).
const CLIENT_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// What follows the length in the header of a server's first frame: the type SETTINGS, no flags, and stream 0.
const SETTINGS_HEADER: [u8; 6] = [4, 0, 0, 0, 0, 0];

/// The start of `handshake_text` for an alert of the server, and for a certificate that the client rejects.
const REMOTE_ERROR: &str = "remote error: tls: ";
const VERIFICATION_ERROR: &str = "tls: failed to verify certificate: ";
/// The start of the standard library's error for a name that does not resolve.
const LOOKUP_ERROR: &str = "failed to lookup address information: ";

#[derive(Debug, thiserror::Error)]
#[error("{url}: {cause}")]
pub struct ConnectError {
    pub url: String,
    pub cause: Cause,
}

/// Why there is no connection.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    #[error("{0}")]
    InvalidUrl(String),
    #[error("the name does not resolve ({0})")]
    UnknownName(String),
    /// Nothing listens there, or there is no route.
    #[error("{0}")]
    Unreachable(String),
    #[error("no response within {0:?}")]
    Timeout(Duration),
    #[error("the member expects TLS")]
    SpeaksTls,
    #[error("the member does not use TLS")]
    SpeaksPlainText,
    #[error("{0}")]
    InvalidFiles(String),
    #[error("the member's certificate is not trusted ({0})")]
    UntrustedServer(String),
    #[error("the member requires a client certificate")]
    MissingCertificate,
    #[error("the member rejects the client certificate ({0})")]
    RejectedCertificate(String),
    /// The server accepts the connection, but closes it or speaks another protocol.
    #[error("the server does not respond as a member does ({0})")]
    OtherProtocol(String),
}

pub(super) struct Connector {
    /// A URL, or an address without a scheme.
    endpoint: String,
    /// Whether the address without a scheme has turned out to speak TLS.
    has_detected_tls: AtomicBool,
    /// An error in the files matters only when TLS is used.
    tls: Result<PeerClientTls, String>,
    has_certificate: bool,
    timeouts: Timeouts,
}

impl Connector {
    pub(super) fn new(
        endpoint: &str,
        tls: Result<PeerClientTls, String>,
        options: &TlsOptions,
        timeouts: Timeouts,
    ) -> Self {
        Self {
            endpoint: endpoint.to_owned(),
            has_detected_tls: AtomicBool::new(false),
            tls,
            has_certificate: options.cert_file.is_some(),
            timeouts,
        }
    }

    /// Returns the URL that the next connection uses.
    pub(super) fn url(&self) -> String {
        if has_scheme(&self.endpoint) {
            self.endpoint.clone()
        } else if self.has_detected_tls.load(Ordering::Relaxed) {
            format!("https://{}", self.endpoint)
        } else {
            format!("http://{}", self.endpoint)
        }
    }

    pub(super) async fn connect(&self) -> Result<Stream, ConnectError> {
        let mut probed = self.probe().await;
        if probed == Err(Cause::SpeaksTls) && !has_scheme(&self.endpoint) {
            self.has_detected_tls.store(true, Ordering::Relaxed);
            probed = self.probe().await;
        }

        let url = self.url();
        let connected = match probed {
            Ok(()) => self.dial(&url, self.tls.clone().ok()).await,
            Err(cause) => Err(cause),
        };
        connected.map_err(|cause| ConnectError { url, cause })
    }

    async fn probe(&self) -> Result<(), Cause> {
        let url = Url::parse(&self.url()).map_err(|error| Cause::InvalidUrl(error.to_string()))?;
        if let (true, Err(error)) = (url.is_secure(), &self.tls) {
            return Err(Cause::InvalidFiles(error.clone()));
        }

        match self.greet(url.as_str(), self.tls.clone().ok()).await {
            Err(Cause::OtherProtocol(_)) if self.speaks_other_scheme(&url).await => {
                Err(if url.is_secure() {
                    Cause::SpeaksPlainText
                } else {
                    Cause::SpeaksTls
                })
            }
            result => result,
        }
    }

    async fn speaks_other_scheme(&self, url: &Url) -> bool {
        let (scheme, rest) = url.as_str().split_at(url.scheme().as_str().len());
        if let Some(plain) = scheme.strip_suffix('s') {
            return self.greet(&format!("{plain}{rest}"), None).await.is_ok();
        }

        // The only question is whether the server speaks TLS, so any certificate will do.
        let unverified = TlsOptions {
            insecure_skip_verify: true,
            ..TlsOptions::default()
        };
        let tls = PeerClientTls::open(&unverified).ok();
        matches!(
            self.dial(&format!("{scheme}s{rest}"), tls).await,
            Ok(_) | Err(Cause::MissingCertificate | Cause::RejectedCertificate(_))
        )
    }

    /// Checks that the server responds to the preface of HTTP/2 with its own.
    async fn greet(&self, url: &str, tls: Option<PeerClientTls>) -> Result<(), Cause> {
        let mut stream = self.dial(url, tls).await?;
        let mut header = [0; 9];
        let exchange = async {
            // If the server has closed the connection, its alert can still be read, and says why.
            let _ = stream.write_all(CLIENT_PREFACE).await;
            let _ = stream.flush().await;
            stream.read_exact(&mut header).await?;
            let _ = stream.shutdown().await;
            io::Result::Ok(())
        };

        match tokio::time::timeout(self.timeouts.connect, exchange).await {
            Err(_) => Err(Cause::Timeout(self.timeouts.connect)),
            Ok(Err(error)) => Err(self.cause_of(&error)),
            Ok(Ok(())) if header.ends_with(&SETTINGS_HEADER) => Ok(()),
            Ok(Ok(())) => Err(Cause::OtherProtocol("it does not speak HTTP/2".to_owned())),
        }
    }

    async fn dial(&self, url: &str, tls: Option<PeerClientTls>) -> Result<Stream, Cause> {
        let dialer = Dialer::new(tls, None, self.timeouts);
        let stream = dialer.connect(url).await;
        stream.map_err(|error| self.cause_of(&error))
    }

    fn cause_of(&self, error: &io::Error) -> Cause {
        let text = os_error(error);
        if let Some(reason) = text.strip_prefix(LOOKUP_ERROR) {
            return Cause::UnknownName(reason.to_lowercase());
        }
        if let Some(reason) = text.strip_prefix(VERIFICATION_ERROR) {
            return Cause::UntrustedServer(reason.to_owned());
        }
        // With TLS 1.2 a server reports a missing certificate as a failed handshake.
        match text.strip_prefix(REMOTE_ERROR) {
            Some("certificate required" | "bad certificate" | "handshake failure")
                if !self.has_certificate =>
            {
                return Cause::MissingCertificate;
            }
            Some(alert) if alert.contains("certificate") || alert == "access denied" => {
                return Cause::RejectedCertificate(alert.to_owned());
            }
            _ => {}
        }

        match error.kind() {
            io::ErrorKind::TimedOut => Cause::Timeout(self.timeouts.connect),
            io::ErrorKind::InvalidInput => Cause::InvalidUrl(text),
            io::ErrorKind::InvalidData => Cause::OtherProtocol(text),
            io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::BrokenPipe => {
                Cause::OtherProtocol("it closes the connection".to_owned())
            }
            _ => Cause::Unreachable(text),
        }
    }
}

/// Returns whether an endpoint is a URL rather than `host:port`. A host can have the name `unix`.
pub fn has_scheme(endpoint: &str) -> bool {
    match endpoint.split_once(':') {
        Some(("unix" | "unixs", rest)) => rest.parse::<u16>().is_err(),
        _ => endpoint.contains("://"),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::UnixListener;

    use super::*;

    fn connector(endpoint: &str, connect: Duration) -> Connector {
        let timeouts = Timeouts {
            connect,
            write: connect,
        };
        let tls = Err("no files".to_owned());
        Connector::new(endpoint, tls, &TlsOptions::default(), timeouts)
    }

    #[test]
    fn an_address_gets_a_scheme_and_a_url_keeps_its_own() {
        for (endpoint, url) in [
            ("a:1", "http://a:1"),
            ("unix:2379", "http://unix:2379"),
            ("unix:/run/a", "unix:/run/a"),
            ("https://a:1", "https://a:1"),
        ] {
            assert_eq!(connector(endpoint, Duration::ZERO).url(), url);
        }
    }

    #[test]
    fn a_failed_lookup_is_recognised() {
        let error = io::Error::other(format!("{LOOKUP_ERROR}Name or service not known"));
        assert_eq!(
            connector("a:1", Duration::ZERO).cause_of(&error),
            Cause::UnknownName("name or service not known".to_owned())
        );
    }

    #[tokio::test]
    async fn a_missing_a_silent_and_a_foreign_server_are_told_apart() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let url = format!("unix://{}", path.display());
        let cause = async |timeout| {
            let result = connector(&url, timeout).connect().await;
            result.err().expect("an error").cause
        };
        let long = Duration::from_secs(60);
        assert!(matches!(cause(long).await, Cause::Unreachable(_)));

        let listener = UnixListener::bind(&path).unwrap();
        let short = Duration::from_millis(10);
        assert_eq!(cause(short).await, Cause::Timeout(short));

        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
            }
        });
        assert!(matches!(cause(long).await, Cause::OtherProtocol(_)));
    }
}
