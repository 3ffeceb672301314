//! Opens the connections of a `ClusterClient` to one endpoint, and finds out why that fails.
//!
//! Each connection for gRPC begins with a greeting, which is the exchange of the prefaces of
//! HTTP/2. If the greeting fails, the connector tests the other scheme: TLS instead of plain text,
//! or the reverse. It can then name a wrong scheme as the cause, and an address without a scheme
//! switches to TLS.
//!
//! Guarantees that this test carries no request and no password. The scheme of a URL is never
//! changed, and an address that has used TLS never returns to plain text.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use super::greeting::{self, GreetedStream};
use crate::dial::{Dialer, Timeouts};
use crate::go_errors::os_error;
use crate::stream::Stream;
use crate::tls::{PeerClientTls, TlsOptions};
use crate::url::Url;

/// The other scheme is tested only at the first of each this many failed greetings. The test takes
/// a connection of its own. If it followed every failure, a round-robin load balancer could always
/// give its only working server to the test, and never to a real connection.
const SCHEME_TEST_PERIOD: u32 = 8;

/// The start of the text that `tls::handshake_text` returns for an alert of the server.
const REMOTE_ERROR: &str = "remote error: tls: ";
/// The start of that text for a server certificate that the client rejects.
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

/// Opens the connections to one endpoint, and remembers its scheme between them.
pub(super) struct Connector {
    /// A URL, or an address without a scheme.
    endpoint: String,
    /// Whether the address without a scheme has turned out to speak TLS.
    has_detected_tls: AtomicBool,
    /// The number of failed greetings that a wrong scheme has not explained.
    unexplained_failures: AtomicU32,
    /// The TLS configuration, or the error in its files. That error matters only when TLS is used.
    tls: Result<PeerClientTls, String>,
    /// Whether the client has a certificate to present.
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
            unexplained_failures: AtomicU32::new(0),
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

    /// Opens a connection for gRPC. An address without a scheme switches to TLS if its member
    /// expects that.
    pub(super) async fn connect(&self) -> Result<GreetedStream, ConnectError> {
        let mut result = self.connect_to_url().await;
        if matches!(result, Err(Cause::SpeaksTls)) && !has_scheme(&self.endpoint) {
            self.has_detected_tls.store(true, Ordering::Relaxed);
            result = self.connect_to_url().await;
        }
        result.map_err(|cause| ConnectError {
            url: self.url(),
            cause,
        })
    }

    /// Opens a connection on which nothing has been sent, with the scheme that is known so far.
    pub(super) async fn connect_without_greeting(&self) -> Result<Stream, ConnectError> {
        let url = self.url();
        let result = self.dial(&url, self.tls.clone().ok()).await;
        result.map_err(|cause| ConnectError { url, cause })
    }

    /// Connects to the current URL and greets the server. If the server does not respond with
    /// HTTP/2, this may test the other scheme to name the cause.
    async fn connect_to_url(&self) -> Result<GreetedStream, Cause> {
        let url = Url::parse(&self.url()).map_err(|error| Cause::InvalidUrl(error.to_string()))?;
        if url.is_secure()
            && let Err(error) = &self.tls
        {
            return Err(Cause::InvalidFiles(error.clone()));
        }

        let greet = async || self.greet(url.as_str(), self.tls.clone().ok()).await;
        let result = greet().await;
        if !matches!(result, Err(Cause::OtherProtocol(_))) {
            return result;
        }

        let earlier_failures = self.unexplained_failures.fetch_add(1, Ordering::Relaxed);
        if !earlier_failures.is_multiple_of(SCHEME_TEST_PERIOD) {
            return result;
        }

        // The greeting is repeated first, because its failure need not mean a wrong scheme: a load
        // balancer also closes the connection if one of its servers is down.
        let result = greet().await;
        if result.is_ok() || !self.speaks_other_scheme(&url).await {
            return result;
        }

        self.unexplained_failures.store(0, Ordering::Relaxed);
        if url.is_secure() {
            Err(Cause::SpeaksPlainText)
        } else {
            Err(Cause::SpeaksTls)
        }
    }

    /// Returns whether the server speaks plain text although `url` has TLS, or the reverse.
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

    async fn greet(&self, url: &str, tls: Option<PeerClientTls>) -> Result<GreetedStream, Cause> {
        let stream = self.dial(url, tls).await?;
        match tokio::time::timeout(self.timeouts.connect, greeting::greet(stream)).await {
            Err(_) => Err(Cause::Timeout(self.timeouts.connect)),
            Ok(result) => result.map_err(|error| self.cause_of(&error)),
        }
    }

    async fn dial(&self, url: &str, tls: Option<PeerClientTls>) -> Result<Stream, Cause> {
        let dialer = Dialer::new(tls, None, self.timeouts);
        let stream = dialer.connect(url).await;
        stream.map_err(|error| self.cause_of(&error))
    }

    /// Classifies an error. Failures of the name lookup and of TLS can be told apart only by their
    /// texts.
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

/// Returns whether an endpoint is a URL rather than `host:port`. `unix:2379` is not a URL, but a
/// host with the name `unix` and a port.
pub fn has_scheme(endpoint: &str) -> bool {
    match endpoint.split_once(':') {
        Some(("unix" | "unixs", rest)) => rest.parse::<u16>().is_err(),
        _ => endpoint.contains("://"),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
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

    #[tokio::test]
    async fn the_only_working_server_behind_a_round_robin_balancer_is_reached() {
        const SERVERS: usize = 3;
        const SETTINGS_AND_ACK: [u8; 18] = [0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 4, 1, 0, 0, 0, 0];

        for working in 0..SERVERS {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("socket");
            let listener = UnixListener::bind(&path).unwrap();
            tokio::spawn(async move {
                for turn in 0.. {
                    let (mut stream, _) = listener.accept().await.unwrap();
                    if turn % SERVERS == working {
                        let _ = stream.write_all(&SETTINGS_AND_ACK).await;
                        let _ = stream.read_to_end(&mut Vec::new()).await;
                    }
                }
            });

            let url = format!("unix://{}", path.display());
            let connector = connector(&url, Duration::from_secs(60));
            let mut attempts = 1;
            while connector.connect().await.is_err() {
                attempts += 1;
                assert!(attempts <= SERVERS + 1, "server {working} is not reached");
            }
        }
    }
}
