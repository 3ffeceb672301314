//! Tests what the Usage service and the metrics report.

use metastore_metrics::Collect;
use metastore_proto::etcdserverpb::WatchRequest;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::metastorepb::usage_client::UsageClient;
use metastore_proto::metastorepb::{GroupUsage, UsageRequest};
use metastore_proto::requests::{get, put, watch_prefix};

use crate::fixture::TestServer;

#[tokio::test(flavor = "multi_thread")]
async fn reports_groups_keys_and_clients_but_no_keys_in_metrics() {
    let server = TestServer::start().await;
    let mut kv = server.kv().await;
    for (key, bytes) in [
        ("/registry/pods/a/secret", 10_000),
        ("/registry/pods/b/hot", 1),
        ("/registry/pods/b/hot", 1),
    ] {
        kv.put(put(key, vec![0; bytes])).await.expect("put");
    }
    for number in 0..120 {
        kv.put(put(format!("/{number}/secret"), ""))
            .await
            .expect("put");
    }
    kv.range(get("/registry/pods/a/secret"))
        .await
        .expect("read");
    let request_union = Some(RequestUnion::CreateRequest(watch_prefix("/registry/pods/")));
    let mut watches = WatchClient::connect(server.url()).await.expect("connects");
    let _watch = watches
        .watch(tokio_stream::once(WatchRequest { request_union }))
        .await
        .expect("a watch");

    let mut client = UsageClient::connect(server.url()).await.expect("connects");
    let usage = client
        .usage(UsageRequest { depth: 0, keys: 1 })
        .await
        .expect("usage")
        .into_inner();
    let pods = &usage.groups[0];
    assert_eq!(
        (&pods.prefix[..], pods.keys, pods.writes, pods.watchers),
        (&b"/registry/pods/"[..], 2, 3, 1)
    );
    let size = |group: &GroupUsage| group.bytes + group.history_bytes;
    assert_eq!(
        usage.groups.iter().map(size).sum::<u64>() + metastore_mvcc::EMPTY_STORE_BYTES,
        usage.size
    );
    assert_eq!(usage.largest_keys[0].key, "/registry/pods/a/secret");
    assert_eq!(usage.most_rewritten_keys[0].key, "/registry/pods/b/hot");
    let [local] = &usage.clients[..] else {
        panic!("{:?}", usage.clients)
    };
    assert_eq!((local.address.as_str(), local.requests), ("127.0.0.1", 126));
    assert!(local.received_bytes > 10_000 && local.sent_bytes > 10_000 && local.microseconds > 0);
    let deeper = client
        .usage(UsageRequest { depth: 3, keys: 0 })
        .await
        .expect("usage");
    assert_eq!(deeper.get_ref().groups[0].prefix, "/registry/pods/a/");

    let families = server.api.scrape().families;
    let keys = families
        .iter()
        .find(|family| family.name == "metastore_group_keys");
    assert_eq!(keys.expect("a metric").series.len(), 101);
    assert_eq!(server.api.metric("metastore_group_keys"), 122.0);
    assert!(!format!("{families:?}").contains("secret"));
}
