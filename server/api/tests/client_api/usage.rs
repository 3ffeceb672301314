//! Tests what the Usage service and the metrics report.

use metastore_metrics::Collect;
use metastore_mvcc::MAX_GROUPS;
use metastore_node::{GroupLabels, PrefixQuota};
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, WatchRequest, WatchResponse,
};
use metastore_proto::metastorepb::usage_client::UsageClient;
use metastore_proto::metastorepb::{GroupUsage, UsageRequest};
use metastore_proto::requests::{IntoOp, get, put, txn, watch_prefix};
use tonic::Streaming;

use crate::fixture::TestServer;

async fn watch(server: &TestServer, prefix: &'static str) -> Streaming<WatchResponse> {
    let request_union = Some(RequestUnion::CreateRequest(watch_prefix(prefix)));
    let mut client = WatchClient::connect(server.url()).await.expect("connects");
    let opened = client
        .watch(tokio_stream::once(WatchRequest { request_union }))
        .await;
    let mut responses = opened.expect("a watch").into_inner();
    responses.message().await.expect("created");
    responses
}

async fn enable_auth(server: &TestServer) {
    let mut auth = AuthClient::connect(server.url()).await.expect("connects");
    let root = || "root".to_owned();
    let user = AuthUserAddRequest {
        name: root(),
        password: root(),
        ..Default::default()
    };
    auth.user_add(user).await.expect("a user");
    let grant = AuthUserGrantRoleRequest {
        user: root(),
        role: root(),
    };
    auth.user_grant_role(grant).await.expect("its role");
    auth.auth_enable(AuthEnableRequest {}).await.expect("on");
}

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
    let _watch = watch(&server, "/registry/pods/").await;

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

#[tokio::test(flavor = "multi_thread")]
async fn with_authentication_metrics_name_only_resources_and_prefixes_of_quotas() {
    const DEFINITION: &str =
        "/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.a.io";
    let public = [
        "/registry/pods/",
        "/registry/services/specs/",
        "/registry/a.io/widgets/",
        "/tenant/",
    ];
    let private = [
        "hidden@a.io/",
        "/tenant-hidden/",
        "/registry/hidden/",
        "/registry/services/hidden/",
        "/registry/a.io/hidden/",
        "/registry/hidden.io/pods/",
    ];
    for (labels, shows_before, shows_after) in [
        (GroupLabels::AllWithoutAuth, true, false),
        (GroupLabels::All, true, true),
        (GroupLabels::Public, false, false),
    ] {
        let server = TestServer::start_with_node(|options| {
            options.group_labels = labels;
            options.quota_rules.prefixes = vec![PrefixQuota {
                prefix: b"/tenant"[..].into(),
                max_bytes: None,
                max_keys: Some(9),
            }];
        })
        .await;
        let keys = public.into_iter().chain(private).chain([DEFINITION]);
        let request = txn([], keys.map(|key| put(key, "").op()), []);
        server.kv().await.txn(request).await.expect("written");
        let _watch = watch(&server, "/only-watched/").await;
        let check = |shows: bool| {
            let text = format!("{:?}", server.api.scrape().families);
            assert_eq!(public.map(|name| text.contains(name)), [true; 4]);
            assert_eq!(private.map(|name| text.contains(name)), [shows; 6]);
            assert_eq!(text.contains("hidden"), shows, "{labels:?}");
            assert!(!text.contains("only-watched"));
            assert_eq!(server.api.metric("metastore_group_keys"), 11.0);
        };
        check(shows_before);
        assert_eq!(server.api.metric("metastore_group_watchers"), 1.0);
        enable_auth(&server).await;
        check(shows_after);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn among_too_many_groups_the_largest_and_all_watchers_are_reported() {
    let server = TestServer::start().await;
    let mut kv = server.kv().await;
    for batch in 0..MAX_GROUPS / 128 {
        let puts = (0..128).map(|at| put(format!("/{batch}-{at}/key"), "value").op());
        kv.txn(txn([], puts, [])).await.expect("written");
    }
    kv.put(put("/s/", "")).await.expect("put");
    kv.put(put("/z/key", vec![0; 10_000])).await.expect("put");
    let _watches = [watch(&server, "/s/").await, watch(&server, "/empty/").await];
    for depth in [0, 3] {
        let groups = server.node.usage(&UsageRequest { depth, keys: 0 }).groups;
        assert_eq!(groups[0].prefix, "/z/");
        let watched = groups.iter().filter(|group| group.watchers == 1);
        let watched: Vec<_> = watched
            .map(|group| (&group.prefix[..], group.is_other, group.keys))
            .collect();
        assert_eq!(watched, [(&b""[..], true, 2), (b"/empty/", false, 0)]);
    }
}
