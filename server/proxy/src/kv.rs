//! The KV service of the proxy (`server/proxy/grpcproxy/kv.go`).
//!
//! It adds the prefix of the namespace (`--namespace`) to the keys of a request, sends the request
//! to a member, and removes the prefix from the response. Serializable reads may be answered from a
//! cache, whose entries the writes invalidate. Errors of the member are passed on without the
//! metadata of its response (`plain`).

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use metastore_proto::KeyRange;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::kv_server::Kv;
use metastore_proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, RangeStreamResponse, ResponseHeader, TxnRequest,
    TxnResponse,
};
use prost::Message;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use crate::cache::{Cache, CacheKey};
use crate::caller::{Caller, forwarded};
use crate::member_channel::MemberChannel;
use crate::metrics::Metrics;
use crate::namespace::{Namespace, ranges_of_txn};
use crate::status::plain;

/// The service. Clones share the same cache.
#[derive(Clone)]
pub(crate) struct KvProxy(Arc<KvProxyInner>);

struct KvProxyInner {
    members: KvClient<MemberChannel>,
    namespace: Namespace,
    cache: Cache,
    metrics: Arc<Metrics>,
    /// Maximum size of a request to a member.
    max_send_bytes: usize,
    /// The highest revision that a read has returned. It is `None` unless the proxy is configured
    /// so that the revisions of reads never decrease (`orders_reads`).
    last_read: Option<AtomicI64>,
}

impl KvProxy {
    pub(crate) fn new(
        members: KvClient<MemberChannel>,
        namespace: Namespace,
        metrics: Arc<Metrics>,
        max_send_bytes: usize,
        orders_reads: bool,
    ) -> Self {
        Self(Arc::new(KvProxyInner {
            members,
            namespace,
            cache: Cache::default(),
            metrics,
            max_send_bytes,
            last_read: orders_reads.then(AtomicI64::default),
        }))
    }

    /// Reads keys in the namespace from a member, without the cache.
    pub(crate) async fn read(
        &self,
        metadata: &MetadataMap,
        mut request: RangeRequest,
    ) -> Result<RangeResponse, Status> {
        let KvProxyInner { namespace, .. } = &*self.0;
        namespace.add_to_range(&mut request.key, &mut request.range_end)?;
        self.check_size(&request)?;

        let last_read = self.last_read();
        let mut members = self.0.members.clone();
        let result = members.range(forwarded(metadata, request.clone())).await;
        let mut response = result.map_err(plain)?.into_inner();
        // If the member has not yet reached the revision of an earlier read, the read is repeated
        // as a linearizable one.
        if revision(&response) < last_read {
            request.serializable = false;
            let result = members.range(forwarded(metadata, request)).await;
            response = result.map_err(plain)?.into_inner();
        }

        if let Some(last_read) = &self.0.last_read {
            last_read.fetch_max(revision(&response), Ordering::Relaxed);
        }
        namespace.remove_from_range(&mut response);
        Ok(response)
    }

    /// Writes a key in the namespace.
    pub(crate) async fn write(
        &self,
        metadata: &MetadataMap,
        mut request: PutRequest,
    ) -> Result<PutResponse, Status> {
        let range = KeyRange::single(&request.key);
        self.0.namespace.add_to_key(&mut request.key)?;
        self.check_size(&request)?;

        let mut members = self.0.members.clone();
        let result = members.put(forwarded(metadata, request)).await;
        let result = result.map(Response::into_inner);
        self.invalidate(&[range], result.as_ref().map(|response| response.header));

        let mut response = result.map_err(plain)?;
        self.0.namespace.remove_from_put(&mut response);
        Ok(response)
    }

    /// Returns the lowest revision that the next read may have, or 0 if revisions may decrease.
    fn last_read(&self) -> i64 {
        let last_read = self.0.last_read.as_ref();
        last_read.map_or(0, |last_read| last_read.load(Ordering::Relaxed))
    }

    /// Removes the cached responses for `ranges` after a write. This is also done if the write has
    /// failed, because a member may still execute it.
    fn invalidate(&self, ranges: &[KeyRange], header: Result<Option<ResponseHeader>, &Status>) {
        let header = header.ok().flatten().unwrap_or_default();
        self.0.cache.invalidate(ranges, header.revision);
        self.count_cached_keys();
    }

    fn count_cached_keys(&self) {
        let count = self.0.cache.len() as u64;
        self.0.metrics.cached_keys.set(count);
    }

    /// Rejects a request above `--max-send-bytes` with the message of grpc-go.
    fn check_size(&self, request: &impl Message) -> Result<(), Status> {
        let size = request.encoded_len();
        let max = self.0.max_send_bytes;
        if size > max {
            let text = format!("trying to send message larger than max ({size} vs. {max})");
            return Err(Status::resource_exhausted(text));
        }
        Ok(())
    }
}

/// Returns the revision at which a member has read.
fn revision(response: &RangeResponse) -> i64 {
    response.header.map_or(0, |header| header.revision)
}

#[tonic::async_trait]
impl Kv for KvProxy {
    type RangeStreamStream = tokio_stream::Empty<Result<RangeStreamResponse, Status>>;

    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let (metadata, _, request) = request.into_parts();
        let KvProxyInner { cache, metrics, .. } = &*self.0;
        let key = CacheKey::new(Caller::new(&metadata), &request);

        if request.serializable {
            // The cache rejects a read of a compacted revision. That also counts as a hit.
            let cached = cache.get(&key).inspect_err(|_| metrics.cache_hits.inc())?;
            // With `orders_reads`, a cached response is not used if it is older than an earlier
            // read.
            if let Some(response) = cached.filter(|cached| revision(cached) >= self.last_read()) {
                metrics.cache_hits.inc();
                return Ok(Response::new(response));
            }
            metrics.cache_misses.inc();
        }

        let response = self.read(&metadata, request).await?;
        cache.add(key, &response);
        self.count_cached_keys();
        Ok(Response::new(response))
    }

    async fn range_stream(
        &self,
        _: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        let text = "RangeStream is not supported by the gRPC proxy";
        Err(Status::unimplemented(text))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let (metadata, _, request) = request.into_parts();
        self.write(&metadata, request).await.map(Response::new)
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let (metadata, _, mut request) = request.into_parts();
        let range = KeyRange::new(&request.key, &request.range_end);
        let KvProxyInner { namespace, .. } = &*self.0;
        namespace.add_to_range(&mut request.key, &mut request.range_end)?;
        self.check_size(&request)?;

        let mut members = self.0.members.clone();
        let result = members.delete_range(forwarded(&metadata, request)).await;
        let result = result.map(Response::into_inner);
        self.invalidate(&[range], result.as_ref().map(|response| response.header));

        let mut response = result.map_err(plain)?;
        namespace.remove_from_delete(&mut response);
        Ok(Response::new(response))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let (metadata, _, mut request) = request.into_parts();
        // The compared keys are invalidated, too. A comparison may have failed because the client
        // had a cached response, so the next read must not return that response again.
        let mut ranges = Vec::new();
        ranges_of_txn(&request, &mut ranges);
        self.0.namespace.add_to_txn(&mut request)?;
        self.check_size(&request)?;

        let mut members = self.0.members.clone();
        let result = members.txn(forwarded(&metadata, request)).await;
        let result = result.map(Response::into_inner);
        self.invalidate(&ranges, result.as_ref().map(|response| response.header));

        let mut response = result.map_err(plain)?;
        self.0.namespace.remove_from_txn(&mut response);
        Ok(Response::new(response))
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        let (metadata, _, request) = request.into_parts();
        let revision = request.revision;
        let mut members = self.0.members.clone();
        let result = members.compact(forwarded(&metadata, request)).await;
        let response = result.map_err(plain)?.into_inner();
        self.0.cache.compact(revision);
        Ok(Response::new(response))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_cached_response_is_not_older_than_the_last_read() {
        let members = KvClient::new(MemberChannel::unreachable());
        let metrics = Arc::new(Metrics::default());
        let kv = KvProxy::new(members, Namespace::default(), metrics, usize::MAX, true);
        let request = RangeRequest {
            key: "a".into(),
            serializable: true,
            ..RangeRequest::default()
        };
        let header = ResponseHeader {
            revision: 5,
            ..ResponseHeader::default()
        };
        let response = RangeResponse {
            header: Some(header),
            ..RangeResponse::default()
        };
        let key = CacheKey::new(Caller::default(), &request);
        kv.0.cache.add(key, &response);
        let last_read = kv.0.last_read.as_ref().expect("reads are ordered");
        for (revision, is_cached) in [(5, true), (6, false)] {
            last_read.store(revision, Ordering::Relaxed);
            let read = kv.range(Request::new(request.clone())).await;
            assert_eq!(read.is_ok(), is_cached, "{revision}");
        }
    }
}
