//! The flags for `spec.quotas`, and a store that is full without an alarm.

use expect_test::expect;
use metastore_crd::ConditionType;
use metastore_plan::build::{stateful_set, template_hash};
use metastore_plan::{Alarm, AlarmKind, MemberId, ObservedCluster, Reason};

use crate::checks::{check_degraded, check_observed, find_condition, summary};
use crate::common::cluster;
use crate::fixtures::{STABLE, size};
use crate::text::observed;

const MIB: i64 = 1 << 20;
/// The default quota.
const QUOTA: i64 = 2048 * MIB;

/// Returns the members' flags about quotas and groups, one on each line.
fn flags(quotas: &str) -> String {
    let set = stateful_set(
        &cluster(&format!("{{version: 1.0.0, quotas: {quotas}}}")),
        3,
    );
    let all = set["spec"]["template"]["spec"]["containers"][0]["args"].as_array();
    let all = all.unwrap().iter().map(|flag| flag.as_str().unwrap());
    let flags = all.filter(|flag| flag.contains("quota") || flag.contains("group"));
    flags.collect::<Vec<_>>().join("\n")
}

#[test]
fn each_field_becomes_a_flag() {
    let prefixes = "[{prefix: /b/, bytes: 1M, keys: 7}, {prefix: /a/, bytes: 0.5Gi}]";
    expect![[r#"
        --group-depth=2
        --group-quota-percent=0
        --group-quota-enforce=true
        --prefix-quota-bytes=/a/=536870912,/b/=1000000
        --prefix-quota-keys=/b/=7
        --quota-recovery=always"#]]
    .assert_eq(&flags(&format!(
        "{{groupDepth: 2, groupPercent: 0, groupMode: Enforce, recovery: Always, prefixes: {prefixes}}}"
    )));
}

#[test]
fn absent_fields_do_not_change_the_template() {
    let hash = |spec| template_hash(&cluster(spec));
    assert_eq!(
        hash("{version: 1.0.0, quotas: {prefixes: []}}"),
        hash("{version: 1.0.0}")
    );
}

#[test]
fn the_kubelet_expands_no_variable_in_a_prefix() {
    expect!["--prefix-quota-keys=/$$(POD_NAME)/$$$$=/=1"].assert_eq(&flags(
        "{prefixes: [{prefix: '/$(POD_NAME)/$$=/', keys: 1}]}",
    ));
}

fn with_size(text: &str, total: i64, in_use: i64) -> ObservedCluster {
    let mut observed = observed(text);
    let size = size(total, in_use, Some(QUOTA));
    observed.maintenance.database_sizes = (0..3).map(|ordinal| (ordinal, size)).collect();
    observed.maintenance.largest_group = Some("/registry/events/".into());
    observed
}

#[test]
fn a_store_that_is_full_of_current_data_is_degraded() {
    // The message is the same for each size.
    for in_use in [QUOTA - MIB, QUOTA + 100 * MIB] {
        let observed = with_size(STABLE, in_use, in_use);
        check_observed(&observed, expect!["(AsWanted)"]);
        expect![[r#"Some(true) StoreFull: writes that need more space are rejected: the current data fills the quota; delete keys or raise `quotaBackendBytes`; the largest group of keys is "/registry/events/""#]]
            .assert_eq(&summary(&find_condition(&observed, ConditionType::Degraded)));
    }
}

#[test]
fn history_at_the_quota_is_left_to_the_members() {
    let mut observed = with_size(STABLE, QUOTA + MIB, QUOTA - 2 * MIB);
    observed.cluster.spec.auto_compaction =
        serde_yaml::from_str("{mode: Revision, retention: '1'}").unwrap();
    observed.maintenance.revision = 500;
    check_observed(&observed, expect!["(AsWanted)"]);
    let degraded = find_condition(&observed, ConditionType::Degraded);
    assert_eq!(degraded.reason, Reason::AsWanted);
}

#[test]
fn the_condition_of_an_alarm_names_the_largest_group() {
    let mut observed = with_size(STABLE, QUOTA, QUOTA);
    let kind = AlarmKind::NoSpace;
    let member = Some(MemberId::new(101));
    observed.maintenance.alarms = vec![Alarm { kind, member }];
    check_degraded(
        &observed,
        expect![[
            r#"writes are rejected: the data has reached the quota, and without `autoCompaction` no history is removed; compact by a MetaStoreTask with `compact`, delete keys and compact, or raise `quotaBackendBytes`; the largest group of keys is "/registry/events/""#
        ]],
    );
}

#[test]
fn a_full_store_accepts_each_change_but_a_lower_quota() {
    let changed = "replicas 3 bootstrapped changed; 0 voter leader outdated; 1 voter outdated; 2 voter outdated";
    let mut observed = with_size(changed, QUOTA + 100 * MIB, QUOTA);
    check_observed(
        &observed,
        expect![[r#"Retemplate { template: "new" } (Updating)"#]],
    );
    observed.cluster.spec.quota_backend_bytes = Some(QUOTA - 1);
    check_observed(&observed, expect!["(QuotaTooSmall)"]);
}
