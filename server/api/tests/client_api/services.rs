//! Tests behaviour of the gRPC services that `tests/conformance` cannot compare with etcd.

use std::time::Duration;

use futures::stream;
use metastore_proto::etcdserverpb::WatchRequest;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::requests::{IntoOp, all, get, put, txn};
use tonic::{Code, Request};

use crate::fixture::TestServer;

#[tokio::test(flavor = "multi_thread")]
async fn read_only_transactions_are_not_proposed() {
    let server = TestServer::start().await;
    let mut kv = server.kv().await;
    kv.put(put("a", "1")).await.expect("put");
    let applied_index = server.node.status().applied_index;
    let read_only = txn([], [all().op()], []);
    let response = kv.txn(read_only).await.expect("txn").into_inner();
    assert!(response.succeeded);
    assert_eq!(response.header.expect("header").revision, 2);
    assert_eq!(response.responses.len(), 1);
    assert_eq!(server.node.status().applied_index, applied_index);
}

#[tokio::test(flavor = "multi_thread")]
async fn client_deadlines_end_streams() {
    let server = TestServer::start().await;
    let mut watch = WatchClient::connect(server.url()).await.expect("connects");
    let mut request = Request::new(stream::pending::<WatchRequest>());
    request.set_timeout(Duration::from_millis(50));
    let result = async { watch.watch(request).await?.into_inner().message().await };
    let error = result.await.expect_err("late");
    assert!(
        matches!(error.code(), Code::DeadlineExceeded | Code::Cancelled),
        "{error}"
    );
}

/// Clients authenticate again automatically if they find this error in the headers.
#[tokio::test(flavor = "multi_thread")]
async fn streams_rejected_immediately_have_the_error_in_their_headers() {
    let server = TestServer::start().await;
    let result = server.kv().await.range_stream(get("")).await;
    let status = result.expect_err("no key is requested");
    assert_eq!(
        (status.code(), status.message()),
        (Code::InvalidArgument, "etcdserver: key is not provided")
    );
}
