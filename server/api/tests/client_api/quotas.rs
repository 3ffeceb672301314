//! Tests the quotas of prefixes and groups, and the recovery of a full store.

use futures::FutureExt;
use metastore_metrics::Collect;
use metastore_mvcc::Grouping;
use metastore_node::{PrefixQuota, QuotaRecovery, QuotaRules};
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{
    AlarmRequest, AlarmType, AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
    Compare, LeaseGrantRequest,
};
use metastore_proto::requests::{IntoOp, command, delete, get, put, txn};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::fixture::TestServer;

const QUOTA: u64 = 2 << 20;
const VALUE_BYTES: usize = 20_000;
const SYSTEM_NAMESPACE: &str = "/registry/namespaces/kube-system";
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

async fn write(kv: &KvClient<Channel>, key: &str, bytes: usize) -> Result<(), Status> {
    kv.clone()
        .put(put(key.to_owned(), vec![7; bytes]))
        .await
        .map(drop)
}

/// Writes twice the quota to the keys that `key` returns. Returns the first error.
async fn flood(kv: &KvClient<Channel>, key: impl Fn(usize) -> String) -> Option<Status> {
    for number in 0..2 * QUOTA as usize / VALUE_BYTES {
        if let Err(status) = write(kv, &key(number), VALUE_BYTES).await {
            assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
            return Some(status);
        }
    }
    None
}

fn has_alarm(server: &TestServer, kind: AlarmType) -> bool {
    server.node.view().has_alarm(kind)
}

async fn grant_lease(server: &TestServer) {
    let mut leases = LeaseClient::connect(server.url()).await.expect("connects");
    leases
        .lease_grant(LeaseGrantRequest { ttl: 60, id: 0 })
        .await
        .expect("a lease");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_selected_stores_recover_from_too_many_old_revisions() {
    for (recovery, key, recovers) in [
        (QuotaRecovery::Kubernetes, SYSTEM_NAMESPACE, true),
        (QuotaRecovery::Kubernetes, "compact_rev_key", true),
        (
            QuotaRecovery::Kubernetes,
            "/tenants/a/namespaces/kube-system",
            true,
        ),
        (QuotaRecovery::Kubernetes, "other", false),
        (QuotaRecovery::Always, "other", true),
        (QuotaRecovery::Never, "compact_rev_key", false),
    ] {
        let server = TestServer::start_with_quota(
            QUOTA,
            QuotaRules {
                recovery,
                ..QuotaRules::default()
            },
        )
        .await;
        let (kv, store) = (server.kv().await, server.node.store());
        write(&kv, key, 1).await.expect("written");
        let error = flood(&kv, |_| "/registry/configmaps/a".to_owned()).await;
        assert_eq!(
            error.as_ref().map(Status::message),
            (!recovers).then_some(NO_SPACE),
            "{recovery:?} {key}"
        );
        assert_eq!(has_alarm(&server, AlarmType::Nospace), !recovers);
        assert_eq!(store.compact_revision() > 0, recovers);
        assert!(
            (QUOTA * 8 / 10..QUOTA * 11 / 10).contains(&store.logical_bytes()),
            "most of the history remains"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_write_of_a_compactor_disarms_nospace_but_not_corrupt() {
    let server = TestServer::start_with_quota(QUOTA, QuotaRules::default()).await;
    let kv = server.kv().await;
    flood(&kv, |_| "/custom/configmaps/a".to_owned())
        .await
        .expect("the alarm");
    let compactor = txn([], [put("compact_rev_key", "1").op()], []);
    kv.clone().txn(compactor).await.expect("accepted");
    assert!(
        flood(&kv, |_| "/custom/configmaps/a".to_owned())
            .await
            .is_none()
    );

    let mut maintenance = MaintenanceClient::connect(server.url())
        .await
        .expect("connects");
    for alarm in [AlarmType::Nospace, AlarmType::Corrupt] {
        let request = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: 5,
            alarm: alarm.into(),
        };
        maintenance.alarm(request).await.expect("raised");
    }
    assert_eq!(
        write(&kv, "k", 1).await.expect_err("corrupt").code(),
        Code::DataLoss
    );
    assert!(!has_alarm(&server, AlarmType::Nospace) && has_alarm(&server, AlarmType::Corrupt));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_full_of_objects_lets_them_be_finalized_and_deleted() {
    let server = TestServer::start_with_quota(QUOTA, QuotaRules::default()).await;
    let kv = server.kv().await;
    write(&kv, SYSTEM_NAMESPACE, 1).await.expect("written");
    let error = flood(&kv, |number| format!("/registry/secrets/{number}")).await;
    assert_eq!(error.expect("full").message(), NO_SPACE);
    assert!(!has_alarm(&server, AlarmType::Nospace));
    write(&kv, "/registry/secrets/0", 2 * VALUE_BYTES)
        .await
        .expect_err("large growth");
    for number in 0..50 {
        write(
            &kv,
            &format!("/registry/secrets/{number}"),
            VALUE_BYTES + 1000,
        )
        .await
        .expect("small growth");
    }
    write(&kv, "/registry/pods/new", 1)
        .await
        .expect_err("a new key");
    write(&kv, "compact_rev_key", 5)
        .await
        .expect("the compactor");
    grant_lease(&server).await;
    for number in 0..5 {
        kv.clone()
            .delete_range(delete(format!("/registry/secrets/{number}")))
            .await
            .expect("deleted");
    }
    write(&kv, "/registry/pods/new", VALUE_BYTES)
        .await
        .expect("space again");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prefix_at_its_limit_cannot_grow_even_with_concurrent_or_nested_writes() {
    let quota = |prefix: &str, max_bytes, max_keys| PrefixQuota {
        prefix: prefix.as_bytes().into(),
        max_bytes,
        max_keys,
    };
    let prefixes = vec![
        quota("/a/", None, Some(10)),
        quota("/b\n", Some(100_000), None),
    ];
    let server = TestServer::start_with_quota(
        QUOTA,
        QuotaRules {
            prefixes,
            ..QuotaRules::default()
        },
    )
    .await;
    let kv = server.kv().await;
    let keys: Vec<_> = (0..200).map(|number| format!("/a/{number}")).collect();
    futures::future::join_all(keys.iter().map(|key| write(&kv, key, 1))).await;
    assert_eq!(server.node.store().key_count(), 10);
    let nested = txn([], [], [txn([], [put("/a/new", "").op()], []).op()]);
    let error = kv.clone().txn(nested).await.expect_err("too many keys");
    assert_eq!(
        error.message(),
        r#"etcdserver: quota of prefix "/a/" exceeded: 10 keys used, limit 10"#
    );

    // This store does not recover, so old revisions count.
    let error = flood(&kv, |_| "/b\nkey".to_owned())
        .await
        .expect("too many bytes");
    assert_eq!(
        error.message(),
        r#"etcdserver: quota of prefix "/b\n" exceeded: 80204 bytes used, limit 100000"#
    );
    kv.clone()
        .delete_range(delete("/b\nkey"))
        .await
        .expect("deleted");
    write(&kv, "/c/", VALUE_BYTES)
        .await
        .expect("another prefix");
    grant_lease(&server).await;
    assert!(!has_alarm(&server, AlarmType::Nospace));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_share_of_a_resource_is_enforced_only_on_request() {
    for is_group_share_enforced in [false, true] {
        let rules = QuotaRules {
            group_percent: 25,
            is_group_share_enforced,
            ..QuotaRules::default()
        };
        let server = TestServer::start_with_quota(QUOTA, rules).await;
        let kv = server.kv().await;
        write(&kv, SYSTEM_NAMESPACE, 1).await.expect("written");
        let error = flood(&kv, |number| format!("/registry/a.io/widgets/{number}"))
            .await
            .expect("rejected");
        if !is_group_share_enforced {
            assert_eq!(error.message(), NO_SPACE);
            continue;
        }
        assert!(
            error
                .message()
                .contains(r#""/registry/a.io/widgets/" exceeded"#),
            "{error}"
        );
        assert!(
            flood(&kv, |_| "/registry/a.io/widgets/0".to_owned())
                .await
                .is_none(),
            "updates go on"
        );
        write(&kv, "/registry/pods/new", VALUE_BYTES)
            .await
            .expect("another resource");
        assert_eq!(server.node.metric("metastore_quota_rejections_total"), 1.0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_that_are_not_grouped_can_use_the_whole_store() {
    let server = TestServer::start_with_node(|options| {
        options.limits.quota_backend_bytes = QUOTA;
        options.store_options.grouping = Grouping::Resources(0);
        options.quota_rules.group_percent = 25;
        options.quota_rules.is_group_share_enforced = true;
    })
    .await;
    let kv = server.kv().await;
    assert_eq!(server.node.metric("metastore_group_quota_bytes"), 0.0);
    let error = flood(&kv, |number| format!("/registry/pods/{number}")).await;
    assert!(
        error
            .expect("a share")
            .message()
            .contains("/registry/pods/")
    );
    let error = flood(&kv, |number| format!("/a/{number}")).await;
    assert_eq!(error.expect("full").message(), NO_SPACE);
}

async fn start_with_max_keys(max_keys: u64) -> TestServer {
    TestServer::start_with_node(|options| {
        options.quota_rules.prefixes.push(PrefixQuota {
            prefix: b"/a/"[..].into(),
            max_bytes: None,
            max_keys: Some(max_keys),
        });
    })
    .await
}

fn put_command(key: &'static str) -> Command {
    command(Request::Put(put(key, "")))
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_in_flight_delay_others_but_only_applied_data_rejects_them() {
    let server = start_with_max_keys(1).await;
    let quota = server.node.quota();
    let [candidate, rival, unlimited] = ["/a/leader", "/a/other", "/b"].map(put_command);
    let first = quota.admit(&candidate).await.expect("room");
    let [mut second, mut third, mut late] =
        [&candidate, &candidate, &rival].map(|command| quota.admit(command).boxed());
    assert!((&mut second).now_or_never().is_none() && (&mut third).now_or_never().is_none());
    quota.admit(&unlimited).await.expect("another prefix");

    // The first write adds nothing, and its room goes to the next one in the queue.
    drop(first);
    assert!((&mut late).now_or_never().is_none());
    let second = second.await.expect("room again");
    server
        .node
        .propose(candidate.clone())
        .await
        .expect("applied");
    drop(second);
    third.await.expect("the key exists");
    let error = late.await.err().expect("no room").to_string();
    assert!(error.ends_with("1 keys used, limit 1"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_branch_of_a_transaction_counts_towards_a_limit() {
    let server = start_with_max_keys(1).await;
    let mut kv = server.kv().await;
    let [first, second] = ["/a/1", "/a/2"].map(|key| put(key, "").op());
    let both = txn([], [first.clone(), second.clone()], []);
    kv.txn(both).await.expect_err("two keys");
    kv.txn(txn([], [first], [second])).await.expect("one key");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_compare_is_answered_at_a_limit() {
    let server = start_with_max_keys(1).await;
    let mut kv = server.kv().await;
    write(&kv, "/a/leader", 1).await.expect("written");
    let if_missing = |key: &'static str| {
        let is_missing = Compare {
            key: key.into(),
            ..Compare::default()
        };
        txn([is_missing], [put("/a/new", "").op()], [get(key).op()])
    };
    let lost = kv
        .txn(if_missing("/a/leader"))
        .await
        .expect("answered")
        .into_inner();
    assert_eq!((lost.succeeded, lost.responses.len()), (false, 1));
    let error = kv.txn(if_missing("/a/new")).await.expect_err("no room");
    assert_eq!(error.code(), Code::ResourceExhausted);
}

async fn enable_auth(server: &TestServer) {
    let mut auth = AuthClient::connect(server.url()).await.expect("connects");
    let user = AuthUserAddRequest {
        name: "root".into(),
        password: "secret".into(),
        ..Default::default()
    };
    auth.user_add(user).await.expect("added");
    let grant = AuthUserGrantRoleRequest {
        user: "root".into(),
        role: "root".into(),
    };
    auth.user_grant_role(grant).await.expect("granted");
    auth.auth_enable(AuthEnableRequest {})
        .await
        .expect("enabled");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_without_permission_neither_waits_nor_starts_a_recovery() {
    let server =
        TestServer::start_with_node(|options| options.quota_rules.recovery = QuotaRecovery::Always)
            .await;
    enable_auth(&server).await;
    let alarm = Request::Alarm(AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: 5,
        alarm: AlarmType::Nospace.into(),
    });
    server.node.propose(command(alarm)).await.expect("raised");
    let error = write(&server.kv().await, "k", 1)
        .await
        .expect_err("no user");
    assert_eq!(error.message(), "etcdserver: user name is empty");
    assert!(has_alarm(&server, AlarmType::Nospace));
}

#[tokio::test(flavor = "multi_thread")]
async fn as_in_etcd_a_full_store_is_reported_before_all_other_errors() {
    let server = TestServer::start_with_quota(1, QuotaRules::default()).await;
    enable_auth(&server).await;
    let mut kv = server.kv().await;
    let mut leases = LeaseClient::connect(server.url()).await.expect("connects");
    let duplicate = txn([], [put("k", "").op(), put("k", "").op()], []);
    for error in [
        write(&kv, "", 1).await.err(),
        write(&kv, "too large", 1_600_000).await.err(),
        write(&kv, "compact_rev_key", 1).await.err(),
        kv.txn(duplicate).await.err(),
        leases.lease_grant(LeaseGrantRequest::default()).await.err(),
    ] {
        assert_eq!(error.as_ref().map(Status::message), Some(NO_SPACE));
    }
    assert!(has_alarm(&server, AlarmType::Nospace));
}
