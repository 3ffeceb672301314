//! Observes the rotation of a cluster's CAs in each reconcile pass: the phase of each CA, and which
//! members have not confirmed that phase yet. The operator finds that out by TLS handshakes with
//! test certificates of the old and the new CA. The plan starts the next phase only when all
//! members have confirmed the current one.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use k8s_openapi::jiff::Timestamp;
use metastore_plan::build::{CaKind, ca_secret, client_url, peer_url};
use metastore_plan::certificates::ca_rotation::{
    RotationPhase, TlsProbeResults, unconfirmed_members,
};
use metastore_plan::names::OPERATOR_USER;
use metastore_plan::writes::ObservedCa;
use metastore_plan::{ConflictCause, ObjectConflict, ObservedCluster, Ordinal};

use crate::tls::{Ca, PemKeyPair, Subject, TlsProber, host_and_port, issue_leaf};

const PROBE_CERTIFICATE_LIFETIME: Duration = Duration::from_secs(3600);

/// Returns the state of each CA. It also returns a conflict for each CA with an unusable key, whose
/// rotation cannot continue. `request` is the user's current request for a rotation.
pub(crate) async fn observe_cas(
    observed: &ObservedCluster,
    existing: &[Ca],
    request: Option<&String>,
) -> (Vec<ObservedCa>, Vec<ObjectConflict>) {
    let mut cas = Vec::new();
    let mut conflicts = Vec::new();
    for ca in existing {
        let now = SystemTime::now();
        let state = ca.rotation_state(request, now);
        let unconfirmed = match state.phase {
            RotationPhase::Stable => Vec::new(),
            // No phase can start in these cases, so the members are not probed. `waits_for_clients`
            // says that client certificates of the former CA have yet to expire.
            _ if state.waits_for_clients() || observed.cluster.spec.paused => Vec::new(),
            phase => {
                let results = probe_members(observed, ca, now).await;
                let results = results.unwrap_or_else(|error| {
                    conflicts.push(ObjectConflict {
                        kind: "Secret".into(),
                        name: ca_secret(&observed.cluster, ca.kind),
                        cause: ConflictCause::Rejected(error),
                    });
                    // Without results, no member has confirmed the phase.
                    BTreeMap::new()
                });
                unconfirmed_members(observed, phase, &results)
            }
        };

        cas.push(ObservedCa {
            kind: ca.kind,
            // Until this time, clients may present certificates of the former CA.
            until: unix_seconds(now + state.remaining_client_lifetime),
            state,
            unconfirmed,
        });
    }
    (cas, conflicts)
}

fn unix_seconds(time: SystemTime) -> i64 {
    let time = Timestamp::try_from(time).unwrap_or_default();
    time.as_second()
}

/// Checks how each member with a pod responds to certificates of both CAs: the one that issues
/// certificates now, and the other one of the rotation. Fails if a CA cannot issue a certificate.
async fn probe_members(
    observed: &ObservedCluster,
    ca: &Ca,
    now: SystemTime,
) -> Result<BTreeMap<Ordinal, TlsProbeResults>, String> {
    let Some(other) = &ca.other else {
        return Ok(BTreeMap::new());
    };

    // Each prober presents a certificate of one of the two CAs. Both trust only the CA that issues
    // now, so they also test which certificate the member presents.
    let new_prober = |issuer: &PemKeyPair| -> Result<TlsProber, String> {
        let subject = Subject {
            common_name: OPERATOR_USER,
            names: &[],
            lifetime: PROBE_CERTIFICATE_LIFETIME,
        };
        let pair = issue_leaf(subject, issuer, now).map_err(|error| error.to_string())?;
        let prober = TlsProber::new(&ca.signer.certificate, &pair);
        prober.map_err(|error| error.to_string())
    };
    let signer = &new_prober(&ca.signer)?;
    let other = &new_prober(other)?;

    let url = match ca.kind {
        CaKind::Client => client_url,
        CaKind::Peer => peer_url,
    };
    let mut probes = Vec::new();
    for ordinal in observed.pods.keys() {
        let url = url(&observed.cluster, &observed.name_of(*ordinal));
        probes.push(async move {
            let address = host_and_port(&url);
            let (signer, other) = tokio::join!(signer.probe(address), other.probe(address));
            (*ordinal, TlsProbeResults { signer, other })
        });
    }
    Ok(join_all(probes).await.into_iter().collect())
}
