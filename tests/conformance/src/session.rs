//! A connection to one member that records all calls.

use std::ffi::OsStr;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use metastore_harness::{BytesCodec, Cluster, HttpResponse, Target};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::requests::all;
use prost::Message;
use tokio::sync::MutexGuard;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::{AsciiMetadataKey, AsciiMetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use crate::bug::{Bug, Direction};
use crate::coverage::Coverage;
use crate::errors::EtcdError;
use crate::render::{Names, short};
use crate::responses::Responses;
use crate::transcript::Transcript;
use crate::wire::method_messages;

/// The timeout of each response.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

const MESSAGE_BYTES: usize = 512 << 20;

/// A client of one member that records each call.
#[derive(Clone)]
pub struct Session {
    cluster: Arc<tokio::sync::Mutex<Cluster>>,
    channel: Channel,
    pub(crate) names: Arc<Names>,
    transcript: Arc<Mutex<Transcript>>,
    coverage: Option<Arc<Mutex<Coverage>>>,
    bug: Option<Bug>,
    metadata: Metadata,
    token: Option<AsciiMetadataValue>,
    url: String,
    index: usize,
    size: usize,
}

/// Metadata of requests, such as `hasleader: true`.
pub(crate) type Metadata = &'static [(&'static str, &'static str)];

/// Declares unary calls that take a request.
macro_rules! calls {
    ($($name:ident = $method:literal ($request:ident) -> $response:ident;)*) => {
        $(pub async fn $name(&self, request: pb::$request) -> Result<pb::$response, Status> {
            self.call(concat!("etcdserverpb.", $method), &request).await
        })*
    };
}

/// Declares unary calls that take the fields of a request.
macro_rules! calls_with_fields {
    ($($name:ident($($field:ident: $type:ty),*) = $method:literal ($request:ident) -> $response:ident;)*) => {
        $(pub async fn $name(&self, $($field: $type),*) -> Result<pb::$response, Status> {
            self.call(concat!("etcdserverpb.", $method), &pb::$request { $($field),* }).await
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
            bug: None,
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

    /// Stops and starts the member, and connects to it again.
    pub async fn restart(&self) -> Result<Self> {
        self.restart_with::<&str>(&[]).await
    }

    /// Like [`Self::restart`], with additional flags, which override the previous ones.
    pub async fn restart_with<F: AsRef<OsStr>>(&self, flags: &[F]) -> Result<Self> {
        let mut cluster = self.cluster().await;
        let member = cluster.member(self.index);
        member.stop().await?;
        member.flags_mut().extend(flags.iter().map(Into::into));
        member.start().await?;
        drop(cluster);
        self.reconnect().await
    }

    pub async fn is_etcd(&self) -> bool {
        self.cluster().await.target() == Target::Etcd
    }

    pub(crate) fn counted_by(mut self, coverage: Arc<Mutex<Coverage>>) -> Self {
        self.coverage = Some(coverage);
        self
    }

    pub(crate) fn tampered_by(mut self, bug: Option<Bug>) -> Self {
        self.bug = bug;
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
        self.transcript_mut().clone()
    }

    pub(crate) fn transcript_mut(&self) -> std::sync::MutexGuard<'_, Transcript> {
        self.transcript
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds an entry to the transcript, so that it is compared.
    pub fn record(&self, request: impl Into<String>, reply: impl Into<String>) {
        self.transcript_mut().record(request, reply);
    }

    /// Adds an entry in whose text this cluster's ids and URLs are replaced by names.
    pub fn record_text(&self, what: impl Into<String>, reply: &str) {
        self.record(what, self.names.in_text(reply));
    }

    /// Removes keepalives from the transcript if their number depends on the timing.
    pub fn remove_keepalives(&self) {
        self.transcript_mut().entries.retain(|entry| {
            !entry
                .request
                .starts_with("etcdserverpb.Lease/LeaseKeepAlive")
        });
    }

    calls! {
        range = "KV/Range" (RangeRequest) -> RangeResponse;
        put = "KV/Put" (PutRequest) -> PutResponse;
        delete = "KV/DeleteRange" (DeleteRangeRequest) -> DeleteRangeResponse;
        txn = "KV/Txn" (TxnRequest) -> TxnResponse;
        compact = "KV/Compact" (CompactionRequest) -> CompactionResponse;
        member_list = "Cluster/MemberList" (MemberListRequest) -> MemberListResponse;
    }

    calls_with_fields! {
        lease_revoke(id: i64) = "Lease/LeaseRevoke" (LeaseRevokeRequest) -> LeaseRevokeResponse;
        lease_time_to_live(id: i64, keys: bool) = "Lease/LeaseTimeToLive" (LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse;
        leases() = "Lease/LeaseLeases" (LeaseLeasesRequest) -> LeaseLeasesResponse;
        status() = "Maintenance/Status" (StatusRequest) -> StatusResponse;
        hash() = "Maintenance/Hash" (HashRequest) -> HashResponse;
        hash_kv(revision: i64) = "Maintenance/HashKV" (HashKvRequest) -> HashKvResponse;
        defragment() = "Maintenance/Defragment" (DefragmentRequest) -> DefragmentResponse;
    }

    pub async fn alarm(
        &self,
        action: AlarmAction,
        member_id: u64,
        alarm: pb::AlarmType,
    ) -> Result<pb::AlarmResponse, Status> {
        let request = pb::AlarmRequest {
            action: action.into(),
            member_id,
            alarm: alarm.into(),
        };
        self.call("etcdserverpb.Maintenance/Alarm", &request).await
    }

    /// Raises an alarm of this session's member.
    pub async fn raise_alarm(&self, alarm: pb::AlarmType) -> Result<pb::AlarmResponse, Status> {
        self.alarm(AlarmAction::Activate, self.member_id(), alarm)
            .await
    }

    /// Disarms an alarm of this session's member.
    pub async fn disarm_alarm(&self, alarm: pb::AlarmType) -> Result<pb::AlarmResponse, Status> {
        self.alarm(AlarmAction::Deactivate, self.member_id(), alarm)
            .await
    }

    /// Returns the alarms of all members.
    pub async fn alarms(&self) -> Result<Vec<pb::AlarmMember>, Status> {
        let response = self.alarm(AlarmAction::Get, 0, pb::AlarmType::None).await?;
        Ok(response.alarms)
    }

    /// Reads all keys, and returns the revision of the store.
    pub async fn revision(&self) -> Result<i64, Status> {
        Ok(self.range(all()).await?.header.unwrap_or_default().revision)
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
        let parts = with_timeout(self.read_stream(method, body.clone())).await;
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
        let body = self.tampered(Direction::Request, method, body);
        let mut stream = self.call_streaming(method, body).await?;
        let mut parts = Vec::new();
        while let Some(part) = stream.message().await? {
            parts.push(decode(&self.tampered(Direction::Response, method, part))?);
        }
        Ok(parts)
    }

    pub(crate) async fn call_streaming(
        &self,
        method: &str,
        body: Bytes,
    ) -> Result<Streaming<Bytes>, Status> {
        let mut request = Request::new(body);
        self.add_metadata(&mut request);
        let mut grpc = self.grpc().await?;
        let response = grpc.server_streaming(request, path(method), BytesCodec);
        Ok(response.await?.into_inner())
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
        with_timeout(async { self.call_streaming(method, request).await?.message().await }).await
    }

    /// Sends any bytes to any method, valid or not, and records only the status.
    pub async fn send_raw(&self, method: &str, body: &[u8]) -> Result<Bytes, Status> {
        let response = self.call_unary(method, Bytes::copy_from_slice(body)).await;
        let reply = response
            .as_ref()
            .map_or_else(error_text, |_| "ok".to_owned());
        self.record_bytes(method, body, reply);
        response
    }

    /// Like [`Session::send_raw`], but records only the code, because the messages of decoders differ.
    pub async fn send_code(&self, method: &str, body: &[u8]) -> Result<Bytes, Status> {
        let response = self.call_unary(method, Bytes::copy_from_slice(body)).await;
        let reply = response
            .as_ref()
            .map_or_else(|status| format!("{:?}", status.code()), |_| "ok".to_owned());
        self.record_bytes(method, body, reply);
        response
    }

    /// Sends any bytes to a unary method, and records the encoded response.
    pub async fn send_exact(&self, method: &str, body: &[u8]) -> Result<Bytes, Status> {
        let response = self.call_unary(method, Bytes::copy_from_slice(body)).await;
        let reply = response
            .as_ref()
            .map_or_else(error_text, |body| format!("ok {}", short(body)));
        self.record_bytes(method, body, reply);
        response
    }

    /// Returns the first response of a streaming method, and records it encoded.
    pub async fn first_of_stream(&self, method: &str, body: &[u8]) -> Result<Bytes, Status> {
        let response = self.call_any(method, Bytes::copy_from_slice(body)).await;
        let reply = match &response {
            Ok(Some(body)) => format!("ok {}", short(body)),
            Ok(None) => "an empty stream".to_owned(),
            Err(status) => error_text(status),
        };
        self.record_bytes(method, body, reply);
        response.map(Option::unwrap_or_default)
    }

    fn record_bytes(&self, method: &str, body: &[u8], reply: String) {
        self.record(format!("{method} with the bytes {}", short(body)), reply);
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
            let mut request = Request::new(self.tampered(Direction::Request, method, request));
            self.add_metadata(&mut request);
            self.grpc()
                .await?
                .unary(request, path(method), BytesCodec)
                .await
                .map(|response| self.tampered(Direction::Response, method, response.into_inner()))
        };
        with_timeout(call).await
    }

    pub(crate) fn record_call(
        &self,
        method: &str,
        request: &Bytes,
        response: &Result<Bytes, Status>,
    ) {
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

    pub(crate) fn tampered(&self, direction: Direction, method: &str, body: Bytes) -> Bytes {
        match &self.bug {
            Some(bug) => bug.apply(direction, method, body),
            None => body,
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

    /// Opens a bidirectional stream without waiting.
    pub(crate) fn open_stream(
        &self,
        method: &'static str,
        requests: tokio::sync::mpsc::Receiver<Bytes>,
    ) -> Responses {
        let session = self.clone();
        let sender = session.clone();
        let requests = tokio_stream::wrappers::ReceiverStream::new(requests);
        let requests = futures::StreamExt::map(requests, move |body| {
            sender.tampered(Direction::Request, method, body)
        });
        let mut request = Request::new(requests);
        self.add_metadata(&mut request);
        Responses::Opening(tokio::spawn(async move {
            let mut grpc = session.grpc().await?;
            let response = grpc.streaming(request, path(method), BytesCodec).await?;
            Ok(response.into_inner())
        }))
    }

    /// Reads the next response of a stream. Its end is an error with the code `Ok`.
    pub(crate) async fn read(&self, method: &str, stream: &mut Responses) -> Result<Bytes, Status> {
        let response = stream.next().await?.ok_or(Status::ok("end of stream"))?;
        Ok(self.tampered(Direction::Response, method, response))
    }
}

pub(crate) async fn with_timeout<T>(
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let response = tokio::time::timeout(TIMEOUT, call).await;
    response.unwrap_or_else(|_| Err(Status::cancelled(format!("no response within {TIMEOUT:?}"))))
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
pub fn fails<R: Debug>(response: Result<R, Status>, (code, text): EtcdError<'_>) -> Result<()> {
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
