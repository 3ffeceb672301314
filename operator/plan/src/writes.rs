//! Decides what a reconcile pass writes in addition to its step: the objects of the cluster, its
//! certificates, and the annotations of its claims. The operator calls [`writes`] after it has
//! observed the cluster, and carries out the result.
//!
//! ```text
//! ObservedCluster, ObservedObjects ─► proposed writes ─► rules ─► Vec<Write>
//! ```
//!
//! As with steps, the [rules](WRITE_RULES) are independent of the code that proposes a write. They
//! reject every write that could disconnect members or mix the data of two clusters.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use crate::build::{
    CaKind, Certificate, ca_secret, certificate_objects, certificates, claim_annotation_patches,
    claim_owner_patches, competing_certificate_objects, desired_objects, metadata_patch,
    monitoring_objects, obsolete_objects, owner_patch, token_secret,
};
use crate::certificates::ca_rotation::{self, CaState, RotationPhase};
use crate::certificates::condition::{CaRotation, issues_certificates};
use crate::names::secrets;
use crate::object_conflict::blocking_reason;
use crate::rollout::{TemplateSource, template_source};
use crate::volumes::next_to_expand;
use crate::{ClusterObject, ConflictCause, ObservedCluster, Ordinal};

/// One write. Each is independent of the others: if the API server rejects one, the next ones are
/// still carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Create a CA, and store it in its Secret.
    CreateCa { kind: CaKind },
    /// Issue a certificate, and store it in its Secret.
    IssueCertificate(Certificate),
    /// Request a certificate from cert-manager.
    RequestCertificate(Value),
    /// Start the next phase of a CA's rotation.
    RotateCa { kind: CaKind, phase: RotationPhase },
    /// Carry out the inner write for the other issuer, while the issuer of the certificates is
    /// being changed. The other issuer is the next one at first, and the former one once the
    /// members present the new certificates.
    ForOtherIssuer(Box<Self>),
    /// Store the CAs of both issuers, which members, the operator and clients trust while the
    /// issuer is being changed.
    StoreTrust,
    /// Copy the client certificate for applications from the Secret of its issuer.
    CopyClientCertificate,
    /// Delete an object that only an earlier spec requested.
    Delete(Value),
    /// Apply an object.
    Apply(Value),
    /// Apply an object if its kind exists in the API server.
    ApplyIfKnown(Value),
    /// Create the key with which members sign JWTs.
    CreateTokenKey { secret: String },
    /// Change the metadata of a claim.
    PatchClaim {
        ordinal: Ordinal,
        /// The merge patch. It contains the claim's UID.
        patch: Value,
    },
    /// Change the metadata of a Secret.
    PatchSecret {
        secret: String,
        /// The merge patch. It contains the Secret's UID.
        patch: Value,
    },
    /// Check with a dry run whether a claim can be expanded. Nothing is stored.
    CheckExpansion {
        ordinal: Ordinal,
        /// The claim's UID.
        claim: String,
    },
    /// Revert changes that another client made to the StatefulSet's pod template.
    RestoreTemplate(TemplateSource),
}

impl Write {
    /// Returns whether this changes a CA or a certificate.
    pub fn changes_certificates(&self) -> bool {
        match self {
            Self::CreateCa { .. }
            | Self::RotateCa { .. }
            | Self::IssueCertificate(_)
            | Self::StoreTrust
            | Self::CopyClientCertificate => true,
            Self::ForOtherIssuer(write) => write.changes_certificates(),
            _ => false,
        }
    }
}

/// A CA that the operator has created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedCa {
    pub kind: CaKind,
    pub state: CaState,
    /// Members that have not confirmed the current phase.
    pub unconfirmed: Vec<Ordinal>,
    /// Time until which clients may present certificates of the former CA, in Unix time.
    pub until: i64,
}

/// The state of the objects that every reconcile pass maintains.
#[derive(Clone, Debug, Default)]
pub struct ObservedObjects {
    /// The CAs that exist.
    pub cas: Vec<ObservedCa>,
    /// The CAs of the other issuer that exist, if the operator issues its certificates.
    pub other_cas: BTreeSet<CaKind>,
    /// Whether the CAs of both issuers are known, and still have to be stored.
    pub lacks_trust: bool,
    /// Whether applications need another client certificate than the current one, and that
    /// certificate exists already.
    pub lacks_client_certificate: bool,
    /// Names of Secrets whose certificate is correct and need not be renewed yet.
    pub current_certificates: BTreeSet<String>,
    /// Whether the operator has to create the key for JWTs.
    pub lacks_token_key: bool,
    /// Whether objects may exist that only an earlier spec requested.
    pub may_have_obsolete: bool,
    /// The metadata of the claims, by ordinal.
    pub claim_metadata: BTreeMap<Ordinal, ObjectMeta>,
    /// The metadata of the Secrets that the operator has created. The list is empty unless their
    /// owners or their `extraMetadata` may be outdated.
    pub secret_metadata: Vec<ObjectMeta>,
    /// Whether the StatefulSet is known to be as the operator has written it.
    pub is_template_verified: bool,
    /// Objects that are still as the operator has applied them, by kind and name.
    pub current: BTreeSet<(String, String)>,
}

impl ObservedObjects {
    fn has_ca(&self, kind: CaKind) -> bool {
        self.cas.iter().any(|ca| ca.kind == kind)
    }

    fn has_both_cas(&self) -> bool {
        self.has_ca(CaKind::Client) && self.has_ca(CaKind::Peer)
    }

    fn is_outdated(&self, object: &Value) -> bool {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let name = (text(&object["kind"]), text(&object["metadata"]["name"]));
        !self.current.contains(&name)
    }
}

/// A rule that can reject writes.
#[derive(Clone, Copy, Debug)]
pub struct WriteRule {
    /// What the rule guarantees.
    pub name: &'static str,
    pub allows: fn(&ObservedCluster, &ObservedObjects, &Write) -> bool,
}

pub const WRITE_RULES: &[WriteRule] = &[
    WriteRule {
        name: "a paused cluster changes only where its certificates would expire",
        allows: respects_pause,
    },
    WriteRule {
        name: "nothing is written while an object of another owner prevents the cluster from running",
        allows: waits_for_conflicts,
    },
    WriteRule {
        name: "a CA enters its next phase when all members and certificates are in the current one",
        allows: rotates_confirmed_phase,
    },
];

/// Returns what to write, in this order. `runbooks` is the URL of the page that explains alerts, or
/// empty.
pub fn writes(observed: &ObservedCluster, objects: &ObservedObjects, runbooks: &str) -> Vec<Write> {
    let mut writes = propose_certificates(observed, objects);
    writes.extend(propose_issuer_change(observed, objects));
    writes.extend(propose_objects(observed, objects, runbooks));
    writes.retain(|write| {
        let mut rules = WRITE_RULES.iter();
        rules.all(|rule| (rule.allows)(observed, objects, write))
    });
    writes
}

/// Returns all objects that are applied, whether or not they are outdated.
pub fn maintained_objects(observed: &ObservedCluster, runbooks: &str) -> Vec<Value> {
    let cluster = &observed.cluster;
    let mut objects = desired_objects(observed);
    objects.extend(monitoring_objects(cluster, runbooks));
    objects.extend(certificate_objects(cluster));
    let other = cluster.with_other_issuer();
    objects.extend(other.iter().flat_map(certificate_objects));
    objects
}

/// Returns the requests to cert-manager that are missing or outdated.
fn certificate_requests(cluster: &ClusterObject, objects: &ObservedObjects) -> Vec<Write> {
    let requests = certificate_objects(cluster).into_iter();
    let outdated = requests.filter(|object| objects.is_outdated(object));
    outdated.map(Write::RequestCertificate).collect()
}

fn propose_certificates(observed: &ObservedCluster, objects: &ObservedObjects) -> Vec<Write> {
    let cluster = &observed.cluster;
    let mut writes = certificate_requests(cluster, objects);
    if !issues_certificates(&cluster.spec) {
        return writes;
    }

    // Until the bootstrap, the issuer changes without phases. If the spec has requested
    // cert-manager before, cert-manager would replace the certificates that the operator issues.
    if objects.may_have_obsolete && !observed.record.is_bootstrapped() {
        let competing = competing_certificate_objects(cluster).into_iter();
        writes.extend(competing.map(Write::Delete));
    }

    let missing = CaKind::ALL
        .into_iter()
        .filter(|kind| !objects.has_ca(*kind));
    writes.extend(missing.map(|kind| Write::CreateCa { kind }));
    writes.extend(outdated_certificates(observed, objects).map(Write::IssueCertificate));

    // No CA is rotated while the issuer changes. Members trust the CAs of both issuers until they
    // have moved to the next one.
    if cluster.issuer_change.phase.is_none() {
        for ca in &objects.cas {
            if let Some(phase) = ca_rotation::next(&ca.state, &ca.unconfirmed) {
                let kind = ca.kind;
                writes.push(Write::RotateCa { kind, phase });
            }
        }
    }
    writes
}

/// Returns what a change to another issuer needs besides the certificates of the current one.
fn propose_issuer_change(observed: &ObservedCluster, objects: &ObservedObjects) -> Vec<Write> {
    let mut writes = Vec::new();
    if let Some(other) = observed.cluster.with_other_issuer() {
        if observed.cluster.issuer_change.phase.is_none() && issues_certificates(&other.spec) {
            // The user may have requested cert-manager before. Until a change starts, the next
            // issuer keeps its number, so cert-manager would fill the same Secrets.
            let competing = competing_certificate_objects(&other).into_iter();
            writes.extend(competing.map(Write::Delete));
        }
        if observed.cluster.issuer_change.is_other_unused() {
            // The `Certificate` objects of an issuer that is no longer used are deleted. The
            // exception is that for the applications' certificate of the first issuer (number 0),
            // because clients mount its Secret. Marking that issuer as the former one leaves this
            // object out of the list.
            let mut unused = other;
            unused.issuer_change.is_former = unused.issuer_change.number == 0;
            writes.extend(certificate_objects(&unused).into_iter().map(Write::Delete));
        } else {
            let writes_for_other = other_issuer_writes(&other, objects).into_iter();
            writes.extend(writes_for_other.map(|write| Write::ForOtherIssuer(Box::new(write))));
        }
    }

    if objects.lacks_trust {
        writes.push(Write::StoreTrust);
    }
    if objects.lacks_client_certificate {
        writes.push(Write::CopyClientCertificate);
    }
    writes
}

/// Returns the writes that keep the certificates of the other issuer valid.
fn other_issuer_writes(other: &ClusterObject, objects: &ObservedObjects) -> Vec<Write> {
    let mut writes = certificate_requests(other, objects);
    if issues_certificates(&other.spec) {
        let missing = CaKind::ALL.into_iter();
        let missing = missing.filter(|kind| !objects.other_cas.contains(kind));
        writes.extend(missing.map(|kind| Write::CreateCa { kind }));
        let mut outdated = certificates(other);
        outdated.retain(|certificate| !objects.current_certificates.contains(&certificate.secret));
        writes.extend(outdated.into_iter().map(Write::IssueCertificate));
    }
    writes
}

/// Returns the certificates to issue. The operator's own certificate comes first: it is valid for a
/// day only, and without it the operator cannot reach any member.
fn outdated_certificates(
    observed: &ObservedCluster,
    objects: &ObservedObjects,
) -> impl Iterator<Item = Certificate> {
    let operator = secrets(&observed.cluster).operator;
    let mut all = certificates(&observed.cluster);
    all.sort_by_key(|certificate| certificate.secret != operator);
    all.retain(|certificate| !objects.current_certificates.contains(&certificate.secret));
    all.into_iter()
}

/// Returns the writes for everything other than certificates.
fn propose_objects(
    observed: &ObservedCluster,
    objects: &ObservedObjects,
    runbooks: &str,
) -> Vec<Write> {
    let cluster = &observed.cluster;
    let mut writes = Vec::new();

    if objects.may_have_obsolete {
        writes.extend(obsolete_objects(cluster).into_iter().map(Write::Delete));
    }
    let is_outdated = |object: &Value| objects.is_outdated(object);
    let desired = desired_objects(observed).into_iter().filter(is_outdated);
    writes.extend(desired.map(Write::Apply));
    if objects.lacks_token_key
        && let Some(secret) = token_secret(cluster)
    {
        writes.push(Write::CreateTokenKey { secret });
    }

    let patches = claim_owner_patches(observed).into_iter();
    let patches = patches.chain(claim_annotation_patches(observed));
    writes.extend(patches.map(|(ordinal, patch)| Write::PatchClaim { ordinal, patch }));
    writes.extend(propose_extra_metadata(observed, objects));
    writes.extend(objects.secret_metadata.iter().filter_map(|metadata| {
        let secret = metadata.name.clone()?;
        let patch = owner_patch(cluster, metadata)?;
        Some(Write::PatchSecret { secret, patch })
    }));

    let monitoring = monitoring_objects(cluster, runbooks).into_iter();
    writes.extend(monitoring.filter(is_outdated).map(Write::ApplyIfKnown));
    if !objects.is_template_verified {
        // `template_source` is `None` if the content of the current template is unknown, so that it
        // cannot be written again.
        writes.extend(template_source(observed).map(Write::RestoreTemplate));
    }
    writes.extend(next_to_expand(observed).map(|(ordinal, claim)| {
        let claim = claim.uid.clone();
        Write::CheckExpansion { ordinal, claim }
    }));
    writes
}

/// Returns the writes that give existing claims and Secrets the labels and annotations of the spec.
fn propose_extra_metadata(observed: &ObservedCluster, objects: &ObservedObjects) -> Vec<Write> {
    let extra = &observed.cluster.spec.extra_metadata;
    let claims = objects
        .claim_metadata
        .iter()
        .filter_map(|(ordinal, claim)| {
            let ordinal = *ordinal;
            let patch = metadata_patch(&extra.claims, claim)?;
            Some(Write::PatchClaim { ordinal, patch })
        });
    let secrets = objects.secret_metadata.iter().filter_map(|metadata| {
        let patch = metadata_patch(&extra.secrets, metadata)?;
        let secret = metadata.name.clone()?;
        Some(Write::PatchSecret { secret, patch })
    });
    claims.chain(secrets).collect()
}

/// Returns whether a write is allowed with regard to a pause. Members would reject each other after
/// their certificates have expired, so certificates are renewed during a pause, too. But a paused
/// cluster gets no new CA.
fn respects_pause(observed: &ObservedCluster, objects: &ObservedObjects, write: &Write) -> bool {
    let has_cas = objects.has_both_cas();
    match write {
        // Without both CAs, issuing a certificate would need a new one.
        Write::IssueCertificate(_) => !observed.cluster.spec.paused || has_cas,
        // Applications may already use a certificate of the other issuer.
        Write::ForOtherIssuer(write) if matches!(**write, Write::IssueCertificate(_)) => {
            !observed.cluster.spec.paused || objects.other_cas.len() == CaKind::ALL.len()
        }
        Write::CopyClientCertificate => true,
        // A dry run changes nothing.
        Write::CheckExpansion { .. } => true,
        _ => !observed.cluster.spec.paused,
    }
}

/// Returns whether the cluster gets certificates. The members of a bootstrapped cluster need them
/// even if another object blocks their StatefulSet. A new cluster waits until its names are free.
pub fn needs_certificates(observed: &ObservedCluster) -> bool {
    let mut conflicts = observed.conflicts.iter();
    // An object that the API server has merely rejected takes no name away.
    let are_names_free =
        conflicts.all(|conflict| matches!(conflict.cause, ConflictCause::Rejected(_)));
    observed.record.is_bootstrapped() || are_names_free
}

/// Returns whether a write is allowed with regard to conflicts. The certificates of running members
/// are renewed even if the StatefulSet is blocked.
fn waits_for_conflicts(observed: &ObservedCluster, _: &ObservedObjects, write: &Write) -> bool {
    match write {
        Write::CreateCa { .. }
        | Write::IssueCertificate(_)
        | Write::RequestCertificate(_)
        | Write::RotateCa { .. }
        | Write::ForOtherIssuer(_)
        | Write::StoreTrust
        | Write::CopyClientCertificate => needs_certificates(observed),
        Write::CheckExpansion { .. } => true,
        Write::Delete(_)
        | Write::Apply(_)
        | Write::ApplyIfKnown(_)
        | Write::CreateTokenKey { .. }
        | Write::PatchClaim { .. }
        | Write::PatchSecret { .. }
        | Write::RestoreTemplate(_) => blocking_reason(observed).is_none(),
    }
}

/// Returns whether a CA may enter its next phase. The operator checks the members, but not the
/// clients. They would be locked out if the certificates of a phase were not stored before the next
/// phase starts.
fn rotates_confirmed_phase(
    observed: &ObservedCluster,
    objects: &ObservedObjects,
    write: &Write,
) -> bool {
    let Write::RotateCa { kind, phase } = write else {
        return true;
    };
    let mut cas = objects.cas.iter();
    let is_next = cas.any(|ca| {
        ca.kind == *kind && ca_rotation::next(&ca.state, &ca.unconfirmed) == Some(*phase)
    });
    is_next && has_stored_certificates(observed, objects)
}

/// Returns whether the certificates of the current phase are stored.
fn has_stored_certificates(observed: &ObservedCluster, objects: &ObservedObjects) -> bool {
    let has_cas = objects.has_both_cas();
    has_cas && outdated_certificates(observed, objects).next().is_none()
}

/// Returns the rotations in progress. `started` has, for each CA, the phase that the writes of this
/// pass have started, if any.
pub fn ca_rotations(
    cluster: &ClusterObject,
    objects: &ObservedObjects,
    started: &BTreeMap<CaKind, RotationPhase>,
) -> Vec<CaRotation> {
    let rotation = |ca: &ObservedCa| {
        let current = ca.state.phase;
        let following = started.get(&ca.kind).copied();
        let is_in_progress = current != RotationPhase::Stable || following.is_some();
        if !is_in_progress {
            return None;
        }
        Some(CaRotation {
            secret: ca_secret(cluster, ca.kind),
            phase: following.unwrap_or(current),
            unconfirmed: ca.unconfirmed.clone(),
            until: ca.state.waits_for_clients().then_some(ca.until),
        })
    };
    objects.cas.iter().filter_map(rotation).collect()
}
