//! Clients that read a response long after its headers have arrived.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use metastore_harness::begin_post;
use metastore_proto::etcdserverpb::{DeleteRangeRequest, RangeRequest, TxnRequest};
use prost::Message;
use tonic::transport::Endpoint;

use crate::render::short;
use crate::session::Session;

/// The client's window of HTTP/2, which keeps the rest of a response in the member.
const WINDOW_BYTES: u32 = 64 << 10;

#[derive(Clone, Debug)]
pub(crate) enum SlowCall {
    Range(RangeRequest),
    Txn(TxnRequest),
    Delete(DeleteRangeRequest),
    JsonList { limit: i64 },
}

/// Reads a response, and records it.
pub(crate) type UnreadResponse = LocalBoxFuture<'static, Result<()>>;

impl SlowCall {
    /// Returns when the member has executed the call, on a new connection.
    pub(crate) async fn begin(&self, t: &Session) -> Result<UnreadResponse> {
        let (method, request) = match self {
            Self::Range(request) => ("etcdserverpb.KV/Range", request.encode_to_vec()),
            Self::Txn(request) => ("etcdserverpb.KV/Txn", request.encode_to_vec()),
            Self::Delete(request) => ("etcdserverpb.KV/DeleteRange", request.encode_to_vec()),
            Self::JsonList { limit } => return begin_json_list(t.clone(), *limit).await,
        };
        let endpoint =
            Endpoint::from_shared(t.url().to_owned())?.initial_stream_window_size(WINDOW_BYTES);
        let (t, request) = (t.over(endpoint.connect().await?), Bytes::from(request));
        let mut stream = t.call_streaming(method, request.clone()).await?;
        let reading = async move {
            let response = stream.message().await?.context("a response")?;
            ensure!(stream.message().await?.is_none(), "a second response");
            t.record_call(method, &request, &Ok(response));
            Ok(())
        };
        Ok(reading.boxed_local())
    }
}

async fn begin_json_list(t: Session, limit: i64) -> Result<UnreadResponse> {
    let request = format!(r#"{{"key":"AA==","range_end":"AA==","limit":{limit}}}"#);
    let response = begin_post(t.url(), "/v3/kv/range", &request).await?;
    let reading = async move {
        let body = response.await?.body;
        let (_header, rest) = body.split_once("},").context("a list")?;
        t.record(request, short(rest.as_bytes()));
        Ok(())
    };
    Ok(reading.boxed_local())
}
