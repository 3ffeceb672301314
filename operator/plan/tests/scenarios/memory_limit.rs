//! A memory limit that is too low for the members' data is reported, and nothing else depends on it.

use expect_test::{Expect, expect};
use metastore_crd::ConditionType;
use metastore_plan::low_limit_message;

use crate::checks::find_condition;
use crate::fixtures::STABLE;
use crate::text::observed;

const MIB: u64 = 1 << 20;

/// Checks the condition `UpToDate` of a cluster with this memory limit, whose members need these numbers of MiB.
fn check(limit: Option<&str>, required: &[u64], expected: Expect) {
    let mut observed = observed(STABLE);
    let resources = limit.map(|limit| format!("{{limits: {{memory: {limit}}}}}"));
    let resources = resources.map(|resources| serde_yaml::from_str(&resources).unwrap());
    observed.cluster.spec.resources = resources;
    let required = (0..).zip(required.iter().map(|mebibytes| mebibytes * MIB));
    observed.maintenance.required_memory = required.collect();
    let condition = find_condition(&observed, ConditionType::UpToDate);
    assert_eq!(condition.status, Some(true));
    let warning = low_limit_message(&observed).unwrap_or_default();
    assert!(condition.message.contains(&warning));
    expected.assert_eq(&condition.message);
}

#[test]
fn a_memory_limit_below_the_need_of_any_member_is_reported() {
    // The message is the same after a few more writes.
    for most in [513, 600] {
        check(
            Some("512Mi"),
            &[400, most, 300],
            expect![
                "3 of 3 members run the current spec; the memory limit of 512Mi is too low for the current data and clients, and the kernel may kill members: set `resources.limits.memory` to 640Mi or more"
            ],
        );
    }
}

#[test]
fn the_advised_limit_leaves_room_for_larger_caches() {
    // With a limit of 1024Mi the caches would grow by 65 MiB.
    check(
        Some("512Mi"),
        &[1_000],
        expect![
            "3 of 3 members run the current spec; the memory limit of 512Mi is too low for the current data and clients, and the kernel may kill members: set `resources.limits.memory` to 1280Mi or more"
        ],
    );
}

#[test]
fn a_sufficient_or_unknown_memory_limit_is_not_reported() {
    let expected = || expect!["3 of 3 members run the current spec"];
    check(Some("512Mi"), &[400, 512, 300], expected());
    check(Some("1G"), &[900], expected());
    check(None, &[5_000], expected());
    // Members of an earlier version do not report what they need.
    check(Some("1Mi"), &[], expected());
}
