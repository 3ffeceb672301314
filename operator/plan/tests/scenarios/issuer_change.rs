//! The certificates of a cluster move to another issuer, and all connections keep working.

use std::collections::BTreeSet;

use expect_test::{Expect, expect};
use metastore_crd::{IssuerPhase, IssuerStatus, Tls};
use metastore_plan::build::{certificates, client_secret_source, stateful_set, template_hash};
use metastore_plan::certificates::condition::{
    expired_before_change_condition, issuer_change_condition,
};
use metastore_plan::names::secrets;
use metastore_plan::writes::ObservedObjects;
use metastore_plan::{
    ClusterObject, ExpiredCertificates, Health, IssuerChange, ObservedCluster, Ordinal, Reason,
    Step, plan, rollout,
};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::checks::summary;
use crate::common::{cluster, seeds};
use crate::fixtures::{STABLE, deleted_certificates};
use crate::rollout_steps::{apply_step, restart_pod, set_all_templates};
use crate::text::observed;

const OPERATOR: &str = "{}";
const ISSUER: &str = "{certManager: {clientIssuer: {name: web}, peerIssuer: {name: web}}}";
const OTHER_ISSUER: &str = "{certManager: {clientIssuer: {name: new}, peerIssuer: {name: new}}}";
const PROVIDED: &str = "{secrets: {server: a, peer: b, operator: c}}";

fn tls(text: &str) -> Tls {
    cluster(&format!("{{version: 1.0.0, tls: {text}}}"))
        .spec
        .tls
}

fn issued_secrets(cluster: &ClusterObject) -> Vec<String> {
    let all = certificates(cluster).into_iter();
    all.map(|certificate| certificate.secret).collect()
}

/// What a client or member presents and trusts. Each issuer is represented by the name of its Secret for peers.
#[derive(Clone, Debug, PartialEq)]
struct Side {
    presents: String,
    trusts: BTreeSet<String>,
    /// Whether it accepts only peers with the name that the operator and cert-manager put into certificates.
    verifies_names: bool,
}

impl Side {
    /// Returns whether each side accepts the certificate of the other.
    fn connects_to(&self, other: &Self) -> bool {
        let accepts = |verifier: &Self, other: &Self| {
            let is_named = other.presents.starts_with("orders-");
            verifier.trusts.contains(&other.presents) && (is_named || !verifier.verifies_names)
        };
        accepts(self, other) && accepts(other, self)
    }
}

/// Returns the issuer of a cluster's certificates, and both issuers during a change.
fn issuers(cluster: &ClusterObject) -> (String, BTreeSet<String>) {
    let current = secrets(cluster).peer;
    let other = cluster
        .with_other_issuer()
        .map(|other| secrets(&other).peer);
    (
        current.clone(),
        [current].into_iter().chain(other).collect(),
    )
}

/// Returns what a member presents and trusts according to its pod template.
fn member(cluster: &ClusterObject) -> Side {
    let pod = stateful_set(cluster, 3)["spec"]["template"]["spec"].take();
    let flags = pod["containers"][0]["args"].to_string();
    let volumes = pod["volumes"].as_array().unwrap();
    let peer = volumes
        .iter()
        .find(|volume| volume["name"] == "peer")
        .unwrap();
    let presents = peer["secret"]["secretName"].as_str().unwrap().to_owned();
    let trusts_both = flags.contains("--peer-trusted-ca-file=/etc/metastore/trust/peer.crt");
    assert_eq!(
        trusts_both,
        volumes.iter().any(|volume| volume["name"] == "trust")
    );
    Side {
        trusts: if trusts_both {
            issuers(cluster).1
        } else {
            [presents.clone()].into()
        },
        presents,
        verifies_names: flags.contains("--peer-cert-allowed-cn="),
    }
}

/// Returns what a client receives that has its certificate from the operator, or the operator itself.
fn client(cluster: &ClusterObject) -> Side {
    let (presents, both) = issuers(cluster);
    Side {
        trusts: if cluster.issuer_change.trusts_both() {
            both
        } else {
            [presents.clone()].into()
        },
        presents,
        verifies_names: false,
    }
}

/// Three members and two clients.
struct SimulatedCluster {
    observed: ObservedCluster,
    /// What the user requests.
    requested: Tls,
    /// The operator's record in the status.
    record: IssuerStatus,
    /// What the current pod template contains.
    template: Side,
    pods: [Side; 3],
    clients: [Side; 2],
}

impl SimulatedCluster {
    fn new(from: &str, to: &str) -> Self {
        let mut observed = observed(STABLE);
        observed.cluster.spec.tls = tls(from);
        let (template, client) = (member(&observed.cluster), client(&observed.cluster));
        let hash = template_hash(&observed.cluster);
        set_all_templates(&mut observed, &hash);
        Self {
            requested: tls(to),
            record: observed.cluster.issuer_status(None),
            pods: [template.clone(), template.clone(), template.clone()],
            clients: [client.clone(), client],
            template,
            observed,
        }
    }

    /// Returns the certificate that clients can load now, from the operator or from the user.
    fn client_certificate(&self) -> Side {
        let cluster = &self.observed.cluster;
        let is_replaced =
            cluster.issuer_change.phase == Some(IssuerPhase::ReplaceClientCertificates);
        let next = cluster.with_other_issuer().filter(|_| is_replaced);
        let (presents, _) = issuers(next.as_ref().unwrap_or(cluster));
        // Otherwise the current issuer fills the Secret itself, and adds no other CA.
        let fills_secret = matches!(
            cluster.issuer_change.phase,
            Some(IssuerPhase::TrustBoth | IssuerPhase::RestoreClientCertificates)
        );
        let is_copied = client_secret_source(cluster).is_some() || !fills_secret;
        Side {
            trusts: if cluster.issuer_change.trusts_both() && is_copied {
                issuers(cluster).1
            } else {
                [presents.clone()].into()
            },
            presents,
            verifies_names: false,
        }
    }

    /// Observes the cluster as the operator does. The user approves the change when all clients have loaded their certificates.
    fn observe(&mut self) {
        let mut tls = self.requested.clone();
        let mut change = IssuerChange::read(&mut tls, Some(&self.record));
        let is_starting = self.record.phase == Some(IssuerPhase::TrustBoth);
        let mut pods = self.pods.iter();
        change.is_prepared = !is_starting || pods.all(|pod| pod.trusts.len() == 2);
        self.observed.cluster.spec.tls = tls;
        self.observed.cluster.issuer_change = change;
        let certificate = self.client_certificate();
        let is_approved = self.clients.iter().all(|client| *client == certificate);
        self.observed.cluster.issuer_change.is_approved = is_approved;
        self.observed.template = template_hash(&self.observed.cluster);
    }

    /// Records a phase, whether or not it is due.
    fn enter(&mut self, phase: Option<IssuerPhase>) {
        self.observe();
        self.apply(&Step::ChangeIssuer { phase });
        self.observe();
    }

    fn deleted_certificates(&self) -> Vec<String> {
        deleted_certificates(&self.observed, &ObservedObjects::default())
    }

    fn restart(&mut self, ordinal: Ordinal) {
        self.pods[usize::try_from(ordinal).unwrap()] = self.template.clone();
        restart_pod(&mut self.observed, ordinal);
    }

    fn apply(&mut self, step: &Step) {
        match step {
            Step::EvictPod { ordinal, .. } => self.restart(*ordinal),
            Step::SetTemplate { .. } => {
                apply_step(&mut self.observed, step);
                self.template = member(&self.observed.cluster);
            }
            Step::ChangeIssuer { phase } => {
                self.record = self.observed.cluster.issuer_status(*phase);
            }
            step => apply_step(&mut self.observed, step),
        }
    }

    /// Checks that members, clients and the operator can connect to each member.
    fn check_connections(&self, steps: &[&str]) {
        let operator = client(&self.observed.cluster);
        for pod in &self.pods {
            for other in &self.pods {
                assert!(pod.connects_to(other), "{steps:?}: {pod:?}, {other:?}");
            }
            let mut server = pod.clone();
            server.verifies_names = false;
            for client in self.clients.iter().chain([&operator]) {
                assert!(server.connects_to(client), "{steps:?}: {pod:?}, {client:?}");
            }
        }
    }
}

/// Returns all steps until nothing is left to do. `event` returns a pod that fails before a step, and a client that loads its
/// certificate.
fn steps(from: &str, to: &str, event: impl FnMut() -> (Option<Ordinal>, usize)) -> String {
    steps_with_return(from, to, usize::MAX, event)
}

/// Returns events in which no pod fails, and the clients take turns.
fn alternating_clients() -> impl FnMut() -> (Option<Ordinal>, usize) {
    let mut count = 0;
    move || {
        count += 1;
        (None, count % 2)
    }
}

fn random_events(seed: u64) -> impl FnMut() -> (Option<Ordinal>, usize) {
    let mut random = StdRng::seed_from_u64(seed);
    move || {
        let fails = random.random_bool(0.2).then(|| random.random_range(0..3));
        (fails, random.random_range(0..4))
    }
}

/// Returns all steps if the user requests the former issuer again after the first `returns` of them.
fn steps_with_return(
    from: &str,
    to: &str,
    returns: usize,
    mut event: impl FnMut() -> (Option<Ordinal>, usize),
) -> String {
    let (mut simulated, mut steps) = (SimulatedCluster::new(from, to), Vec::new());
    for _ in 0..400 {
        let last = if steps.len() < returns { to } else { from };
        simulated.requested = tls(last);
        let (fails, loads) = event();
        if let Some(ordinal) = fails {
            simulated.restart(ordinal);
        }
        simulated.observe();
        let certificate = simulated.client_certificate();
        if let Some(client) = simulated.clients.get_mut(loads) {
            *client = certificate;
        }
        simulated.check_connections(&steps);
        let plan = plan(&simulated.observed);
        simulated.apply(&plan.step);
        if plan.step != Step::NoOp {
            steps.push(plan.step.name());
        } else if plan.reason == Reason::AsWanted && simulated.record.phase.is_none() {
            let current = &simulated.record.present;
            assert_eq!(current.cert_manager, tls(last).cert_manager);
            assert_eq!(current.secrets, tls(last).secrets);
            let members = &simulated.pods;
            assert!(members.iter().all(|member| member.trusts.len() == 1));
            return steps.join(" ");
        }
    }
    panic!("it does not end: {steps:?}")
}

#[test]
fn all_clients_and_members_can_connect_while_the_issuer_changes() {
    expect!["ChangeIssuer Retemplate Restart Restart MoveLeader Restart Remember ChangeIssuer ChangeIssuer Retemplate Restart Restart MoveLeader Restart Remember ChangeIssuer Retemplate Restart Restart MoveLeader Restart Remember ChangeIssuer"]
        .assert_eq(&steps(OPERATOR, ISSUER, alternating_clients()));
    let all = [OPERATOR, ISSUER, OTHER_ISSUER, PROVIDED];
    let pairs = all
        .iter()
        .flat_map(|from| all.iter().map(move |to| (from, to)));
    for (from, to) in pairs.filter(|(from, to)| from != to) {
        for seed in seeds(20) {
            let steps = steps(from, to, random_events(seed));
            assert!(steps.ends_with("ChangeIssuer"), "{steps}");
        }
    }
}

/// Before each step, members, clients and the operator can connect to each other.
#[test]
fn a_change_can_be_cancelled_in_every_phase() {
    for (from, to) in [
        (OPERATOR, ISSUER),
        (ISSUER, OTHER_ISSUER),
        (ISSUER, PROVIDED),
        (PROVIDED, OPERATOR),
    ] {
        let all_steps = steps(from, to, alternating_clients());
        for returns in 0..=all_steps.split(' ').count() {
            steps_with_return(from, to, returns, random_events(returns as u64));
        }
    }
}

#[test]
fn a_cancelled_change_ends_when_clients_have_their_former_certificates() {
    let mut simulated = SimulatedCluster::new(OPERATOR, ISSUER);
    simulated.enter(Some(IssuerPhase::TrustBoth));
    simulated.enter(Some(IssuerPhase::ReplaceClientCertificates));
    let approval = simulated.observed.cluster.issuer_approval();
    simulated.requested = tls(OPERATOR);
    simulated.enter(Some(IssuerPhase::RestoreClientCertificates));
    let cluster = &mut simulated.observed.cluster;
    assert_eq!(
        (approval, cluster.issuer_approval()),
        ("1-6f1c".to_owned(), "cancel-1-6f1c".to_owned())
    );
    cluster.issuer_change.is_approved = false;
    let condition = issuer_change_condition(cluster, &["of no interest".into()]).unwrap();
    assert_eq!(condition.reason, Reason::IssuerUnapproved);
    expect!["the change was cancelled, and members still trust both issuers; the Secret orders-client-tls has a certificate of the current issuer again: restart all clients that read it only at startup, and replace copies. Then end it: `kubectl annotate --overwrite metastorecluster orders metastore.io/approve-issuer=cancel-1-6f1c`"]
        .assert_eq(&condition.message);
    // Nothing renews the certificates of the other issuer after that.
    simulated.observed.cluster.issuer_change.is_approved = true;
    assert_eq!(simulated.deleted_certificates().len(), 4);
    simulated.enter(None);
    assert_eq!(simulated.record.present.number, 0);
    // An approval that the user has left must not apply to the next change.
    simulated.requested = tls(ISSUER);
    simulated.observe();
    assert_eq!(simulated.observed.cluster.issuer_approval(), "2-6f1c");
}

/// Returns the steps until the change has ended or nothing more happens, if certificates of the current issuer have expired. Members
/// that present them accept no connections.
fn steps_after_expiry(simulated: &mut SimulatedCluster, expired: ExpiredCertificates) -> String {
    let members = simulated.observed.members.take();
    let former = simulated.template.clone();
    let mut steps = Vec::new();
    for _ in 0..30 {
        simulated.observe();
        let change = &mut simulated.observed.cluster.issuer_change;
        (change.expired, change.is_prepared) = (Some(expired), true);
        let plan = plan(&simulated.observed);
        simulated.apply(&plan.step);
        if plan.step == Step::NoOp {
            break;
        }
        steps.push(plan.step.name());
        let has_moved = simulated.pods.each_ref().map(|pod| *pod != former);
        if has_moved.iter().filter(|has_moved| **has_moved).count() < 2 {
            continue;
        }
        // A majority accepts each other again.
        let mut members = members.clone();
        for member in members.iter_mut().flatten() {
            let serves = has_moved[usize::try_from(member.ordinal).unwrap()];
            if !serves {
                member.health = Health::Unreachable;
            }
            let pod = simulated.observed.pods.get_mut(&member.ordinal).unwrap();
            (pod.is_ready, pod.is_available) = (serves, serves);
        }
        simulated.observed.members = members;
    }
    steps.join(" ")
}

/// They reject each other, so no phase could end.
#[test]
fn members_with_expired_certificates_move_together_when_none_serves() {
    for phase in [
        None,
        Some(IssuerPhase::TrustBoth),
        Some(IssuerPhase::ReplaceClientCertificates),
    ] {
        let mut simulated = SimulatedCluster::new(ISSUER, OTHER_ISSUER);
        simulated.observe();
        if phase.is_some() {
            simulated.apply(&Step::ChangeIssuer { phase });
        }
        for pod in simulated.observed.pods.values_mut() {
            (pod.is_ready, pod.is_available) = (false, false);
        }
        let steps = steps_after_expiry(&mut simulated, ExpiredCertificates::Members);
        let start = "ChangeIssuer Retemplate Restart Restart Restart";
        assert!(steps.starts_with(start), "{phase:?}: {steps}");
        assert!(steps.ends_with("ChangeIssuer"), "{phase:?}: {steps}");
        let record = &simulated.record;
        assert_eq!((record.phase, record.present.number), (None, 1));
        assert!(simulated.pods.iter().all(|pod| *pod == simulated.template));
    }
}

#[test]
fn members_that_serve_with_expired_certificates_are_not_restarted() {
    for expired in [ExpiredCertificates::Members, ExpiredCertificates::Operator] {
        // Connections from before the expiry remain.
        let mut simulated = SimulatedCluster::new(ISSUER, OTHER_ISSUER);
        assert_eq!(steps_after_expiry(&mut simulated, expired), "");
        let cluster = &simulated.observed.cluster;
        let errors = ["the Secret orders-operator-tls has an expired certificate".to_owned()];
        let condition = expired_before_change_condition(cluster, &errors, &[]).unwrap();
        assert_eq!(condition.status, Some(false));
        let solution = "set `hibernated: true` until no pod is left";
        assert!(
            condition.message.contains(solution),
            "{}",
            condition.message
        );
        // Renewed certificates let the change start.
        simulated.observed.cluster.issuer_change.expired = None;
        let cluster = &simulated.observed.cluster;
        assert_eq!(expired_before_change_condition(cluster, &errors, &[]), None);
    }
}

#[test]
fn a_hibernated_cluster_with_expired_certificates_resumes_with_the_next_issuer() {
    for expired in [ExpiredCertificates::Members, ExpiredCertificates::Operator] {
        let mut simulated = SimulatedCluster::new(ISSUER, OTHER_ISSUER);
        simulated.observed.cluster.spec.hibernated = true;
        simulated.observed.pods.clear();
        simulated.observed.set.as_mut().unwrap().replicas = 0;
        let steps = steps_after_expiry(&mut simulated, expired);
        assert_eq!(steps, "ChangeIssuer Retemplate");
        assert_eq!(simulated.record.present.number, 1);
        assert_eq!(simulated.template.presents, "orders-peer-tls-1");
        assert_eq!(simulated.template.trusts.len(), 1);
    }
}

#[test]
fn a_change_can_be_cancelled_before_clients_have_certificates_of_the_next_issuer() {
    let mut simulated = SimulatedCluster::new(OPERATOR, ISSUER);
    let mut names = Vec::new();
    for _ in 0..30 {
        simulated.observe();
        simulated.check_connections(&names);
        let plan = plan(&simulated.observed);
        simulated.apply(&plan.step);
        names.push(plan.step.name());
        // One member trusts both issuers already.
        if plan.step.name() == "Restart" {
            simulated.requested = tls(OPERATOR);
        }
    }
    let record = &simulated.record;
    let state = (record.present.number, record.phase, record.cancelled);
    assert_eq!(state, (0, None, Some(1)));
    assert!(simulated.pods.iter().all(|pod| *pod == simulated.template));
    assert_eq!(
        simulated.template,
        SimulatedCluster::new(OPERATOR, OPERATOR).template
    );
}

#[test]
fn names_of_provided_secrets_change_without_phases() {
    let mut tls_with_new_name = tls("{secrets: {server: d, peer: b, operator: c}}");
    let record = SimulatedCluster::new(PROVIDED, PROVIDED).record;
    let change = IssuerChange::read(&mut tls_with_new_name, Some(&record));
    assert_eq!(change, IssuerChange::default());
    assert_eq!(tls_with_new_name.secrets.unwrap().server, "d");
}

#[test]
fn the_certificates_of_two_issuers_are_in_different_secrets() {
    let mut simulated = SimulatedCluster::new(OPERATOR, ISSUER);
    simulated.observe();
    let cluster = &simulated.observed.cluster;
    let names = |cluster: &ClusterObject| BTreeSet::from_iter(issued_secrets(cluster));
    let (current, next) = (names(cluster), names(&cluster.with_other_issuer().unwrap()));
    assert_eq!((current.len(), next.len()), (4, 4));
    assert!(current.is_disjoint(&next), "{current:?}, {next:?}");
}

/// Otherwise they could expire before the user has replaced them and approves the next phase.
#[test]
fn client_certificates_are_renewed_until_the_user_provides_others() {
    for (from, to, is_renewed) in [
        (OPERATOR, PROVIDED, true),
        (ISSUER, PROVIDED, true),
        (OPERATOR, ISSUER, false),
    ] {
        let mut simulated = SimulatedCluster::new(from, to);
        for phase in [
            IssuerPhase::TrustBoth,
            IssuerPhase::ReplaceClientCertificates,
        ] {
            simulated.enter(Some(phase));
        }
        let cluster = &simulated.observed.cluster;
        let names = issued_secrets(cluster);
        let client = "orders-client-tls".to_owned();
        assert_eq!(names.contains(&client), is_renewed, "{from}, {to}");
        // Otherwise the operator copies the certificate of the next issuer into this Secret.
        assert_eq!(client_secret_source(cluster).is_none(), is_renewed);
    }
}

/// Otherwise cert-manager would renew them as long as the cluster exists.
#[test]
fn the_certificates_of_a_former_issuer_are_no_longer_requested() {
    for (number, expected) in [
        (0, "orders-server-tls orders-peer-tls orders-operator-tls"),
        (
            1,
            "orders-server-tls-1 orders-peer-tls-1 orders-operator-tls-1 orders-client-tls-1",
        ),
    ] {
        let mut simulated = SimulatedCluster::new(ISSUER, OTHER_ISSUER);
        simulated.record.present.number = number;
        for phase in [
            IssuerPhase::TrustBoth,
            IssuerPhase::ReplaceClientCertificates,
            IssuerPhase::ReplaceMemberCertificates,
            IssuerPhase::TrustNewOnly,
        ] {
            simulated.enter(Some(phase));
        }
        assert_eq!(simulated.deleted_certificates().join(" "), expected);
    }
}

/// The user may have requested another issuer of cert-manager first. Then both would replace each other's certificates again and again.
#[test]
fn until_a_change_starts_cert_manager_stops_when_the_operator_issues_certificates() {
    let mut simulated = SimulatedCluster::new(ISSUER, OPERATOR);
    simulated.observe();
    let next = simulated.observed.cluster.with_other_issuer().unwrap();
    assert_eq!(simulated.deleted_certificates(), issued_secrets(&next));
    simulated.enter(Some(IssuerPhase::TrustBoth));
    assert!(simulated.deleted_certificates().is_empty());
}

/// Otherwise the next phase would start although members do not run the current one.
#[test]
fn a_new_operator_version_defers_no_template_that_a_phase_needs() {
    let mut simulated = SimulatedCluster::new(OPERATOR, ISSUER);
    simulated.observe();
    let is_deferred = |simulated: &SimulatedCluster| {
        let mut observed = simulated.observed.clone();
        let current = observed.set.as_ref().unwrap().template.clone();
        observed.record.rollout.wanted = Some(current);
        observed.record.rollout.operator = Some("an earlier version".into());
        observed.template = "another".into();
        let observed =
            rollout::defer_operator_change(observed, "2.0.0", rollout::SpecState::Unchanged);
        observed.record.rollout.held.is_some()
    };
    assert!(is_deferred(&simulated));
    simulated.enter(Some(IssuerPhase::TrustBoth));
    assert!(!is_deferred(&simulated));
    // This phase has the template of the previous one, and may last for weeks.
    simulated.enter(Some(IssuerPhase::ReplaceClientCertificates));
    assert!(is_deferred(&simulated));
}

#[test]
fn the_condition_describes_what_the_change_waits_for() {
    let check = |to: &str, phase, is_prepared, missing: &[&str], expected: Expect| {
        let mut simulated = SimulatedCluster::new(OPERATOR, to);
        simulated.observe();
        let cluster = &mut simulated.observed.cluster;
        cluster.issuer_change.other = cluster.issuer_change.requested.clone();
        cluster.issuer_change.phase = phase;
        cluster.issuer_change.is_prepared = is_prepared;
        // The simulated user has approved the change, because the clients have the current certificate.
        cluster.issuer_change.is_approved = false;
        let missing: Vec<_> = missing.iter().map(ToString::to_string).collect();
        let condition = issuer_change_condition(cluster, &missing).unwrap();
        expected.assert_eq(&summary(&condition));
    };
    check(
        ISSUER,
        None,
        false,
        &["the Secret orders-peer-tls-1 does not exist"],
        expect![
            "Some(true) ChangingIssuer: the next issuer issues its certificates: the Secret orders-peer-tls-1 does not exist"
        ],
    );
    check(
        ISSUER,
        Some(IssuerPhase::TrustBoth),
        false,
        &[],
        expect!["Some(true) ChangingIssuer: members start to trust the next issuer as well"],
    );
    let replaced = Some(IssuerPhase::ReplaceClientCertificates);
    check(
        ISSUER,
        replaced,
        true,
        &[],
        expect![
            "Some(true) IssuerUnapproved: members trust both issuers; the Secret orders-client-tls has a certificate of the new issuer and the CAs of both: restart all clients that read it only at startup, and replace copies. Then continue: `kubectl annotate --overwrite metastorecluster orders metastore.io/approve-issuer=1-6f1c`"
        ],
    );
    check(
        PROVIDED,
        replaced,
        true,
        &[],
        expect![
            "Some(true) IssuerUnapproved: members trust both issuers; give each client a certificate of the new issuer, and let it trust the CAs in `client.crt` of the Secret orders-trust-1. Then continue: `kubectl annotate --overwrite metastorecluster orders metastore.io/approve-issuer=1-6f1c`"
        ],
    );
    assert_eq!(
        issuer_change_condition(&cluster("{version: 1.0.0}"), &[]),
        None
    );
}
