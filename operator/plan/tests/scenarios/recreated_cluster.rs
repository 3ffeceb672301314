//! A cluster that is deleted and recreated with the same name.

use expect_test::expect;
use metastore_plan::{Reason, reason_details};

use crate::checks::{check, check_observed, check_steps};
use crate::text::observed;

#[test]
fn pods_of_a_deleted_cluster_are_ignored() {
    check_steps(expect![[r#"
        replicas 1 no-set; 0 terminating; 1 terminating; 2 terminating
            => Create { replicas: 1 } (Beginning)
        replicas 1 set=1; 0 terminating
            => (WaitingForPods)
    "#]]);
}

#[test]
fn a_recreated_cluster_continues_with_its_retained_volumes() {
    let retained = "replicas 3; 0 unready; 1 unready; 2 unready";
    check(retained, expect!["(VolumeInUse)"]);
    check("replicas 3; 0 empty; 1; 2 empty", expect!["(VolumeInUse)"]);
    let mut observed = observed("replicas 3; 0 voter leader; 1 voter; 2 voter");
    // The claims are older than the cluster.
    observed.cluster.created = 1;
    check_observed(&observed, expect!["(AsWanted)"]);
    // The former cluster had five members.
    check(
        "replicas 3; 0 voter leader; 1 voter; 2 voter; 3 voter unreachable no-pod; 4 voter unreachable no-pod",
        expect!["RemoveMember { member: 104 } (ScalingIn)"],
    );
}

#[test]
fn retained_volumes_without_a_quorum_are_reported() {
    let mut observed = observed("replicas 1; 0 unready");
    assert_eq!(reason_details(&observed, Reason::VolumeInUse), None);
    observed.maintenance.now = 120;
    expect!["the volumes of orders-0 contain data, perhaps of a deleted cluster with the same name. To continue with them, set `replicas` to the number of its members. If too many of its volumes are lost for that, save the remaining data (`etcdctl snapshot save` from orders-0), and restore the file by a MetaStoreTask with `restore`. If the data is not needed: `kubectl delete pvc/data-orders-0 pod/orders-0`"
    ]
    .assert_eq(&reason_details(&observed, Reason::VolumeInUse).unwrap());
}
