//! Logs slow requests with the messages and fields of etcd (`server/etcdserver/txn/util.go`,
//! `server/etcdserver/api/v3rpc/interceptor.go`), and also with their client and user.
//!
//! There are two kinds of lines. The interceptor gives each unary call a [`SlowRequestGuard`], and
//! the KV service calls [`SlowLog::warn_slow_read`] for a slow read.
//!
//! Guarantees: values, passwords and tokens are never logged. A request that is not slow costs only
//! a reference to its encoded message, which is decoded again if it must be logged.

use std::fmt::{self, Display, from_fn};
use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use metastore_grpc::{Code, decode};
use metastore_node::{Node, request_text};
use metastore_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};

use crate::caller::{Authorizer, Credentials};
use crate::check;
use crate::error::RpcError;
use crate::rpc::Method;
use crate::unary_response::UnaryResponse;

/// The numbers of the fields that the log reads from encoded responses.
const RANGE_KVS: u32 = 2;
const RANGE_COUNT: u32 = 4;
const DELETED: u32 = 2;
const TXN_SUCCEEDED: u32 = 2;
const TXN_RESPONSES: u32 = 3;
const RESPONSE_RANGE: u32 = 1;

#[derive(Clone)]
pub(crate) struct SlowLog {
    pub(crate) node: Node,
    pub(crate) authorizer: Authorizer,
    /// A unary request that takes longer is logged. Zero disables this.
    pub(crate) slow_request: Duration,
    /// A read that takes longer is logged.
    pub(crate) slow_read: Duration,
}

/// Logs a unary request that takes longer than `--warning-unary-request-duration`, also if the
/// client cancels it.
pub(crate) struct SlowRequestGuard<'a> {
    log: &'a SlowLog,
    credentials: &'a Credentials,
    method: Method,
    since: Instant,
    /// The encoded request of a method of the KV service, after it was received.
    request: Option<Bytes>,
    is_finished: bool,
}

impl<'a> SlowRequestGuard<'a> {
    pub(crate) fn new(
        log: &'a SlowLog,
        credentials: &'a Credentials,
        method: Method,
        since: Instant,
    ) -> Self {
        Self {
            log,
            credentials,
            method,
            since,
            request: None,
            is_finished: false,
        }
    }

    /// Keeps the encoded request, if the log shows the content of this method's requests.
    pub(crate) fn set_request(&mut self, message: &Bytes) {
        use Method::{DeleteRange, Put, Range, Txn};
        if matches!(self.method, Range | Put | DeleteRange | Txn) {
            self.request = Some(message.clone());
        }
    }

    /// Logs the request if it was slow.
    pub(crate) fn finish(&mut self, took: Duration, code: Code, response: Option<&UnaryResponse>) {
        self.is_finished = true;
        let limit = self.log.slow_request;
        if took > limit && !limit.is_zero() {
            self.warn(took, code, response);
        }
    }

    #[cold]
    fn warn(&self, took: Duration, code: Code, response: Option<&UnaryResponse>) {
        let log = self.log;
        let method = self.method;
        let message = self.request.as_ref();
        let request = message.and_then(|message| log.decode_for_log(method, message));
        let stats = match (&request, message) {
            (Some(request), Some(message)) => request.stats(message.len(), response),
            _ => Stats::UNKNOWN,
        };

        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let start = now.unwrap_or_default().saturating_sub(took);
        tracing::warn!(
            "start time" = u64::try_from(start.as_micros()).ok(),
            "time spent" = ?took,
            remote = %remote(self.credentials),
            user = %user(&log.authorizer, self.credentials),
            "response type" = format_args!("/{}/{}", method.service(), method.name()),
            "request count" = stats.request_count,
            "request size" = stats.request_size,
            "response count" = stats.response_count,
            "response size" = stats.response_size,
            "request content" = %content(request.as_ref()),
            "grpc code" = code.name(),
            "request stats"
        );
    }
}

impl Drop for SlowRequestGuard<'_> {
    fn drop(&mut self) {
        if !self.is_finished {
            self.finish(self.since.elapsed(), Code::Canceled, None);
        }
    }
}

impl SlowLog {
    /// Logs a range or a read-only transaction that took longer than `--warning-apply-duration`.
    /// `took` includes the wait for the read barrier.
    #[cold]
    pub(crate) fn warn_slow_read(
        &self,
        credentials: &Credentials,
        method: Method,
        message: &Bytes,
        result: &Result<UnaryResponse, RpcError>,
        took: Duration,
    ) {
        let is_range = method == Method::Range;
        let response = from_fn(|f| match result {
            Ok(response) if is_range => write_range_response(f, response),
            Ok(response) => write_txn_response(f, response),
            Err(_) => Ok(()),
        });

        tracing::warn!(
            ?took,
            expected_duration = ?self.slow_read,
            prefix = if is_range { "read-only range " } else { "read-only txn " },
            request = %content(self.decode_for_log(method, message).as_ref()),
            %response,
            error = result.as_ref().err().map(RpcError::text),
            remote = %remote(credentials),
            user = %user(&self.authorizer, credentials),
            "apply request took too long"
        );
    }

    /// Decodes a request of the KV service. Returns `None` for other methods, and if the message is
    /// invalid.
    fn decode_for_log(&self, method: Method, message: &Bytes) -> Option<KvRequest> {
        let message = message.clone();
        match method {
            Method::Range => decode(message).ok().map(KvRequest::Range),
            Method::Put => decode(message).ok().map(KvRequest::Put),
            Method::DeleteRange => decode(message).ok().map(KvRequest::DeleteRange),
            Method::Txn => {
                let max_ops = self.node.limits().max_txn_ops;
                check::decode_txn(message, max_ops).ok().map(KvRequest::Txn)
            }
            _ => None,
        }
    }
}

/// A request whose content is logged.
enum KvRequest {
    Range(RangeRequest),
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Txn(TxnRequest),
}

/// The counts and sizes of a request and its response, as etcd logs them. They are -1 for a request
/// that is not of the KV service, or was not received or decoded.
struct Stats {
    request_count: i64,
    request_size: i64,
    response_count: i64,
    response_size: i64,
}

impl Stats {
    const UNKNOWN: Self = Self {
        request_count: -1,
        request_size: -1,
        response_count: -1,
        response_size: -1,
    };
}

impl KvRequest {
    /// Returns the statistics for a request of `size` encoded bytes. If a transaction has a
    /// response, only its executed branch counts.
    fn stats(&self, size: usize, response: Option<&UnaryResponse>) -> Stats {
        let number = |tag| {
            let mut fields = response.into_iter().flat_map(response_fields);
            let field = fields.find(|field| field.tag == tag);
            field.map_or(0, |field| field.number)
        };

        let (request_count, request_size, response_count) = match self {
            Self::Range(_) => (0, size, number(RANGE_COUNT)),
            Self::Put(_) => (1, size, 0),
            Self::DeleteRange(_) => (0, size, number(DELETED)),
            Self::Txn(_) if response.is_none() => (0, size, 0),
            Self::Txn(txn) => {
                let succeeded = number(TXN_SUCCEEDED) != 0;
                let branch = if succeeded {
                    &txn.success
                } else {
                    &txn.failure
                };
                let branch_size = branch.iter().map(Message::encoded_len).sum();
                (branch.len(), branch_size, 0)
            }
        };

        let signed = |number: usize| i64::try_from(number).unwrap_or(i64::MAX);
        Stats {
            request_count: signed(request_count),
            request_size: signed(request_size),
            response_count: response_count.cast_signed(),
            response_size: signed(response.map_or(0, UnaryResponse::len)),
        }
    }
}

fn content(request: Option<&KvRequest>) -> impl Display {
    from_fn(move |f| match request {
        Some(KvRequest::Range(request)) => request_text::range(request).fmt(f),
        Some(KvRequest::Put(request)) => request_text::put(request).fmt(f),
        Some(KvRequest::DeleteRange(request)) => request_text::delete_range(request).fmt(f),
        Some(KvRequest::Txn(request)) => request_text::txn(request).fmt(f),
        None => Ok(()),
    })
}

/// Returns the client's address as Go prints it; `@` stands for a Unix socket.
fn remote(credentials: &Credentials) -> impl Display {
    from_fn(|f| match credentials.connection.remote {
        Some(address) => SocketAddr::new(address.ip().to_canonical(), address.port()).fmt(f),
        None => f.write_str("@"),
    })
}

/// Returns the user of the token, or else the common name of the client's certificate.
fn user(authorizer: &Authorizer, credentials: &Credentials) -> impl Display {
    from_fn(|f| {
        let token = credentials.token.as_ref();
        let user = token.and_then(|token| authorizer.known_user(token));
        let user = user.as_deref().or(credentials.common_name.as_deref());
        f.write_str(user.unwrap_or_default())
    })
}

/// Writes the number of key-values and the size of a range's response, in etcd's format.
fn write_range_response(f: &mut fmt::Formatter<'_>, response: &UnaryResponse) -> fmt::Result {
    let kvs = response_fields(response).filter(|field| field.tag == RANGE_KVS);
    // A large response still has keys to read while it is sent. They are counted, too.
    let unread = response.unread().map_or(0, |unread| unread.count);
    let count = kvs.count() + unread;
    let size = response.len();
    write!(f, "range_response_count:{count} size:{size}")
}

/// Writes the number of key-values of each range in a transaction's response, and the size of the
/// response, in etcd's format.
fn write_txn_response(f: &mut fmt::Formatter<'_>, response: &UnaryResponse) -> fmt::Result {
    let ranges = response_fields(response)
        .filter(|field| field.tag == TXN_RESPONSES)
        .flat_map(|operation| fields(operation.content))
        .filter(|field| field.tag == RESPONSE_RANGE);

    f.write_str("responses:<")?;
    for (index, range) in ranges.enumerate() {
        let kvs = fields(range.content).filter(|field| field.tag == RANGE_KVS);
        let separator = if index == 0 { "" } else { " " };
        write!(f, "{separator}range_response_count:{}", kvs.count())?;
    }
    write!(f, "> size:{}", response.len())
}

/// An encoded field: a number, or an embedded message.
struct Field {
    tag: u32,
    number: u64,
    content: Bytes,
}

/// Returns the fields of a response without copying it, because it can be very large. Each chunk of
/// a response consists of whole fields, so the chunks are parsed one by one.
fn response_fields(response: &UnaryResponse) -> impl Iterator<Item = Field> {
    response.message.clone().into_content().flat_map(fields)
}

/// Returns the fields of an encoded message, up to the first one that is invalid or of another
/// type.
fn fields(mut message: Bytes) -> impl Iterator<Item = Field> {
    std::iter::from_fn(move || {
        let (tag, wire_type) = decode_key(&mut message).ok()?;
        let number = decode_varint(&mut message).ok()?;
        let length = match wire_type {
            WireType::Varint => 0,
            WireType::LengthDelimited => usize::try_from(number).ok()?,
            _ => return None,
        };
        (length <= message.len()).then(|| Field {
            tag,
            number,
            content: message.split_to(length),
        })
    })
}
