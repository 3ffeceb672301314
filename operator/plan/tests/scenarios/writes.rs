//! What a reconcile pass writes in addition to its step: nothing is written before the plan, so the rules see all of it.

use std::collections::BTreeSet;
use std::time::Duration;

use metastore_plan::build::{CaKind, ca_secret, certificates};
use metastore_plan::certificates::ca_rotation::{CaState, RotationPhase};
use metastore_plan::rollout::TemplateSource;
use metastore_plan::writes::{ObservedCa, ObservedObjects, WRITE_RULES, Write, writes};
use metastore_plan::{ConflictCause, ObservedCluster};

use crate::fixtures::{STABLE, conflict, deleted_certificates};
use crate::text::observed;

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

fn with_conflict(mut observed: ObservedCluster, kind: &str) -> ObservedCluster {
    let conflict = conflict(&format!("{kind} orders"), ConflictCause::NameTaken);
    observed.conflicts.push(conflict);
    observed
}

/// Returns objects of which none has to be written, except for those that every pass applies.
fn without_pending_writes(observed: &ObservedCluster) -> ObservedObjects {
    let ca = |kind| ObservedCa {
        kind,
        state: CaState {
            phase: RotationPhase::Stable,
            remaining_lifetime: 9 * YEAR,
            rotation_request: None,
            rotated_for: None,
            remaining_client_lifetime: Duration::ZERO,
        },
        unconfirmed: Vec::new(),
        until: 0,
    };
    let secrets = certificates(&observed.cluster).into_iter();
    ObservedObjects {
        cas: CaKind::ALL.map(ca).into(),
        current_certificates: secrets.map(|certificate| certificate.secret).collect(),
        is_template_verified: true,
        ..ObservedObjects::default()
    }
}

/// Describes writes in a word or two each.
fn describe_writes(observed: &ObservedCluster, objects: &ObservedObjects) -> Vec<String> {
    let text = |object: &serde_json::Value| {
        let part = |value: &serde_json::Value| value.as_str().unwrap().to_owned();
        let (kind, name) = (&object["kind"], &object["metadata"]["name"]);
        format!("{} {}", part(kind), part(name))
    };
    let describe = |write: Write| match write {
        Write::CreateCa { kind } => format!("create {}", ca_secret(&observed.cluster, kind)),
        Write::IssueCertificate(certificate) => format!("issue {}", certificate.secret),
        Write::RotateCa { kind, phase } => {
            format!("{} {}", ca_secret(&observed.cluster, kind), phase.name())
        }
        Write::Apply(object) => text(&object),
        Write::RestoreTemplate(source) => format!("restore the template: {source:?}"),
        other => format!("{other:?}"),
    };
    writes(observed, objects, "")
        .into_iter()
        .map(describe)
        .collect()
}

const OBJECTS: [&str; 4] = [
    "ServiceAccount orders",
    "Service orders-peer",
    "Service orders",
    "PodDisruptionBudget orders",
];

#[test]
fn a_new_cluster_gets_its_certificates_and_objects_unless_a_name_is_taken() {
    let new_cluster = observed("replicas 3 no-set");
    let nothing = ObservedObjects {
        is_template_verified: true,
        ..ObservedObjects::default()
    };
    let certificates = [
        "create orders-ca",
        "create orders-peer-ca",
        "issue orders-operator-tls",
        "issue orders-server-tls",
        "issue orders-peer-tls",
        "issue orders-client-tls",
    ];
    let all: Vec<_> = certificates.into_iter().chain(OBJECTS).collect();
    assert_eq!(describe_writes(&new_cluster, &nothing), all);
    for kind in ["Service", "Secret", "StatefulSet"] {
        let blocked = with_conflict(new_cluster.clone(), kind);
        assert!(describe_writes(&blocked, &nothing).is_empty(), "{kind}");
    }
}

/// The user may have requested cert-manager first. Then both would replace each other's certificates again and again.
#[test]
fn until_the_bootstrap_cert_manager_stops_when_the_operator_issues_certificates() {
    let deleted = |text: &str| {
        let observed = observed(text);
        let objects = ObservedObjects {
            may_have_obsolete: true,
            ..without_pending_writes(&observed)
        };
        deleted_certificates(&observed, &objects)
    };
    let all = [
        "orders-server-tls",
        "orders-peer-tls",
        "orders-operator-tls",
        "orders-client-tls",
    ];
    assert_eq!(deleted("replicas 3 no-set"), all);
    let running = STABLE;
    assert!(deleted(running).is_empty());
}

#[test]
fn running_members_get_certificates_whatever_blocks_their_stateful_set() {
    let running = observed(STABLE);
    let mut objects = without_pending_writes(&running);
    assert_eq!(describe_writes(&running, &objects), OBJECTS);
    objects.current_certificates.remove("orders-peer-tls");
    objects.is_template_verified = false;
    let blocked = with_conflict(running, "StatefulSet");
    assert_eq!(
        describe_writes(&blocked, &objects),
        ["issue orders-peer-tls"]
    );
}

#[test]
fn a_paused_cluster_only_gets_certificates_in_place_of_expiring_ones() {
    let paused = observed("replicas 3 bootstrapped paused; 0 voter leader; 1 voter; 2 voter");
    let mut objects = without_pending_writes(&paused);
    objects.cas[0].state.rotation_request = Some("now".into());
    objects.is_template_verified = false;
    assert!(describe_writes(&paused, &objects).is_empty());
    objects.current_certificates.clear();
    assert_eq!(describe_writes(&paused, &objects).len(), 4);
    // Without its CA nothing can be issued, and a new CA would disconnect the members.
    objects.cas.pop();
    assert!(describe_writes(&paused, &objects).is_empty());
}

#[test]
fn a_ca_enters_its_next_phase_after_all_members_and_certificates() {
    let running = observed(STABLE);
    let rotates = |unconfirmed: &[i32], outdated: Option<&str>| {
        let mut objects = without_pending_writes(&running);
        objects.cas[1].state.phase = RotationPhase::TrustBoth;
        objects.cas[1].unconfirmed = unconfirmed.to_vec();
        if let Some(secret) = outdated {
            objects.current_certificates.remove(secret);
        }
        let descriptions = describe_writes(&running, &objects);
        descriptions.contains(&"orders-peer-ca Reissue".to_owned())
    };
    assert!(rotates(&[], None));
    assert!(!rotates(&[2], None));
    assert!(!rotates(&[], Some("orders-client-tls")));
}

#[test]
fn a_template_is_restored_only_if_it_is_known() {
    let mut running = observed(STABLE);
    let objects = ObservedObjects::default();
    let restores = |observed: &ObservedCluster| {
        let all = writes(observed, &objects, "").into_iter();
        let restored = all.filter_map(|write| match write {
            Write::RestoreTemplate(source) => Some(source),
            _ => None,
        });
        restored.collect::<Vec<_>>()
    };
    let current = running.set.as_ref().unwrap().template.clone();
    running.record.rollout.template = Some(current.clone());
    assert_eq!(restores(&running), [TemplateSource::Record]);
    running.record.rollout.wanted = Some(current);
    assert_eq!(restores(&running), [TemplateSource::Spec]);
    running.record.rollout.wanted = None;
    running.record.rollout.template = None;
    assert!(restores(&running).is_empty());
}

#[test]
fn objects_that_are_known_to_be_current_are_not_written_again() {
    let running = observed(STABLE);
    let mut objects = without_pending_writes(&running);
    let verified = OBJECTS.iter().map(|object| {
        let (kind, name) = object.split_once(' ').unwrap();
        (kind.to_owned(), name.to_owned())
    });
    objects.current = verified.collect();
    assert!(describe_writes(&running, &objects).is_empty());
    let service = ("Service".to_owned(), "orders".to_owned());
    objects.current.remove(&service);
    assert_eq!(describe_writes(&running, &objects), ["Service orders"]);
}

#[test]
fn rules_have_different_names() {
    let names: BTreeSet<_> = WRITE_RULES.iter().map(|rule| rule.name).collect();
    assert_eq!(names.len(), WRITE_RULES.len());
}
