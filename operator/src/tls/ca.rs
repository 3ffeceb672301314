//! One of the operator's CAs, as it is stored in its Secret, which no pod mounts. A reconcile pass
//! reads it to issue certificates, and to move its rotation to the next phase.
//!
//! A rotation replaces the CA in phases: members first trust both CAs, then get certificates of the
//! new one, and finally trust only the new one. Meanwhile the Secret contains both CAs. Each phase
//! begins with a single write, so that the next operator can continue after a crash. A user starts
//! a rotation with an annotation of the cluster, whose value is the *rotation request*.

use std::collections::BTreeMap;
use std::time::SystemTime;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use metastore_plan::build::{CaKind, MAX_LIFETIME};
use metastore_plan::certificates::ca_rotation::{self, RotationPhase, request_id};
use serde_json::{Value, json};

use super::issue::{self, PemKeyPair};
use crate::secret::text_value;

const CERTIFICATE_END: &str = "-----END CERTIFICATE-----\n";
/// Annotation with the phase that members are moving to.
const PHASE_ANNOTATION: &str = "metastore.io/rotation";
/// Annotation with the rotation request that led to this CA.
const ROTATED_FOR_ANNOTATION: &str = "metastore.io/rotated-for";
/// Annotation with the requests that led to former CAs, as a JSON list.
const EARLIER_REQUESTS_ANNOTATION: &str = "metastore.io/rotated-earlier-for";
/// Maximum number of earlier requests that are recorded.
const MAX_EARLIER_REQUESTS: usize = 32;

/// A CA, together with its successor or predecessor during a rotation.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Ca {
    /// Name of its Secret.
    pub(crate) name: String,
    pub(crate) kind: CaKind,
    /// The phase that members are moving to.
    pub(crate) phase: RotationPhase,
    /// The CA that issues certificates.
    pub(crate) signer: PemKeyPair,
    /// The next CA, or the former one.
    pub(crate) other: Option<PemKeyPair>,
    /// Cross-signed certificates: the former CA signs the current one, its predecessor signs the
    /// former one, and so on. They let a client that trusts only an earlier CA accept new
    /// certificates. That is needed because many clients load their trusted CAs only when they
    /// start.
    cross_signed: String,
    /// The rotation request that led to this CA.
    rotated_for: Option<String>,
    /// The requests that led to former CAs. A GitOps tool may apply one of them again, which must
    /// not start another rotation.
    earlier_requests: Vec<String>,
    /// The resource version of the Secret; `None` if this CA was not read from one.
    version: Option<String>,
}

impl Ca {
    /// Creates a CA without a predecessor. It records the current rotation request as fulfilled, so
    /// that this request does not start a rotation at once.
    pub(crate) fn create(
        name: &str,
        kind: CaKind,
        requested: Option<&String>,
        now: SystemTime,
    ) -> Result<Self, rcgen::Error> {
        Ok(Self {
            name: name.to_owned(),
            kind,
            phase: RotationPhase::Stable,
            signer: issue::issue_ca(name, now)?,
            other: None,
            cross_signed: String::new(),
            rotated_for: requested.cloned(),
            earlier_requests: Vec::new(),
            version: None,
        })
    }

    /// Reads the CA from a Secret; `None` if the Secret contains none.
    pub(crate) fn read(secret: &Secret, kind: CaKind) -> Option<Self> {
        let pair = |name: &str| {
            Some(PemKeyPair {
                certificate: text_value(secret, &format!("{name}.crt"))?,
                key: text_value(secret, &format!("{name}.key"))?,
            })
        };
        let other = pair("other");
        let annotations = secret.annotations();
        let phase = annotations
            .get(PHASE_ANNOTATION)
            .and_then(|name| RotationPhase::from_name(name));

        Some(Self {
            name: secret.name_any(),
            kind,
            // Without a second CA no rotation is in progress.
            phase: phase.filter(|_| other.is_some()).unwrap_or_default(),
            signer: pair("tls")?,
            other,
            cross_signed: text_value(secret, "bridge.crt").unwrap_or_default(),
            rotated_for: annotations.get(ROTATED_FOR_ANNOTATION).cloned(),
            earlier_requests: annotations
                .get(EARLIER_REQUESTS_ANNOTATION)
                .and_then(|all| serde_json::from_str(all).ok())
                .unwrap_or_default(),
            version: secret.resource_version(),
        })
    }

    /// Returns the certificates of the trusted CAs. The one that issues certificates comes first.
    /// So the text changes when the other one takes over, which makes the operator issue all
    /// certificates again.
    pub(crate) fn trust_bundle(&self) -> String {
        let other = self
            .other
            .as_ref()
            .filter(|_| self.phase != RotationPhase::TrustNewOnly);
        let other = other.map_or("", |other| other.certificate.as_str());
        format!("{}{other}", self.signer.certificate)
    }

    /// Returns a certificate followed by the chain to earlier CAs.
    pub(crate) fn chain(&self, leaf: &str) -> String {
        format!("{leaf}{}", self.cross_signed)
    }

    /// Returns the input for the decision about the next phase; `requested` is the current rotation
    /// request. A remaining lifetime is zero if it is over, or if there is no such certificate.
    pub(crate) fn rotation_state(
        &self,
        requested: Option<&String>,
        now: SystemTime,
    ) -> ca_rotation::CaState {
        let until = |end: Option<SystemTime>| end.and_then(|end| end.duration_since(now).ok());
        // The former CA issued certificates until it cross-signed this one, which is the time
        // `replaced`. Clients may use those certificates until they expire. The CA for peers has no
        // such clients.
        let replaced = issue::issued_at(&self.cross_signed).filter(|_| self.kind == CaKind::Client);
        ca_rotation::CaState {
            phase: self.phase,
            remaining_lifetime: until(issue::not_after(&self.signer.certificate))
                .unwrap_or_default(),
            rotation_request: requested
                .filter(|requested| !self.is_earlier_request(requested))
                .cloned(),
            rotated_for: self.rotated_for.clone(),
            remaining_client_lifetime: until(replaced.map(|time| time + MAX_LIFETIME))
                .unwrap_or_default(),
        }
    }

    /// Returns this CA at the start of another phase of its rotation. `requested` is the current
    /// rotation request.
    pub(crate) fn with_phase(
        mut self,
        phase: RotationPhase,
        requested: Option<&String>,
        now: SystemTime,
    ) -> Result<Self, rcgen::Error> {
        match (phase, self.other.take()) {
            (RotationPhase::TrustBoth, _) => {
                self.other = Some(issue::issue_ca(&self.name, now)?);
                self.record_request(requested);
            }
            (RotationPhase::ReissueCertificates, Some(next)) => {
                // The next CA becomes the signer, and the former signer cross-signs it.
                let cross_signed = issue::cross_sign(&self.signer, &next, now)?;
                let earlier = self.cross_signed.split_inclusive(CERTIFICATE_END);
                let chain = std::iter::once(cross_signed.as_str()).chain(earlier);
                self.cross_signed = chain.take(issue::MAX_CROSS_SIGNED.into()).collect();
                self.other = Some(std::mem::replace(&mut self.signer, next));
            }
            (RotationPhase::TrustNewOnly, other) => self.other = other,
            // The second CA was taken out above, and is dropped here: `Stable` ends the rotation.
            // `ReissueCertificates` gets here only without a second CA, and then has nothing to
            // switch to.
            (RotationPhase::Stable | RotationPhase::ReissueCertificates, _) => {}
        }

        self.phase = phase;
        Ok(self)
    }

    /// Returns whether a request is an old one: it led to a former CA, and not to the current one.
    fn is_earlier_request(&self, requested: &str) -> bool {
        // `request_id` removes the suffix `/now`, with which a user only speeds up the same
        // rotation.
        let requested = request_id(requested);
        let is_current = self.rotated_for.as_deref().map(request_id) == Some(requested);
        !is_current
            && self
                .earlier_requests
                .iter()
                .any(|earlier| earlier == requested)
    }

    /// Records the request that leads to the next CA.
    fn record_request(&mut self, requested: Option<&String>) {
        let Some(requested) = requested.filter(|requested| !self.is_earlier_request(requested))
        else {
            return;
        };
        let former = self.rotated_for.replace(requested.clone());
        let former = former.map(|former| request_id(&former).to_owned());
        self.earlier_requests.extend(former);
        let excess = self
            .earlier_requests
            .len()
            .saturating_sub(MAX_EARLIER_REQUESTS);
        self.earlier_requests.drain(..excess);
    }

    pub(crate) fn annotations(&self) -> BTreeMap<String, String> {
        let request = self
            .rotated_for
            .clone()
            .map(|request| (ROTATED_FOR_ANNOTATION.to_owned(), request));
        let earlier = json!(self.earlier_requests).to_string();
        let earlier = (EARLIER_REQUESTS_ANNOTATION.to_owned(), earlier);
        let earlier = (!self.earlier_requests.is_empty()).then_some(earlier);
        let phase = (PHASE_ANNOTATION.to_owned(), self.phase.name().to_owned());
        let all = std::iter::once(phase).chain(request);
        all.chain(earlier).collect()
    }

    /// Returns the patch that writes this state into the Secret, unless another client has changed
    /// the Secret since it was read.
    pub(crate) fn patch(&self) -> Value {
        let part = |text: &String| ByteString(text.clone().into_bytes());
        let other = self.other.as_ref();
        let mut metadata = json!({ "annotations": self.annotations() });
        if let Some(version) = &self.version {
            metadata["resourceVersion"] = json!(version);
        }

        json!({
            "metadata": metadata,
            "data": {
                "tls.crt": part(&self.signer.certificate),
                "tls.key": part(&self.signer.key),
                "other.crt": other.map(|other| part(&other.certificate)),
                "other.key": other.map(|other| part(&other.key)),
                "bridge.crt": part(&self.cross_signed),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::testing::client_ca;

    fn in_phase(ca: &Ca, phase: RotationPhase, now: SystemTime) -> Ca {
        ca.clone().with_phase(phase, None, now).unwrap()
    }

    /// Returns the result of merging the patch, for an object that consists only of patched fields.
    fn written(ca: &Ca) -> Secret {
        let mut object = ca.patch();
        object["metadata"]["name"] = json!(ca.name);
        let data = object["data"].as_object_mut().unwrap();
        data.retain(|_, value| !value.is_null());
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn stored_phases_are_read_back_unchanged() {
        let now = SystemTime::now();
        let requested = Some("monday".to_owned());
        let mut ca = client_ca(now);
        let first = ca.signer.clone();
        for phase in [
            RotationPhase::TrustBoth,
            RotationPhase::ReissueCertificates,
            RotationPhase::TrustNewOnly,
            RotationPhase::Stable,
        ] {
            ca = ca.with_phase(phase, requested.as_ref(), now).unwrap();
            let read = Ca::read(&written(&ca), CaKind::Client).unwrap();
            assert!(read == ca, "{phase:?} is read as something else");
            let trusts_first = ca.trust_bundle().contains(&first.certificate);
            assert_eq!(
                trusts_first,
                matches!(
                    phase,
                    RotationPhase::TrustBoth | RotationPhase::ReissueCertificates
                )
            );
            assert_eq!(ca.signer == first, phase == RotationPhase::TrustBoth);
        }
        assert!(ca.other.is_none(), "the former key is still there");
        assert_eq!(ca.rotation_state(None, now).rotated_for, requested);
    }

    #[test]
    fn ignores_earlier_rotation_requests() {
        let now = SystemTime::now();
        let rotate = |ca: Ca, request: &str| {
            let request = Some(request.to_owned());
            let next = ca_rotation::next(&ca.rotation_state(request.as_ref(), now), &[]);
            let next = next.map(|phase| ca.clone().with_phase(phase, request.as_ref(), now));
            let next = next.map(|next| next.unwrap().with_phase(RotationPhase::Stable, None, now));
            next.map(|next| Ca::read(&written(&next.unwrap()), CaKind::Client).unwrap())
        };
        let first = client_ca(now);
        let first = rotate(first, "2027-01/now").unwrap();
        let second = rotate(first, "2027-06").unwrap();
        // The manifest still contains the first request, and a GitOps tool restores it.
        for earlier in ["2027-01", "2027-01/now", "2027-06", "2027-06/now"] {
            assert!(rotate(second.clone(), earlier).is_none(), "{earlier}");
        }
        let third = rotate(second, "2027-07").unwrap();
        assert!(rotate(third, "2027-06").is_none());
    }

    #[test]
    fn waits_until_certificates_of_the_former_ca_have_expired() {
        let (now, second) = (SystemTime::now(), Duration::from_secs(1));
        let reissued = |kind| {
            let stable = Ca::create("orders-ca", kind, None, now).unwrap();
            let both = in_phase(&stable, RotationPhase::TrustBoth, now);
            in_phase(&both, RotationPhase::ReissueCertificates, now)
        };
        let (clients, members) = (reissued(CaKind::Client), reissued(CaKind::Peer));
        let waits_for_clients = |ca: &Ca, time| ca.rotation_state(None, time).waits_for_clients();
        assert!(waits_for_clients(&clients, now));
        assert!(waits_for_clients(&clients, now + MAX_LIFETIME - 2 * second));
        assert!(!waits_for_clients(&clients, now + MAX_LIFETIME + second));
        assert!(!waits_for_clients(&members, now));
    }

    #[test]
    fn trust_changes_before_certificates() {
        let now = SystemTime::now();
        let both = in_phase(&client_ca(now), RotationPhase::TrustBoth, now);
        let reissued = in_phase(&both, RotationPhase::ReissueCertificates, now);
        assert!(both.trust_bundle().contains(&reissued.signer.certificate));
        assert_ne!(
            both.trust_bundle(),
            reissued.trust_bundle(),
            "no certificate would be reissued"
        );
        assert_eq!(both.chain("leaf"), "leaf");
        let chain = reissued.chain("leaf");
        assert!(chain.starts_with("leaf-----BEGIN CERTIFICATE-----"));
    }
}
