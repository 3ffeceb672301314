//! `kubectl rollout restart` restarts each member once, the leader last.

use std::collections::BTreeMap;

use expect_test::expect;
use metastore_crd::ConditionType;
use metastore_plan::rollout::restart::{RESTART_ANNOTATION, restart_status};
use metastore_plan::{ObservedCluster, Step, plan};

use crate::checks::{check_observed, find_condition};
use crate::fixtures::STABLE;
use crate::rollout_steps::apply_step;
use crate::text::observed;

const ALL_ONCE: &str = "1 2 leader 0";

/// A cluster with the annotation of its StatefulSet and of its pods.
struct Annotated {
    observed: ObservedCluster,
    set: Option<&'static str>,
    /// By UID.
    pods: BTreeMap<String, Option<&'static str>>,
}

impl Annotated {
    /// Returns a cluster that the operator has reconciled once, while its StatefulSet had this annotation.
    fn new(text: &str, set: Option<&'static str>) -> Self {
        let (observed, pods) = (observed(text), BTreeMap::new());
        let mut cluster = Self {
            observed,
            set,
            pods,
        };
        cluster.observe();
        cluster
    }

    fn observe(&mut self) {
        let status = restart_status(&self.observed, self.set, |pod| {
            self.pods.get(&pod.uid) == Some(&self.set)
        });
        self.observed.record.rollout.restart = Some(status);
    }

    /// Runs a reconcile pass. Returns the ordinal that it restarts, or `leader` for a transfer of leadership.
    fn reconcile(&mut self) -> Option<String> {
        self.observe();
        match plan(&self.observed).step {
            Step::NoOp => None,
            Step::EvictPod { ordinal, .. } => {
                let pod = self.observed.pods.get_mut(&ordinal).unwrap();
                pod.uid.push('+');
                self.pods.insert(pod.uid.clone(), self.set);
                Some(ordinal.to_string())
            }
            step => {
                apply_step(&mut self.observed, &step);
                Some("leader".into())
            }
        }
    }

    fn remaining_steps(&mut self) -> String {
        let steps = std::iter::from_fn(|| self.reconcile());
        steps.take(10).collect::<Vec<_>>().join(" ")
    }
}

fn requested(text: &str) -> Annotated {
    let mut cluster = Annotated::new(text, None);
    cluster.set = Some("monday");
    cluster
}

#[test]
fn each_request_restarts_all_members_once_and_the_leader_last() {
    let mut cluster = requested(STABLE);
    assert_eq!(cluster.remaining_steps(), ALL_ONCE);
    cluster.set = Some("friday");
    assert_eq!(cluster.remaining_steps(), "0 2 leader 1");
}

#[test]
fn a_request_waits_like_a_change_but_needs_no_approval() {
    let supervised = STABLE.replace("bootstrapped", "bootstrapped supervised");
    assert_eq!(requested(&supervised).remaining_steps(), ALL_ONCE);

    let mut cluster = requested(STABLE);
    assert_eq!(cluster.reconcile().unwrap(), "1");
    cluster.observe();
    let progressing = find_condition(&cluster.observed, ConditionType::Progressing);
    expect!["members restart on request, one after another; remaining: orders-0, orders-2"]
        .assert_eq(&progressing.message);
    cluster.observed.pods.get_mut(&1).unwrap().is_available = false;
    check_observed(&cluster.observed, expect!["(OneAtATime)"]);

    let mut cluster = requested(&STABLE.replace("bootstrapped", "bootstrapped paused"));
    assert_eq!(cluster.remaining_steps(), "");
    cluster.observed.cluster.spec.paused = false;
    assert_eq!(cluster.remaining_steps(), ALL_ONCE);
}

#[test]
fn an_annotation_that_an_earlier_operator_has_ignored_restarts_nothing() {
    let mut cluster = Annotated::new(STABLE, Some("last year"));
    assert_eq!(cluster.remaining_steps(), "");
    cluster.set = Some("monday");
    assert_eq!(cluster.remaining_steps(), ALL_ONCE);
}

#[test]
fn a_crash_before_the_request_is_recorded_repeats_no_restart() {
    let mut cluster = requested(STABLE);
    let record = cluster.observed.record.clone();
    assert_eq!(cluster.reconcile().unwrap(), "1");
    cluster.observed.record = record;
    assert_eq!(cluster.remaining_steps(), "2 leader 0");
}

#[test]
fn a_request_outlasts_its_stateful_set() {
    let mut cluster = requested(STABLE);
    assert_eq!(cluster.reconcile().unwrap(), "1");
    cluster.set = None;
    assert_eq!(cluster.remaining_steps(), "2 leader 0");
    cluster.set = Some("monday");
    assert_eq!(cluster.remaining_steps(), "");
}

/// The operator writes the value of the spec into the StatefulSet again.
#[test]
fn the_same_annotation_in_the_spec_neither_requests_nor_cancels_a_restart() {
    let mut cluster = Annotated::new(STABLE, None);
    let annotations = &mut cluster.observed.cluster.spec.pod.annotations;
    annotations.insert(RESTART_ANNOTATION.into(), "spec".into());
    cluster.set = Some("spec");
    assert_eq!(cluster.remaining_steps(), "");
    cluster.set = Some("monday");
    cluster.observe();
    cluster.set = Some("spec");
    assert_eq!(cluster.remaining_steps(), ALL_ONCE);
}
