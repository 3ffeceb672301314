//! Starts a frame connection with an HTTP/1.1 upgrade on the peer port, in which both members are
//! identified by their IDs. [`PeerDialer`] is the side that connects, and [`PeerUpgrade`] the side
//! that accepts.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use http::header::{CONNECTION, HOST, UPGRADE};
use http::{HeaderMap, Request, Response, StatusCode};
use hyper::body::Body;
use hyper::client::conn::http1;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use metastore_member_id::MemberId;
use metastore_proto::peerpb::{CLUSTER_ID_KEY, RECEIVER_KEY, SENDER_KEY};

use crate::dial::{Connect, PeerStream, first_reachable};
use crate::identity::{LocalIds, PROCESS_KEY, PeerHeaderCheck, Sender, number};

/// The path of the upgrade request on the peer port.
pub const PATH: &str = "/raft/connection";
/// The protocol of the upgrade. A change that earlier versions do not understand gets another
/// number.
pub(crate) const PROTOCOL: &str = "metastore-peer/1";

/// The error if the process at the member's address responds, but rejects the connection.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct UpgradeRejected(String);

/// What a frame connection is used for. Each purpose has its own connection, so that long messages
/// do not delay short ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Short requests: heartbeats, read index, forwarded commands, leases.
    Control,
    /// Entries of the log.
    Log,
}

impl Purpose {
    /// Returns the value of [`PURPOSE_HEADER`].
    fn name(self) -> &'static str {
        match self {
            Self::Control => "control",
            Self::Log => "log",
        }
    }

    fn from_headers(headers: &HeaderMap) -> Option<Self> {
        let name = headers.get(PURPOSE_HEADER)?;
        let mut purposes = [Self::Control, Self::Log].into_iter();
        purposes.find(|purpose| name == purpose.name())
    }
}

/// Opens connections to one member.
#[derive(Clone)]
pub(crate) struct PeerDialer {
    pub(crate) purpose: Purpose,
    pub(crate) connect: Connect,
    pub(crate) urls: Arc<ArcSwap<Vec<String>>>,
    pub(crate) from: LocalIds,
    pub(crate) to: MemberId,
    /// How long a connection may receive nothing, not even the response to a ping, before it is
    /// closed.
    pub(crate) idle_timeout: Duration,
}

impl PeerDialer {
    /// Opens a connection, and returns the stream with the bytes that have already arrived on it.
    /// `responds` says that this member answers requests over the connection, too.
    ///
    /// # Errors
    /// Fails if the member is unreachable. If a process responds but rejects the connection, for
    /// example because it is another member, the error is [`UpgradeRejected`].
    pub(super) async fn connect(&self, responds: bool) -> io::Result<(Box<dyn PeerStream>, Bytes)> {
        let stream = first_reachable(&self.connect, &self.urls.load_full()).await?;
        tokio::time::timeout(self.idle_timeout, self.upgrade(stream, responds))
            .await
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
    }

    async fn upgrade(
        &self,
        stream: Box<dyn PeerStream>,
        responds: bool,
    ) -> io::Result<(Box<dyn PeerStream>, Bytes)> {
        let mut request = Request::get(PATH)
            .header(HOST, "peer.metastore")
            .header(CONNECTION, "upgrade")
            .header(UPGRADE, PROTOCOL)
            .header(CLUSTER_ID_KEY, self.from.cluster)
            .header(SENDER_KEY, self.from.member.get())
            .header(PROCESS_KEY, self.from.process)
            .header(RECEIVER_KEY, self.to.get())
            .header(
                IDLE_TIMEOUT_HEADER,
                self.idle_timeout.as_millis().to_string(),
            );
        if responds {
            request = request.header(PURPOSE_HEADER, self.purpose.name());
        }
        let request = request.body(String::new()).map_err(io::Error::other)?;

        let handshake = http1::handshake(TokioIo::new(stream));
        let (mut sender, connection) = handshake.await.map_err(io::Error::other)?;
        // The task ends with the upgrade or with the connection.
        tokio::spawn(connection.with_upgrades());
        let response = sender.send_request(request).await;
        let response = response.map_err(io::Error::other)?;

        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            let reason = response
                .headers()
                .get(REASON_HEADER)
                .and_then(|reason| reason.to_str().ok());
            let reason = reason.unwrap_or("it uses another protocol");
            let reason = format!("{}: {reason}", response.status());
            return Err(io::Error::other(UpgradeRejected(reason)));
        }

        let upgraded = hyper::upgrade::on(response).await;
        let parts = upgraded.map_err(io::Error::other)?.downcast();
        let parts = parts
            .map_err(|_| io::Error::other("the upgraded connection has an unexpected type"))?;
        Ok((
            TokioIo::<Box<dyn PeerStream>>::into_inner(parts.io),
            parts.read_buf,
        ))
    }
}

/// The header with the idle timeout of the requesting member, in milliseconds. A working connection
/// is never silent for that long, because that member sends pings.
const IDLE_TIMEOUT_HEADER: &str = "x-metastore-silence";
/// The header that says that the requesting member responds to requests over this connection, too.
/// The value is the purpose of the connection. Earlier versions do not send the header, and do not
/// expect requests.
const PURPOSE_HEADER: &str = "x-metastore-answers";
/// Upper limit of the idle timeout that another member can request.
const MAX_IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// The header of a response that says why an upgrade was rejected.
const REASON_HEADER: &str = "x-metastore-refusal";

/// An accepted upgrade request of another member.
pub struct PeerUpgrade {
    upgrade: OnUpgrade,
    pub from: Sender,
    /// The idle timeout that the member has requested.
    pub idle_timeout: Duration,
    /// The purpose of the connection, if the member responds to requests over it, too.
    pub purpose: Option<Purpose>,
}

impl PeerUpgrade {
    /// Checks a request on the peer port. Returns the response, and the upgrade if it was accepted.
    pub fn accept<B: Body>(
        check: &PeerHeaderCheck,
        mut request: Request<B>,
    ) -> (Response<String>, Option<Self>) {
        let number = |key| number(request.headers(), key);
        let protocol = request.headers().get(UPGRADE);
        if protocol.is_none_or(|protocol| protocol != PROTOCOL) {
            return reject(StatusCode::UPGRADE_REQUIRED, "unknown protocol");
        }

        let has_ids = number(CLUSTER_ID_KEY).is_some() && number(RECEIVER_KEY).is_some();
        let from = match Sender::of_request(request.headers(), request.extensions()) {
            Some(from) if has_ids => from,
            _ => {
                return reject(
                    StatusCode::BAD_REQUEST,
                    "the cluster, sender or receiver id is missing",
                );
            }
        };
        if let Some(reason) = check.mismatch(number) {
            return reject(StatusCode::PRECONDITION_FAILED, &reason);
        }

        let idle_timeout =
            number(IDLE_TIMEOUT_HEADER).map_or(Duration::ZERO, Duration::from_millis);

        let mut response = Response::new(String::new());
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        let headers = response.headers_mut();
        headers.insert(CONNECTION, http::HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, http::HeaderValue::from_static(PROTOCOL));

        let purpose = Purpose::from_headers(request.headers());
        let upgrade = hyper::upgrade::on(&mut request);
        let accepted = Self {
            upgrade,
            from,
            idle_timeout: idle_timeout.min(MAX_IDLE_TIMEOUT),
            purpose,
        };
        (response, Some(accepted))
    }

    /// Refuses an upgrade that [`Self::accept`] has accepted, because a further check of the caller
    /// has failed. Returns the response to send instead of the one from `accept`.
    pub fn refuse(self, reason: &str) -> Response<String> {
        let (response, _) = reject(StatusCode::CONFLICT, reason);
        response
    }

    /// Returns the connection after the response has been sent.
    pub async fn into_stream(self) -> Result<Box<dyn PeerStream>, hyper::Error> {
        let upgraded: Upgraded = self.upgrade.await?;
        Ok(Box::new(TokioIo::new(upgraded)))
    }
}

fn reject(status: StatusCode, reason: &str) -> (Response<String>, Option<PeerUpgrade>) {
    let mut response = Response::new(format!("{reason}\n"));
    *response.status_mut() = status;
    if let Ok(reason) = reason.parse() {
        response.headers_mut().insert(REASON_HEADER, reason);
    }
    (response, None)
}
