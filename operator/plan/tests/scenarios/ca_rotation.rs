//! A CA is replaced while members reload their files at arbitrary times, and all connections keep working.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use expect_test::{Expect, expect};
use metastore_plan::certificates::ca_rotation::RotationPhase::{
    ReissueCertificates, Stable, TrustBoth, TrustNewOnly,
};
use metastore_plan::certificates::ca_rotation::TlsProbeResult::{Accepted, NoResponse, Rejected};
use metastore_plan::certificates::ca_rotation::{
    CaState, RotationPhase, TlsProbeResult, TlsProbeResults, is_paused, next, unconfirmed_members,
};
use metastore_plan::certificates::condition::{
    CaRotation, CertificateValidity, ca_rotation_condition, observed_condition,
};
use metastore_plan::{ConflictCause, Ordinal};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::checks::summary;
use crate::common::seeds;
use crate::fixtures::{STABLE, conflict};
use crate::text::observed;

const DAY: Duration = Duration::from_secs(24 * 3600);

fn ca_state(phase: RotationPhase) -> CaState {
    CaState {
        phase,
        remaining_lifetime: 3000 * DAY,
        rotation_request: None,
        rotated_for: None,
        remaining_client_lifetime: Duration::ZERO,
    }
}

#[test]
fn a_rotation_starts_before_the_ca_expires_or_with_a_new_annotation_value() {
    let requested = |requested: Option<&str>, last_request: Option<&str>| CaState {
        rotation_request: requested.map(str::to_owned),
        rotated_for: last_request.map(str::to_owned),
        ..ca_state(Stable)
    };
    assert_eq!(next(&requested(None, None), &[]), None);
    assert_eq!(next(&requested(Some("a"), None), &[]), Some(TrustBoth));
    assert_eq!(next(&requested(Some("a"), Some("a")), &[]), None);
    assert_eq!(next(&requested(None, Some("a")), &[]), None);
    let mut expiring = ca_state(Stable);
    expiring.remaining_lifetime = 364 * DAY;
    assert_eq!(next(&expiring, &[]), Some(TrustBoth));
}

#[test]
fn a_phase_continues_until_all_members_have_confirmed_it() {
    let unconfirmed = |phase, results: [(TlsProbeResult, TlsProbeResult); 3]| {
        let results = results.map(|(signer, other)| TlsProbeResults { signer, other });
        unconfirmed_members(&observed(STABLE), phase, &(0..).zip(results).collect())
    };
    let mixed = [
        (Accepted, Accepted),
        (Accepted, Rejected),
        (Rejected, Accepted),
    ];
    assert_eq!(unconfirmed(TrustBoth, mixed), [1, 2]);
    assert_eq!(unconfirmed(ReissueCertificates, mixed), [2]);
    assert_eq!(unconfirmed(TrustNewOnly, mixed), [0, 2]);
    assert_eq!(
        unconfirmed(TrustNewOnly, [(Accepted, NoResponse); 3]),
        [0, 1, 2]
    );
    assert_eq!(next(&ca_state(ReissueCertificates), &[2]), None);
    assert_eq!(
        next(&ca_state(ReissueCertificates), &[]),
        Some(TrustNewOnly)
    );

    // An unreachable member may return with outdated files.
    let no_reports = BTreeMap::new();
    let unreachable = observed("replicas 3 bootstrapped no-quorum; 0; 1 no-pod; 2 no-pod");
    assert_eq!(
        unconfirmed_members(&unreachable, TrustBoth, &no_reports),
        [0, 1, 2]
    );
    let hibernated =
        observed("replicas 3 bootstrapped no-quorum hibernated; 0 no-pod; 1 no-pod; 2 no-pod");
    assert!(unconfirmed_members(&hibernated, TrustBoth, &no_reports).is_empty());
}

#[test]
fn the_former_ca_is_trusted_until_its_certificates_expire_unless_now_is_requested() {
    let next = |phase, request: &str, unconfirmed: &[Ordinal]| {
        let ca = CaState {
            rotation_request: Some(request.into()),
            rotated_for: Some("a".into()),
            remaining_client_lifetime: DAY,
            ..ca_state(phase)
        };
        next(&ca, unconfirmed)
    };
    assert_eq!(next(TrustBoth, "a", &[]), Some(ReissueCertificates));
    assert_eq!(next(ReissueCertificates, "a", &[]), None);
    assert_eq!(next(ReissueCertificates, "b", &[]), None);
    assert_eq!(next(ReissueCertificates, "a/now", &[2]), None);
    assert_eq!(next(ReissueCertificates, "a/now", &[]), Some(TrustNewOnly));
    // Adding the suffix is no new request.
    assert_eq!(next(Stable, "a/now", &[]), None);
    assert_eq!(next(Stable, "b/now", &[]), Some(TrustBoth));
}

#[test]
fn no_phase_starts_while_clients_use_certificates_of_an_earlier_one() {
    let cause = ConflictCause::Rejected("field is immutable when `immutable` is set".into());
    let conflict = conflict("Secret orders-client-tls", cause);
    assert!(!is_paused(&observed(STABLE).cluster, &[]));
    assert!(is_paused(&observed(STABLE).cluster, &[conflict]));
    let paused = observed("replicas 3 bootstrapped paused; 0 voter leader; 1 voter; 2 voter");
    assert!(is_paused(&paused.cluster, &[]));
}

/// CAs by number: the issuer of the presented certificate, and the trusted CAs.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Files {
    issuer: u32,
    trusted: BTreeSet<u32>,
}

impl Files {
    fn connects_to(&self, other: &Self) -> bool {
        self.trusted.contains(&other.issuer) && other.trusted.contains(&self.issuer)
    }
}

/// The files that the operator has written, and those that each member has loaded.
struct World {
    phase: RotationPhase,
    signer: u32,
    other: Option<u32>,
    members: [Files; 3],
}

impl World {
    fn new() -> Self {
        let files = Files {
            issuer: 0,
            trusted: BTreeSet::from([0]),
        };
        Self {
            phase: Stable,
            signer: 0,
            other: None,
            members: [files.clone(), files.clone(), files],
        }
    }

    /// The content of every Secret.
    fn secret_files(&self) -> Files {
        let other = self.other.filter(|_| self.phase != TrustNewOnly);
        Files {
            issuer: self.signer,
            trusted: other.into_iter().chain([self.signer]).collect(),
        }
    }

    fn probe_results(&self) -> BTreeMap<Ordinal, TlsProbeResults> {
        let probe = |member: &Files, presented: Option<u32>| {
            let accepts = presented.is_some_and(|presented| member.trusted.contains(&presented));
            if accepts && member.issuer == self.signer {
                Accepted
            } else {
                Rejected
            }
        };
        let members = self.members.iter().map(|member| TlsProbeResults {
            signer: probe(member, Some(self.signer)),
            other: probe(member, self.other),
        });
        (0..).zip(members).collect()
    }

    fn start_phase(&mut self, phase: RotationPhase) {
        match phase {
            TrustBoth => self.other = Some(self.signer + 1),
            ReissueCertificates => {
                self.other = Some(std::mem::replace(&mut self.signer, self.other.unwrap()))
            }
            TrustNewOnly => {}
            Stable => self.other = None,
        }
        self.phase = phase;
    }

    /// Returns whether members, the operator and a client that has just started can connect to each other.
    fn all_can_connect(&self) -> bool {
        let all: Vec<_> = self
            .members
            .iter()
            .cloned()
            .chain([self.secret_files()])
            .collect();
        all.iter()
            .all(|client| all.iter().all(|other| client.connects_to(other)))
    }
}

/// Returns the number of passes of a rotation while members reload their files at random times; `None` if a connection
/// failed.
fn rotate(seed: u64, waits_for_members: bool) -> Option<u32> {
    let (observed, mut random) = (observed(STABLE), StdRng::seed_from_u64(seed));
    let mut world = World::new();
    world.start_phase(TrustBoth);
    for round in 0..1000 {
        if random.random_bool(0.3) {
            let member = random.random_range(0..3);
            world.members[member] = world.secret_files();
        }
        let unconfirmed = unconfirmed_members(&observed, world.phase, &world.probe_results());
        let unconfirmed = if waits_for_members {
            unconfirmed
        } else {
            Vec::new()
        };
        if let Some(phase) = next(&ca_state(world.phase), &unconfirmed) {
            world.start_phase(phase);
        }
        if !world.all_can_connect() {
            return None;
        }
        if world.phase == Stable {
            assert_eq!(world.signer, 1);
            return Some(round);
        }
    }
    panic!("seed {seed}: the rotation does not end");
}

#[test]
fn all_connections_work_during_a_rotation_only_if_members_confirm_each_phase() {
    assert!(seeds(1000).all(|seed| rotate(seed, true).is_some()));
    assert!((0..1000).any(|seed| rotate(seed, false).is_none()));
}

/// Returns a certificate that is valid for this number of days from the Unix epoch on.
fn certificate(file: &'static str, days: i64) -> CertificateValidity {
    CertificateValidity {
        secret: "orders".into(),
        file,
        not_before: 0,
        not_after: days * 24 * 3600,
    }
}

#[test]
fn a_certificate_counts_as_expiring_when_its_renewal_is_overdue() {
    for (days, hours_left) in [(3650, 14 * 24), (90, 14 * 24), (6, 24), (1, 4)] {
        let certificate = certificate("tls.crt", days);
        let notice = certificate.not_after - hours_left * 3600;
        assert!(!certificate.expires_soon(notice), "{days} days");
        assert!(certificate.expires_soon(notice + 1), "{days} days");
    }
}

#[test]
fn the_condition_names_what_certificates_wait_for() {
    let check = |condition, expected: Expect| expected.assert_eq(&summary(&condition));
    check(
        observed_condition(&[], &[], 0),
        expect!["Some(true) AsWanted: all certificates exist"],
    );
    let missing =
        ["a is not there", "b has no ca.crt"].map(|problem| format!("the Secret {problem}"));
    check(
        observed_condition(&missing, &[], 0),
        expect![
            "Some(false) SecretMissing: the Secret a is not there; the Secret b has no ca.crt: members cannot start until this is corrected"
        ],
    );
    let expiring = ["tls.crt", "ca.crt"].map(|file| certificate(file, 90));
    check(
        observed_condition(&[], &expiring, 80 * 24 * 3600),
        expect![
            "Some(true) CertificateEnding: tls.crt in the Secret orders expires on 1970-04-01; ca.crt in the Secret orders expires on 1970-04-01: it has not been renewed"
        ],
    );
    let rotation = |secret: &str, phase, unconfirmed: &[Ordinal]| CaRotation {
        secret: secret.into(),
        phase,
        unconfirmed: unconfirmed.to_vec(),
        until: None,
    };
    let rotations = [
        rotation("orders-ca", TrustBoth, &[0, 2]),
        rotation("orders-peer-ca", Stable, &[]),
    ];
    check(
        ca_rotation_condition(&observed(STABLE), &rotations),
        expect![
            "Some(true) RotatingAuthority: orders-ca: members start to trust the next CA; not confirmed yet by orders-0, orders-2; orders-peer-ca: only one CA is left"
        ],
    );
    let waiting = CaRotation {
        until: Some(90 * 24 * 3600),
        ..rotation("orders-ca", ReissueCertificates, &[])
    };
    check(
        ca_rotation_condition(&observed(STABLE), &[waiting]),
        expect![
            "Some(true) FormerAuthorityTrusted: orders-ca: the former CA is trusted until its last client certificate expires on 1970-04-01"
        ],
    );
}
