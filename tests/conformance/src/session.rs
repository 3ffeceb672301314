//! A connection to one member that records all calls.

use std::fmt::Debug;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use metastore_harness::{BytesCodec, Cluster, HttpResponse};
use metastore_proto::etcdserverpb as pb;
use prost::Message;
use tokio::sync::MutexGuard;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::{AsciiMetadataKey, AsciiMetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use crate::coverage::Coverage;
use crate::render::Names;
use crate::transcript::Transcript;
use crate::wire::method_messages;

/// The timeout of each response.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

const MESSAGE_BYTES: usize = 512 << 20;

/// Changes an encoded message of a method, to imitate a bug of the server.
pub(crate) type Change = fn(&str, Bytes) -> Bytes;

/// Determines which messages are changed.
#[derive(Debug, Clone, Copy)]
pub enum Tamper {
    /// Requests.
    Requests(Change),
    /// Responses.
    Responses(Change),
}

/// A client of one member that records each call.
#[derive(Clone)]
pub struct Session {
    cluster: Arc<tokio::sync::Mutex<Cluster>>,
    channel: Channel,
    pub(crate) names: Arc<Names>,
    transcript: Arc<Mutex<Transcript>>,
    coverage: Option<Arc<Mutex<Coverage>>>,
    tamper: Option<Tamper>,
    metadata: Metadata,
    token: Option<AsciiMetadataValue>,
    url: String,
    index: usize,
    size: usize,
}

/// Metadata of requests, such as `hasleader: true`.
pub(crate) type Metadata = &'static [(&'static str, &'static str)];

macro_rules! calls {
    ($($(#[$doc:meta])* $name:ident = $method:literal ($request:ident) -> $response:ident;)*) => {
        $($(#[$doc])*
        pub async fn $name(&self, request: pb::$request) -> Result<pb::$response, Status> {
            self.call($method, &request).await
        })*
    };
}

impl Session {
    /// Connects to one member of a running cluster.
    pub async fn open(cluster: Arc<tokio::sync::Mutex<Cluster>>, index: usize) -> Result<Self> {
        let locked = cluster.lock().await;
        let member = &locked.members()[index];
        let url = member.client_url().to_owned();
        let mut urls = std::collections::HashMap::new();
        for member in locked.members() {
            urls.insert(member.client_url().to_owned(), member.name().to_owned());
            urls.insert(member.peer_url().to_owned(), member.name().to_owned());
        }
        let ids = locked
            .members()
            .iter()
            .map(metastore_harness::Member::id)
            .collect();
        let names = Arc::new(Names::new(locked.id(), member.id(), ids, urls));
        let size = locked.members().len();
        let channel = locked.clients(index).await?.channel;
        drop(locked);
        let transcript = Arc::default();
        Ok(Self {
            cluster,
            channel,
            names,
            transcript,
            coverage: None,
            tamper: None,
            metadata: &[],
            token: None,
            url,
            index,
            size,
        })
    }

    /// Connects to another member of the same cluster, with the same transcript.
    pub async fn at(&self, index: usize) -> Result<Self> {
        let mut session = Self::open(self.cluster.clone(), index).await?;
        session.transcript = self.transcript.clone();
        Ok(session)
    }

    /// Connects to the same member again, for example after a restart, with the same transcript.
    pub async fn reconnect(&self) -> Result<Self> {
        let mut session = self.at(self.index).await?;
        session.names = self.names.clone();
        Ok(session)
    }

    pub(crate) fn counted_by(mut self, coverage: Arc<Mutex<Coverage>>) -> Self {
        self.coverage = Some(coverage);
        self
    }

    pub(crate) fn tampered_by(mut self, tamper: Option<Tamper>) -> Self {
        self.tamper = tamper;
        self
    }

    /// Locks the cluster, to stop, pause or restart members.
    pub async fn cluster(&self) -> MutexGuard<'_, Cluster> {
        self.cluster.lock().await
    }

    /// Returns the number of members of the cluster.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Returns the index of this session's member.
    pub fn index(&self) -> usize {
        self.index
    }

    /// Returns the connection, for calls that are not recorded.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// Returns the client URL of this session's member.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the transcript so far.
    pub fn transcript(&self) -> Transcript {
        self.transcript
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub(crate) fn transcript_mut(&self) -> std::sync::MutexGuard<'_, Transcript> {
        self.transcript
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds an entry to the transcript, so that it is compared.
    pub fn record(&self, request: impl Into<String>, reply: impl Into<String>) {
        self.transcript
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .record(request, reply);
    }

    /// Adds an entry in whose text this cluster's ids and URLs are replaced by names.
    pub fn record_text(&self, what: impl Into<String>, reply: &str) {
        self.record(what, self.names.in_text(reply));
    }

    /// Removes keepalives from the transcript if their number depends on the timing.
    pub fn remove_keepalives(&self) {
        let mut transcript = self
            .transcript
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        transcript.entries.retain(|entry| {
            !entry
                .request
                .starts_with("etcdserverpb.Lease/LeaseKeepAlive")
        });
    }

    calls! {
        /// `KV.Range`
        range = "etcdserverpb.KV/Range" (RangeRequest) -> RangeResponse;
        /// `KV.Put`
        put = "etcdserverpb.KV/Put" (PutRequest) -> PutResponse;
        /// `KV.DeleteRange`
        delete = "etcdserverpb.KV/DeleteRange" (DeleteRangeRequest) -> DeleteRangeResponse;
        /// `KV.Txn`
        txn = "etcdserverpb.KV/Txn" (TxnRequest) -> TxnResponse;
        /// `KV.Compact`
        compact = "etcdserverpb.KV/Compact" (CompactionRequest) -> CompactionResponse;
        /// `Lease.LeaseRevoke`
        lease_revoke = "etcdserverpb.Lease/LeaseRevoke" (LeaseRevokeRequest) -> LeaseRevokeResponse;
        /// `Lease.LeaseTimeToLive`
        lease_time_to_live = "etcdserverpb.Lease/LeaseTimeToLive" (LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse;
        /// `Maintenance.Alarm`
        alarm = "etcdserverpb.Maintenance/Alarm" (AlarmRequest) -> AlarmResponse;
        /// `Maintenance.HashKV`
        hash_kv = "etcdserverpb.Maintenance/HashKV" (HashKvRequest) -> HashKvResponse;
        /// `Cluster.MemberList`
        member_list = "etcdserverpb.Cluster/MemberList" (MemberListRequest) -> MemberListResponse;
    }

    /// `Maintenance.Status`
    pub async fn status(&self) -> Result<pb::StatusResponse, Status> {
        self.call("etcdserverpb.Maintenance/Status", &pb::StatusRequest {})
            .await
    }

    /// `Maintenance.Hash`
    pub async fn hash(&self) -> Result<pb::HashResponse, Status> {
        self.call("etcdserverpb.Maintenance/Hash", &pb::HashRequest {})
            .await
    }

    /// `Maintenance.Defragment`
    pub async fn defragment(&self) -> Result<pb::DefragmentResponse, Status> {
        self.call(
            "etcdserverpb.Maintenance/Defragment",
            &pb::DefragmentRequest {},
        )
        .await
    }

    /// `Lease.LeaseLeases`
    pub async fn leases(&self) -> Result<pb::LeaseLeasesResponse, Status> {
        self.call("etcdserverpb.Lease/LeaseLeases", &pb::LeaseLeasesRequest {})
            .await
    }

    /// `Lease.LeaseGrant`; an id of 0 lets the server choose.
    pub async fn lease_grant(&self, ttl: i64, id: i64) -> Result<pb::LeaseGrantResponse, Status> {
        let method = "etcdserverpb.Lease/LeaseGrant";
        let request = Bytes::from(pb::LeaseGrantRequest { ttl, id }.encode_to_vec());
        let response = self.call_unary(method, request.clone()).await;
        if let (0, Ok(body)) = (id, &response) {
            self.names
                .add_lease(decode::<pb::LeaseGrantResponse>(body)?.id);
        }
        self.record_call(method, &request, &response);
        decode(&response?)
    }

    /// `KV.RangeStream`, read to its end. The parts are merged before they are recorded, and parts with fields that
    /// only the last part is allowed to have are recorded as errors.
    pub async fn range_stream(
        &self,
        request: pb::RangeRequest,
    ) -> Result<Vec<pb::RangeStreamResponse>, Status> {
        let method = "etcdserverpb.KV/RangeStream";
        let body = Bytes::from(request.encode_to_vec());
        let parts = tokio::time::timeout(TIMEOUT, self.read_stream(method, body.clone())).await;
        let parts = parts.unwrap_or_else(|_| Err(Status::cancelled("no answer")));
        let reply = match &parts {
            Ok(parts) => self.merged(parts),
            Err(status) => error_text(status),
        };
        self.count(method, &body, parts.as_ref().err());
        self.record(self.request_text(method, &body), reply);
        parts
    }

    async fn read_stream<R: Message + Default>(
        &self,
        method: &str,
        body: Bytes,
    ) -> Result<Vec<R>, Status> {
        let mut request = Request::new(self.tampered(method, body));
        self.add_metadata(&mut request);
        let response = self
            .grpc()
            .await?
            .server_streaming(request, path(method), BytesCodec)
            .await?;
        let mut stream = response.into_inner();
        let mut parts = Vec::new();
        while let Some(part) = stream.message().await? {
            parts.push(decode(&self.tampered_response(method, part))?);
        }
        Ok(parts)
    }

    fn merged(&self, parts: &[pb::RangeStreamResponse]) -> String {
        let mut body = Vec::new();
        let mut errors = String::new();
        for (index, part) in parts.iter().enumerate() {
            let Some(part) = &part.range_response else {
                errors.push_str(&format!(" part {} is empty", index + 1));
                continue;
            };
            let last = index + 1 == parts.len();
            if last != part.header.is_some()
                || !last && (part.more || part.count != 0 || part.kvs.is_empty())
            {
                errors.push_str(&format!(
                    " part {} of {} holds the wrong fields",
                    index + 1,
                    parts.len()
                ));
            }
            body.extend(part.encode_to_vec());
        }
        let merged = self.names.render(
            &crate::wire::message("etcdserverpb.RangeResponse"),
            &body.into(),
        );
        format!("ok merged {merged}{errors}")
    }

    /// Calls a unary method by its name, such as `etcdserverpb.KV/Range`.
    pub async fn call<Q: Message, R: Message + Default>(
        &self,
        method: &str,
        request: &Q,
    ) -> Result<R, Status> {
        let request = Bytes::from(request.encode_to_vec());
        let response = self.call_unary(method, request.clone()).await;
        self.record_call(method, &request, &response);
        decode(&response?)
    }

    /// Like [`Session::call`], but does not decode the response.
    pub async fn send(&self, method: &str, request: &impl Message) -> Result<(), Status> {
        self.send_encoded(method, request.encode_to_vec().into())
            .await
    }

    /// Like [`Session::send`], with an encoded request.
    pub async fn send_encoded(&self, method: &str, request: Bytes) -> Result<(), Status> {
        let response = self.call_unary(method, request.clone()).await;
        self.record_call(method, &request, &response);
        response.map(drop)
    }

    /// Calls any method with one request, without recording it. Returns the first response of the stream, if there is
    /// one.
    pub async fn call_any(&self, method: &str, request: Bytes) -> Result<Option<Bytes>, Status> {
        let call = async {
            let mut request = Request::new(request);
            self.add_metadata(&mut request);
            let response = self
                .grpc()
                .await?
                .server_streaming(request, path(method), BytesCodec)
                .await?;
            response.into_inner().message().await
        };
        let response = tokio::time::timeout(TIMEOUT, call).await;
        response.unwrap_or_else(|_| Err(Status::cancelled("no answer")))
    }

    /// Sends any bytes to any method, valid or not, and records only the status.
    pub async fn send_raw(&self, method: &str, body: &[u8]) -> Result<Bytes, Status> {
        let response = self.call_unary(method, Bytes::copy_from_slice(body)).await;
        let reply = response
            .as_ref()
            .map_or_else(error_text, |_| "ok".to_owned());
        self.record(
            format!("{method} with the bytes {}", crate::render::short(body)),
            reply,
        );
        response
    }

    /// Like [`Session::send_raw`], but records only the code, because the messages of decoders differ.
    pub async fn send_code(&self, method: &str, body: &[u8]) -> Result<Bytes, Status> {
        let response = self.call_unary(method, Bytes::copy_from_slice(body)).await;
        let reply = response
            .as_ref()
            .map_or_else(|status| format!("{:?}", status.code()), |_| "ok".to_owned());
        self.record(
            format!("{method} with the bytes {}", crate::render::short(body)),
            reply,
        );
        response
    }

    /// Sends any bytes to a unary method, and records the encoded response.
    pub async fn send_exact(&self, method: &str, body: &[u8]) -> Result<Bytes, Status> {
        let response = self.call_unary(method, Bytes::copy_from_slice(body)).await;
        let reply = response.as_ref().map_or_else(error_text, |body| {
            format!("ok {}", crate::render::short(body))
        });
        self.record(
            format!("{method} with the bytes {}", crate::render::short(body)),
            reply,
        );
        response
    }

    /// Returns the first response of a streaming method, and records it encoded.
    pub async fn first_of_stream(&self, method: &str, body: &[u8]) -> Result<Bytes, Status> {
        let request = Bytes::copy_from_slice(body);
        let call = async {
            let response = self
                .grpc()
                .await?
                .server_streaming(Request::new(request), path(method), BytesCodec)
                .await?;
            response.into_inner().message().await
        };
        let response = tokio::time::timeout(TIMEOUT, call).await;
        let response = response.unwrap_or_else(|_| Err(Status::cancelled("no answer")));
        let reply = match &response {
            Ok(Some(body)) => format!("ok {}", crate::render::short(body)),
            Ok(None) => "an empty stream".to_owned(),
            Err(status) => error_text(status),
        };
        self.record(
            format!("{method} with the bytes {}", crate::render::short(body)),
            reply,
        );
        response.map(Option::unwrap_or_default)
    }

    /// Requests `GET <path>` on the client port and records the complete response.
    pub async fn http_get(&self, path: &str) -> Result<HttpResponse> {
        self.http("GET", path).await
    }

    /// Requests `GET <path>` on another port of the cluster and records the complete response.
    pub async fn http_at(&self, url: &str, path: &str) -> Result<HttpResponse> {
        let response = metastore_harness::get(url, path).await?;
        self.record(format!("GET {path} elsewhere"), self.http_text(&response));
        Ok(response)
    }

    /// Requests `<method> <path>` on the client port and records the complete response.
    pub async fn http(&self, method: &str, path: &str) -> Result<HttpResponse> {
        let response = metastore_harness::request(&self.url, path, method, "").await?;
        self.record(format!("{method} {path}"), self.http_text(&response));
        Ok(response)
    }

    /// Formats an HTTP response under the mask. The order of the checks of `/readyz?verbose` is undefined.
    fn http_text(&self, response: &HttpResponse) -> String {
        let mut lines: Vec<&str> = response.body.split('\n').collect();
        let is_check = |line: &str| line.starts_with("[+]") || line.starts_with("[-]");
        let checks = lines.iter().take_while(|line| is_check(line)).count();
        lines[..checks].sort_unstable();
        let text = format!(
            "{} {:?} {:?}",
            response.status,
            response.headers,
            lines.join("\n")
        );
        self.names.in_text(&text)
    }

    /// Returns a copy of this session with its own transcript, for calls whose number or order varies.
    pub fn unrecorded(&self) -> Self {
        Self {
            transcript: Arc::default(),
            ..self.clone()
        }
    }

    /// Returns a copy of this session that adds metadata to each request, such as `hasleader: true`.
    pub fn with_metadata(&self, metadata: Metadata) -> Self {
        Self {
            metadata,
            ..self.clone()
        }
    }

    /// Authenticates a user, and returns a copy of this session with the token.
    pub async fn authenticated(&self, name: &str, password: &str) -> Result<Self> {
        let request = pb::AuthenticateRequest {
            name: name.to_owned(),
            password: password.to_owned(),
        };
        let method = "etcdserverpb.Auth/Authenticate";
        let response: pb::AuthenticateResponse = self.call(method, &request).await?;
        self.with_token(&response.token)
    }

    /// Returns a copy of this session that adds a token to each request.
    pub fn with_token(&self, token: &str) -> Result<Self> {
        Ok(Self {
            token: Some(token.parse().context("a token")?),
            ..self.clone()
        })
    }

    /// Returns a copy of this session with another connection to the same member.
    pub fn over(&self, channel: Channel) -> Self {
        Self {
            channel,
            ..self.clone()
        }
    }

    pub fn member_id(&self) -> u64 {
        self.names.this()
    }

    async fn call_unary(&self, method: &str, request: Bytes) -> Result<Bytes, Status> {
        let call = async {
            let mut request = Request::new(self.tampered(method, request));
            self.add_metadata(&mut request);
            self.grpc()
                .await?
                .unary(request, path(method), BytesCodec)
                .await
                .map(|response| self.tampered_response(method, response.into_inner()))
        };
        let response = tokio::time::timeout(TIMEOUT, call).await;
        response.unwrap_or_else(|_| Err(Status::cancelled(format!("no answer within {TIMEOUT:?}"))))
    }

    fn record_call(&self, method: &str, request: &Bytes, response: &Result<Bytes, Status>) {
        let reply = match response {
            Ok(body) => format!("ok {}", self.names.render(&method_messages(method).1, body)),
            Err(status) => error_text(status),
        };
        self.count(method, request, response.as_ref().err());
        self.record(self.request_text(method, request), reply);
    }

    pub(crate) fn request_text(&self, method: &str, request: &Bytes) -> String {
        format!(
            "{method} {}",
            self.names.render(&method_messages(method).0, request)
        )
    }

    pub(crate) fn count(&self, method: &str, request: &Bytes, error: Option<&Status>) {
        if let Some(coverage) = &self.coverage {
            let mut coverage = coverage.lock().unwrap_or_else(PoisonError::into_inner);
            coverage.count_request(&method_messages(method).0, request);
            if let Some(error) = error {
                coverage.count_error(error.message());
            }
        }
    }

    pub(crate) fn count_text(&self, text: &str) {
        if let Some(coverage) = &self.coverage {
            coverage
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .count_error(text);
        }
    }

    pub(crate) fn tampered(&self, method: &str, body: Bytes) -> Bytes {
        match self.tamper {
            Some(Tamper::Requests(change)) => change(method, body),
            _ => body,
        }
    }

    pub(crate) fn tampered_response(&self, method: &str, body: Bytes) -> Bytes {
        match self.tamper {
            Some(Tamper::Responses(change)) => change(method, body),
            _ => body,
        }
    }

    pub(crate) async fn grpc(&self) -> Result<Grpc<Channel>, Status> {
        let mut grpc = Grpc::new(self.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES)
            .max_encoding_message_size(MESSAGE_BYTES);
        grpc.ready()
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(grpc)
    }

    fn add_metadata<T>(&self, request: &mut Request<T>) {
        let metadata = request.metadata_mut();
        for (key, value) in self.metadata {
            let key = AsciiMetadataKey::from_static(key);
            metadata.insert(key, AsciiMetadataValue::from_static(value));
        }
        if let Some(token) = &self.token {
            metadata.insert("token", token.clone());
        }
    }

    /// Opens a bidirectional stream without waiting. The returned task ends when the server has sent its headers.
    pub(crate) fn open_stream(
        &self,
        method: &'static str,
        requests: tokio::sync::mpsc::Receiver<Bytes>,
    ) -> tokio::task::JoinHandle<Result<Streaming<Bytes>, Status>> {
        let session = self.clone();
        let sender = session.clone();
        let requests = tokio_stream::wrappers::ReceiverStream::new(requests);
        let requests = futures::StreamExt::map(requests, move |body| sender.tampered(method, body));
        let mut request = Request::new(requests);
        self.add_metadata(&mut request);
        tokio::spawn(async move {
            let response = session
                .grpc()
                .await?
                .streaming(request, path(method), BytesCodec)
                .await?;
            Ok(response.into_inner())
        })
    }
}

fn path(method: &str) -> PathAndQuery {
    PathAndQuery::try_from(format!("/{method}")).expect("methods are named literally")
}

pub(crate) fn decode<R: Message + Default>(body: &Bytes) -> Result<R, Status> {
    R::decode(body.clone())
        .map_err(|error| Status::internal(format!("an answer that cannot be decoded: {error}")))
}

/// Formats an error for the transcript.
pub(crate) fn error_text(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

/// Returns an error unless the call has failed with this code and text.
pub fn fails<R: Debug>(response: Result<R, Status>, code: Code, text: &str) -> Result<()> {
    match response {
        Ok(response) => bail!("wanted {code:?}: {text}, got {response:?}"),
        Err(status) => {
            ensure!(
                status.code() == code && status.message() == text,
                "wanted {code:?}: {text}, got {}",
                error_text(&status)
            );
            Ok(())
        }
    }
}

/// Returns an error with the description `what` unless the values are equal.
pub fn expect<T: PartialEq + Debug>(what: &str, actual: T, expected: T) -> Result<()> {
    ensure!(
        actual == expected,
        "{what}: wanted {expected:?}, got {actual:?}"
    );
    Ok(())
}
