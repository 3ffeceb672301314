//! Tests the quotas of prefixes and groups, and the recovery of a full store.

use metastore_metrics::Collect;
use metastore_node::{PrefixQuota, QuotaRecovery, QuotaRules};
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{AlarmRequest, AlarmType, LeaseGrantRequest};
use metastore_proto::requests::{IntoOp, delete, put, txn};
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
async fn only_the_selected_stores_recover_from_too_much_history() {
    for (recovery, key, recovers) in [
        (QuotaRecovery::Kubernetes, SYSTEM_NAMESPACE, true),
        (QuotaRecovery::Kubernetes, "compact_rev_key", true),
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
    assert!(server.node.store().key_count() <= 10);
    for key in &keys[..20] {
        // A concurrent write can be rejected while another one is counted twice.
        let _ = write(&kv, key, 1).await;
    }
    let nested = txn([], [], [txn([], [put("/a/new", "").op()], []).op()]);
    let error = kv.clone().txn(nested).await.expect_err("too many keys");
    assert_eq!(
        error.message(),
        r#"etcdserver: quota of prefix "/a/" exceeded: 10 keys used, limit 10"#
    );

    // This store does not recover, so the history counts.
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
