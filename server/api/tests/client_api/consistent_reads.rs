//! Sends the requests of kube-apiserver's consistent reads. The rules for early notifications are tested in the crate `watch`.

use std::time::Duration;

use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    RangeRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use metastore_proto::requests::{get, put, watch_prefix};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

use crate::fixture::TestServer;

const PODS: &str = "/registry/pods";
const POD: &str = "/registry/pods/default/a";
const LEASE: &str = "/registry/leases/kube-node-lease/a";
/// Far less than the interval of periodic notifications, which would hide a missing one.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The client of one resource, whose ranges and watch share a connection.
struct Cache {
    kv: KvClient<Channel>,
    responses: Streaming<WatchResponse>,
    _requests: mpsc::UnboundedSender<WatchRequest>,
}

impl Cache {
    /// Starts to watch after revision 1, and makes the first consistent read, for which kube-apiserver requests progress at once.
    async fn start(server: &TestServer, prev_kv: bool) -> Self {
        let endpoint = Endpoint::from_shared(server.url()).expect("URL");
        let channel = endpoint.connect().await.expect("connects");
        server.kv().await.put(put(LEASE, "")).await.expect("put");
        let (requests, receiver) = mpsc::unbounded_channel();
        let create = WatchCreateRequest {
            start_revision: 2,
            progress_notify: true,
            prev_kv,
            ..watch_prefix("/registry/pods/")
        };
        for request in [
            RequestUnion::CreateRequest(create),
            RequestUnion::ProgressRequest(WatchProgressRequest {}),
        ] {
            let request_union = Some(request);
            requests.send(WatchRequest { request_union }).expect("open");
        }
        let mut watch = WatchClient::new(channel.clone());
        let responses = watch.watch(UnboundedReceiverStream::new(receiver)).await;
        let mut cache = Self {
            kv: KvClient::new(channel),
            responses: responses.expect("watch").into_inner(),
            _requests: requests,
        };
        assert!(cache.next().await.created);
        cache.expect_progress(2).await;
        cache
    }

    async fn read_revision(&mut self, request: RangeRequest) -> i64 {
        let response = self.kv.range(request).await.expect("range").into_inner();
        response.header.expect("header").revision
    }

    async fn next(&mut self) -> WatchResponse {
        let response = tokio::time::timeout(TIMEOUT, self.responses.message()).await;
        let response = response.expect("a response").expect("no error");
        response.expect("the stream is open")
    }

    async fn expect_progress(&mut self, revision: i64) {
        let response = self.next().await;
        assert_eq!((response.watch_id, response.events.len()), (-1, 0));
        assert_eq!(response.header.expect("header").revision, revision);
    }
}

/// A list of 1.34 reads the revision with a limit. A list of 1.37, and a list or a GET of 1.38 (`Cacher.Get`), read it without
/// one. The caches of 1.38 request no previous values.
#[tokio::test(flavor = "multi_thread")]
async fn a_cache_gets_the_revision_that_it_has_read_without_requesting_it() {
    for (limit, prev_kv) in [(1, true), (0, true), (0, false)] {
        let server = TestServer::start().await;
        let (mut cache, mut writer) = (Cache::start(&server, prev_kv).await, server.kv().await);
        for _ in 0..20 {
            writer.put(put(POD, "")).await.expect("put");
            writer.put(put(LEASE, "")).await.expect("put");
            let request = RangeRequest { limit, ..get(PODS) };
            let revision = cache.read_revision(request).await;
            assert_eq!(cache.next().await.events.len(), 1);
            cache.expect_progress(revision).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_of_other_connections_cause_no_notification() {
    let server = TestServer::start().await;
    let (mut cache, mut other) = (Cache::start(&server, true).await, server.kv().await);
    other.put(put(LEASE, "")).await.expect("put");
    other.range(get(PODS)).await.expect("range");
    other.put(put(LEASE, "")).await.expect("put");
    let revision = cache.read_revision(get(PODS)).await;
    cache.expect_progress(revision).await;
}
