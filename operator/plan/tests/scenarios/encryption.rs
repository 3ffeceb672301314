//! TLS is enabled in a running cluster, and all connections keep working.

use expect_test::{Expect, expect};
use metastore_plan::build::{initial_cluster, stateful_set, template_hash};
use metastore_plan::{
    AcceptedSchemes, ClusterObject, Health, ObservedCluster, Ordinal, PeerScheme, Reason, Scheme,
    Step, TlsObservation, TlsRollout, plan,
};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::checks::{check_observed, check_up_to_date};
use crate::common::{cluster, seeds};
use crate::fixtures::STABLE;
use crate::rollout_steps::{apply_step, restart_pod, set_all_templates};
use crate::text::observed;

const PLAIN: &str = "{version: 1.0.0, tls: {enabled: false}}";
/// The spec when TLS is enabled: clients without TLS are still accepted.
const TLS_ENABLED: &str = "{version: 1.0.0, tls: {client: {plaintext: true}}}";

fn cluster_in_state(tls_rollout: TlsRollout, spec: &str) -> ClusterObject {
    ClusterObject {
        tls_rollout,
        ..cluster(spec)
    }
}

/// Returns the flags of members.
fn flags(cluster: &ClusterObject) -> Vec<String> {
    let set = stateful_set(cluster, 3);
    let flags = set["spec"]["template"]["spec"]["containers"][0]["args"].clone();
    serde_json::from_value(flags).unwrap()
}

fn accepted_schemes(flags: &[String]) -> AcceptedSchemes {
    AcceptedSchemes::read(flags.iter().map(String::as_str)).unwrap()
}

#[test]
fn members_accept_plaintext_and_tls_until_all_use_tls() {
    let check = |tls_rollout, spec: &str, expected: Expect| {
        let flags = flags(&cluster_in_state(tls_rollout, spec));
        let listen = flags.iter().filter(|flag| flag.starts_with("--listen-"));
        let urls: Vec<_> = listen.map(|flag| flag.split('=').nth(1).unwrap()).collect();
        expected.assert_eq(&urls[..2].join(" "));
    };
    check(
        TlsRollout::WaitingForCertificates,
        TLS_ENABLED,
        expect!["http://0.0.0.0:2380 http://0.0.0.0:2379"],
    );
    check(
        TlsRollout::InProgress,
        TLS_ENABLED,
        expect![
            "https://0.0.0.0:2380,http://0.0.0.0:2380 https://0.0.0.0:2379,http://0.0.0.0:2379,http://0.0.0.0:2378"
        ],
    );
    check(
        TlsRollout::Complete,
        TLS_ENABLED,
        expect![
            "https://0.0.0.0:2380 https://0.0.0.0:2379,http://0.0.0.0:2379,http://0.0.0.0:2378"
        ],
    );
    check(
        TlsRollout::Complete,
        "{version: 1.0.0}",
        expect!["https://0.0.0.0:2380 https://0.0.0.0:2379"],
    );
    // Members do not restart before their certificates exist.
    let waiting = cluster_in_state(TlsRollout::WaitingForCertificates, TLS_ENABLED);
    assert_eq!(template_hash(&waiting), template_hash(&cluster(PLAIN)));
}

#[test]
fn a_cluster_without_data_starts_with_tls() {
    let spec = &cluster(TLS_ENABLED).spec;
    let waiting = TlsRollout::of(spec, Some(AcceptedSchemes::Http), Scheme::Http);
    assert_eq!(waiting, TlsRollout::WaitingForCertificates);
    let new = TlsObservation {
        is_bootstrapped: false,
        has_certificates: false,
        members: None,
    };
    let bootstrapped = TlsObservation {
        is_bootstrapped: true,
        ..new
    };
    let certified = TlsObservation {
        has_certificates: true,
        ..bootstrapped
    };
    assert_eq!(waiting.next(new), TlsRollout::Complete);
    assert_eq!(
        waiting.next(bootstrapped),
        TlsRollout::WaitingForCertificates
    );
    assert_eq!(waiting.next(certified), TlsRollout::InProgress);
    // Without a quorum the peer URLs are unknown.
    let in_progress = TlsRollout::InProgress;
    assert_eq!(in_progress.next(certified), in_progress);
}

#[test]
fn a_joining_member_gets_the_current_peer_urls() {
    let mut observed = observed(STABLE);
    observed.cluster.tls_rollout = TlsRollout::InProgress;
    observed.members.as_mut().unwrap()[1].peer_scheme = PeerScheme::HttpAcceptsTls;
    expect!["orders-0=https://orders-0.orders-peer.shop.svc.cluster.local:2380,orders-1=http://orders-1.orders-peer.shop.svc.cluster.local:2380,orders-3=http://orders-3.orders-peer.shop.svc.cluster.local:2380"]
        .assert_eq(&initial_cluster(&observed, &[0, 1, 3]));
}

/// Returns a cluster whose members all accept both TLS and plaintext, and have plaintext peer URLs.
fn while_enabling(change: impl FnOnce(&mut ObservedCluster)) -> ObservedCluster {
    let mut observed = observed(STABLE);
    observed.cluster.tls_rollout = TlsRollout::InProgress;
    for member in observed.members.iter_mut().flatten() {
        member.peer_scheme = PeerScheme::HttpAcceptsTls;
    }
    change(&mut observed);
    observed
}

#[test]
fn peer_urls_change_to_https_after_all_members_accept_tls() {
    let check = |change: fn(&mut ObservedCluster), expected: Expect| {
        check_observed(&while_enabling(change), expected);
    };
    check(
        |_| (),
        expect!["Encrypt { ordinal: 0, member: 100 } (IntroducingTls)"],
    );
    // The member's certificate is invalid, or its TLS check failed.
    check(
        |observed| observed.members.as_mut().unwrap()[0].peer_scheme = PeerScheme::Http,
        expect!["Encrypt { ordinal: 1, member: 101 } (IntroducingTls)"],
    );
    check(
        |observed| observed.members.as_mut().unwrap()[2].health = Health::Unreachable,
        expect!["(IntroducingTls)"],
    );
    // Another change is in progress, or was reverted.
    check(
        |observed| observed.pods.get_mut(&2).unwrap().template = "former".into(),
        expect![[r#"Restart { ordinal: 2, pod: "pod-2" } (Updating)"#]],
    );
    check(
        |observed| observed.record.rollout.template = Some("former".into()),
        expect![[r#"Remember { template: "new" } (Updating)"#]],
    );
}

#[test]
fn the_condition_names_the_remaining_steps() {
    check_up_to_date(
        &while_enabling(|observed| {
            observed.members.as_mut().unwrap()[1].peer_scheme = PeerScheme::Https
        }),
        expect![
            "Some(false) IntroducingTls: members accept both TLS and plaintext; orders-0, orders-2 are still reached with plaintext"
        ],
    );
    let waiting = while_enabling(|observed| {
        observed.cluster.tls_rollout = TlsRollout::WaitingForCertificates
    });
    check_up_to_date(
        &waiting,
        expect![
            "Some(false) SecretMissing: members use no TLS until its certificates exist; see the condition CertificatesReady"
        ],
    );
    assert_eq!(plan(&waiting).reason, Reason::SecretMissing);
}

/// Three members that the plan changes.
struct SimulatedCluster {
    observed: ObservedCluster,
    /// Flags in the current pod template.
    template: Vec<String>,
    /// Flags of each pod.
    pods: [Vec<String>; 3],
}

impl SimulatedCluster {
    /// Returns members without TLS, just after it was enabled in the spec.
    fn new() -> Self {
        let mut observed = observed(STABLE);
        let plain = cluster(PLAIN);
        let (flags, hash) = (flags(&plain), template_hash(&plain));
        observed.cluster.spec = cluster(TLS_ENABLED).spec;
        for member in observed.members.iter_mut().flatten() {
            member.peer_scheme = PeerScheme::Http;
        }
        set_all_templates(&mut observed, &hash);
        Self {
            observed,
            pods: [flags.clone(), flags.clone(), flags.clone()],
            template: flags,
        }
    }

    fn flags_of(&self, ordinal: Ordinal) -> &[String] {
        &self.pods[usize::try_from(ordinal).unwrap()]
    }

    /// Returns the operator's knowledge before it has reached any member.
    fn rollout_state(&self) -> TlsRollout {
        let former = self.observed.cluster.scheme();
        let spec = &self.observed.cluster.spec;
        TlsRollout::of(spec, Some(accepted_schemes(&self.template)), former)
    }

    fn observe(&mut self) {
        let accepts_tls = [0, 1, 2]
            .map(|ordinal| accepted_schemes(self.flags_of(ordinal)) != AcceptedSchemes::Http);
        for (member, accepts_tls) in self.observed.members.iter_mut().flatten().zip(accepts_tls) {
            if member.peer_scheme == PeerScheme::Http && accepts_tls {
                member.peer_scheme = PeerScheme::HttpAcceptsTls;
            }
        }
        let members = self.observed.members.as_deref();
        let tls_rollout = self.rollout_state().next(TlsObservation {
            is_bootstrapped: true,
            has_certificates: true,
            members,
        });
        self.observed.cluster.tls_rollout = tls_rollout;
        self.observed.template = template_hash(&self.observed.cluster);
    }

    /// Restarts a pod from the current template.
    fn restart(&mut self, ordinal: Ordinal) {
        self.pods[usize::try_from(ordinal).unwrap()].clone_from(&self.template);
        restart_pod(&mut self.observed, ordinal);
    }

    fn apply(&mut self, step: &Step) {
        match step {
            Step::EvictPod { ordinal, .. } => self.restart(*ordinal),
            Step::SetTemplate { .. } => {
                apply_step(&mut self.observed, step);
                self.template = flags(&self.observed.cluster);
            }
            Step::UpdatePeerUrl { member, .. } => {
                let mut members = self.observed.members.iter_mut().flatten();
                members
                    .find(|other| other.id == *member)
                    .unwrap()
                    .peer_scheme = PeerScheme::Https;
            }
            step => apply_step(&mut self.observed, step),
        }
    }

    /// Returns whether members reach each other and accept the operator and clients without certificates.
    fn all_can_connect(&self) -> bool {
        let operator = match self.rollout_state() {
            TlsRollout::Complete => "https://0.0.0.0:2379",
            _ => "http://0.0.0.0:2379",
        };
        let mut members = self.observed.members.iter().flatten();
        members.all(|member| {
            let flags = self.flags_of(member.ordinal);
            let urls = flags.iter().find(|flag| flag.contains("listen-client"));
            let accepts = |url: &str| {
                urls.unwrap()
                    .split(['=', ','])
                    .any(|candidate| candidate == url)
            };
            let reaches = |other: &Vec<String>| match member.peer_scheme {
                PeerScheme::Https => {
                    accepted_schemes(flags) != AcceptedSchemes::Http
                        && accepted_schemes(other) != AcceptedSchemes::Http
                }
                _ => accepted_schemes(flags) != AcceptedSchemes::Https,
            };
            accepts(operator) && accepts("http://0.0.0.0:2379") && self.pods.iter().all(reaches)
        })
    }
}

/// Returns all steps until nothing is left to do; `next_failure` returns the pod that fails before each step.
fn steps(mut next_failure: impl FnMut() -> Option<Ordinal>) -> String {
    let (mut simulated, mut steps) = (SimulatedCluster::new(), Vec::new());
    for _ in 0..100 {
        if let Some(ordinal) = next_failure() {
            simulated.restart(ordinal);
        }
        simulated.observe();
        let plan = plan(&simulated.observed);
        simulated.apply(&plan.step);
        assert!(
            simulated.all_can_connect(),
            "{steps:?}, then {:?}",
            plan.step
        );
        if plan.reason == Reason::AsWanted {
            let is_done = |flags: &Vec<String>| accepted_schemes(flags) == AcceptedSchemes::Https;
            assert!(simulated.pods.iter().all(is_done), "{steps:?}");
            return steps.join(" ");
        }
        steps.push(plan.step.name());
    }
    panic!("it does not end: {steps:?}")
}

#[test]
fn all_clients_and_members_can_connect_while_tls_is_enabled() {
    expect!["Retemplate Restart Restart MoveLeader Restart Remember Encrypt Encrypt Encrypt Retemplate Restart Restart MoveLeader Restart Remember"]
        .assert_eq(&steps(|| None));
    for seed in seeds(100) {
        let mut random = StdRng::seed_from_u64(seed);
        let steps = steps(|| random.random_bool(0.3).then(|| random.random_range(0..3)));
        assert!(steps.ends_with("Remember"), "{steps}");
    }
}
