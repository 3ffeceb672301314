//! Preconditions of steps other than a quorum, and the messages for unmet ones. Each check returns the problem, or
//! `None`.

use metastore_crd::FailedTemplate;

use crate::build::backup_jobs::restore_name;
use crate::build::{patch_error, token_secret};
use crate::cause::first_cause;
use crate::certificates::{issuer_change, tls_rollout};
use crate::members::alarm::{active_alarms, removal_keeps_consistent_majority};
use crate::members::halted_member;
use crate::members::unreachable_node::unreachable_node_message;
use crate::restore::{blocked_message, migration, retry_message, skipped_files_note};
use crate::rollout::approval::{approval, short_template_hash};
use crate::rollout::restart::restart_message;
use crate::rollout::{outdated_pods, rejected_change};
use crate::rules::Rule;
use crate::user_annotations::APPROVE_ROLLOUT;
use crate::volumes::{self, copied, terminating};
use crate::{
    AlarmKind, DatabaseSize, ObservedCluster, Ordinal, PlanInput, Pod, Reason, RestoreProgress,
    Step, VolumeContent, object_conflict,
};

/// The members' default quota in bytes, which is also etcd's.
const DEFAULT_QUOTA: i64 = 2 << 30;
/// Seconds after which members on existing volumes have usually started.
const MEMBER_RETURN_SECONDS: i64 = 120;

/// Rules that the simulation does not remove one by one, because most do not protect the quorum. Each has a scenario
/// test instead.
const PRECONDITIONS: &[Rule] = &[
    Rule {
        name: "no pod is created from a spec whose patch of the template is invalid",
        reason: Reason::PodTemplateInvalid,
        allows: |observed, step| {
            !uses_spec_template(observed, step) || patch_error(&observed.cluster).is_none()
        },
    },
    Rule {
        name: "a template changes during a NOSPACE alarm only to raise the quota",
        reason: Reason::AlarmRaised,
        allows: |observed, step| !changes_template(step) || quota_exceeded(observed).is_none(),
    },
    Rule {
        name: "the version changes by at most one minor version",
        reason: Reason::VersionSkipped,
        allows: |observed, step| {
            !changes_template(step) || unsupported_version_step(observed).is_none()
        },
    },
    Rule {
        name: "the data fits into the quota",
        reason: Reason::QuotaTooSmall,
        allows: |observed, step| {
            !changes_template(step) || quota_below_data_size(observed).is_none()
        },
    },
    Rule {
        name: "a pod is force-deleted only if its node is fenced",
        reason: Reason::NodeUnreachable,
        allows: |observed, step| match step {
            Step::ForceDeletePod { pod, .. } => observed.fenced.as_ref() == Some(pod),
            _ => true,
        },
    },
    Rule {
        name: "claims of a deleted cluster are neither deleted nor used",
        reason: Reason::DataKept,
        allows: |observed, step| match step {
            Step::DeleteVolume { ordinal, .. } => !is_leftover_claim(observed, *ordinal),
            Step::Scale { from, to } => {
                !(*from..*to).any(|ordinal| is_leftover_claim(observed, ordinal))
            }
            _ => true,
        },
    },
    Rule {
        name: "no member starts on a volume that does not belong to the cluster",
        reason: Reason::ObjectInTheWay,
        allows: object_conflict::starts_on_own_volume,
    },
    Rule {
        name: "no member starts on a volume that was made for another address",
        reason: Reason::VolumeCopied,
        allows: copied::avoids_copied_volume,
    },
    Rule {
        name: "no member starts on a terminating volume",
        reason: Reason::VolumeLeaving,
        allows: terminating::avoids_terminating_volume,
    },
    Rule {
        name: "no pod is deleted if a member's terminating volume would be deleted with it",
        reason: Reason::VolumeLeaving,
        allows: terminating::keeps_terminating_volume,
    },
    Rule {
        name: "a removal keeps a majority with consistent data",
        reason: Reason::Corrupt,
        allows: removal_keeps_consistent_majority,
    },
    Rule {
        name: "a member is halted only if the others have a quorum without it",
        reason: Reason::QuorumAtRisk,
        allows: halted_member::halt_keeps_quorum,
    },
    Rule {
        name: "a halted member and its volume are not changed",
        reason: Reason::MemberHalted,
        allows: halted_member::leaves_halted_member,
    },
    Rule {
        name: "a peer URL changes to `https` only if all members accept TLS",
        reason: Reason::IntroducingTls,
        allows: tls_rollout::all_peers_accept_tls,
    },
    Rule {
        name: "members move to another issuer of certificates together",
        reason: Reason::ChangingIssuer,
        allows: issuer_change::all_members_run_phase,
    },
];

/// Returns the reason of the first precondition that a step does not meet.
pub(crate) fn first_unmet(input: PlanInput<'_>, step: &Step) -> Option<Reason> {
    let mut rules = PRECONDITIONS.iter();
    if let Some(rule) = rules.find(|rule| !(rule.allows)(input.observed, step)) {
        return Some(rule.reason);
    }
    // A template changes only if the key for its tokens exists, which a write of this pass may have failed to create.
    (changes_template(step) && missing_key(input).is_some()).then_some(Reason::SecretMissing)
}

/// Returns the cause of a reason in this cluster and what the user can do; `None` if the reason's own message suffices.
pub fn reason_details<'a>(input: impl Into<PlanInput<'a>>, reason: Reason) -> Option<String> {
    let input @ PlanInput { observed, .. } = input.into();
    match reason {
        Reason::AlarmRaised => quota_exceeded(observed),
        Reason::PodTemplateInvalid => patch_error(&observed.cluster),
        Reason::VersionSkipped => unsupported_version_step(observed),
        Reason::QuotaTooSmall => quota_below_data_size(observed),
        Reason::NodeUnreachable => unreachable_node_message(observed),
        Reason::RolloutFailed => failed_change(observed),
        Reason::VolumeTooSmall => volumes::too_small_message(observed),
        Reason::Updating => restart_message(observed),
        Reason::WaitingForProceed => approval_prompt(observed),
        Reason::DataKept => leftover_claims_message(observed),
        Reason::Migrating => retry_message(observed).or(migration::migration_message(observed)),
        Reason::Restoring => retry_message(observed).or(selected_backup_message(observed)),
        Reason::JobBlocked => blocked_message(observed),
        Reason::BackupAwaited => awaited_backup_message(observed),
        Reason::RestoreFailed => failed_restore_message(observed),
        Reason::MemberHalted => halted_member::halt_message(observed),
        Reason::VolumeCopied => copied::copied_volume_message(observed),
        Reason::VolumeInUse => used_volumes_message(observed),
        Reason::VolumeLeaving => terminating::terminating_volume_message(observed),
        Reason::SecretMissing => missing_key(input)
            .or_else(|| tls_rollout::remaining_work(observed).map(|(_, message)| message)),
        Reason::ObjectInTheWay | Reason::ObjectRefused => {
            object_conflict::conflict_message(input).map(|(_, message)| message)
        }
        _ => {
            first_cause(observed).and_then(|(cause, message)| (cause == reason).then_some(message))
        }
    }
}

fn selected_backup_message(observed: &ObservedCluster) -> Option<String> {
    let backup = observed.selected_backup.as_ref()?;
    Some(format!(
        "restoring the newest backup that was found: {backup}{}",
        skipped_files_note(observed),
    ))
}

fn awaited_backup_message(observed: &ObservedCluster) -> Option<String> {
    let source = observed.cluster.spec.bootstrap.as_ref()?.restore.as_ref()?;
    let name = source.backup_name.as_ref()?;
    Some(format!(
        "the backup {name} does not exist or has not succeeded: see `kubectl get metastorebackup {name}`, or correct \
         `bootstrap.restore.backupName`"
    ))
}

fn failed_restore_message(observed: &ObservedCluster) -> Option<String> {
    let Some(RestoreProgress::Failed(error)) = &observed.restoration else {
        return None;
    };
    Some(format!(
        "the data could not be restored: {error}. Correct the spec, or try again: `kubectl delete job {}`",
        restore_name(&observed.cluster),
    ))
}

/// Returns whether pods that write to a member's volume follow from the spec, and not from the recorded template.
fn uses_spec_template(observed: &ObservedCluster, step: &Step) -> bool {
    match step {
        Step::CreateStatefulSet { .. } => observed.record.rollout.template.is_none(),
        Step::TryRestore { .. }
        | Step::PrepareRestore { .. }
        | Step::PrepareDetach { .. }
        | Step::DetachVolumes => true,
        _ => changes_template(step),
    }
}

fn changes_template(step: &Step) -> bool {
    matches!(step, Step::SetTemplate { .. })
}

/// Returns what is wrong with the Secret that contains the key for JWTs. Without it a deleted pod could not start
/// again.
fn missing_key(input: PlanInput<'_>) -> Option<String> {
    let secret = token_secret(&input.observed.cluster)?;
    let mut conflicts = input.conflicts();
    let missing =
        conflicts.find(|conflict| conflict.kind == "Secret" && conflict.name == secret)?;
    Some(object_conflict::messages([missing]))
}

fn desired_quota(observed: &ObservedCluster) -> i64 {
    let quota = observed.cluster.spec.quota_backend_bytes;
    quota.unwrap_or(DEFAULT_QUOTA)
}

fn quota_exceeded(observed: &ObservedCluster) -> Option<String> {
    let (sizes, desired) = (
        &observed.maintenance.database_sizes,
        desired_quota(observed),
    );
    let is_increased = |size: &DatabaseSize| size.quota.is_some_and(|quota| quota < desired);
    let increases_quota = !sizes.is_empty() && sizes.values().all(is_increased);
    let is_full = active_alarms(observed, AlarmKind::NoSpace).next().is_some();
    (is_full && !increases_quota).then(|| {
        "the alarm NOSPACE is active: increase quotaBackendBytes, or free space (compact, defragment) and disarm it"
            .into()
    })
}

fn unsupported_version_step(observed: &ObservedCluster) -> Option<String> {
    let version = &observed.cluster.spec.version;
    let (major, minor) = numbers(version).filter(|_| observed.record.is_bootstrapped())?;
    let is_unsupported =
        |(its_major, its_minor): (u32, u32)| its_major != major || its_minor.abs_diff(minor) > 1;
    let mut pods = observed.pods.iter();
    let (ordinal, pod) = pods.find(|(_, pod)| numbers(&pod.version).is_some_and(is_unsupported))?;
    Some(format!(
        "{} runs {}, and the spec requests {version}: update by one minor version at a time",
        observed.name_of(*ordinal),
        pod.version,
    ))
}

/// Returns the major and minor version.
fn numbers(version: &str) -> Option<(u32, u32)> {
    let mut parts = version.split('.').map(str::parse);
    Some((parts.next()?.ok()?, parts.next()?.ok()?))
}

fn quota_below_data_size(observed: &ObservedCluster) -> Option<String> {
    let quota = desired_quota(observed);
    let mut members = observed.maintenance.database_sizes.iter();
    let (ordinal, _) = members.find(|(_, size)| size.total >= quota)?;
    // The message omits the database size: it changes with every write, and the status would be written as often.
    Some(format!(
        "{} has more data than a quotaBackendBytes of {quota} allows, and would reject writes",
        observed.name_of(*ordinal),
    ))
}

/// Returns whether an ordinal's unused volume belongs to a deleted cluster: it is older than this cluster, and no
/// member of this cluster has used it. A user who retains volumes (`storage.retention`) may need its data.
fn is_leftover_claim(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    let cluster_created = observed.cluster.created;
    let claim = observed.claims.get(&ordinal);
    let is_former =
        claim.is_some_and(|claim| claim.created < cluster_created && !claim.has_used_by_annotation);
    let is_used = observed.pods.contains_key(&ordinal) || observed.member(ordinal).is_some();
    is_former && !is_used && observed.members.is_some()
}

fn leftover_claims_message(observed: &ObservedCluster) -> Option<String> {
    let mut claims = observed.claims.keys();
    let ordinal = claims.find(|ordinal| is_leftover_claim(observed, **ordinal))?;
    let claim = format!("data-{}", observed.name_of(*ordinal));
    Some(format!(
        "{claim} has data of a deleted cluster, which are retained: to replace it with a new member, run `kubectl delete pvc {claim}`"
    ))
}

/// Returns what the user can do about a new cluster whose volumes contain data already, if their members do not start
/// in time.
fn used_volumes_message(observed: &ObservedCluster) -> Option<String> {
    let now = observed.maintenance.now;
    let is_late = |pod: &Pod| !pod.is_terminating && now - pod.created >= MEMBER_RETURN_SECONDS;
    let pods = observed.pods.iter();
    let used =
        pods.filter(|(_, pod)| matches!(pod.volume, VolumeContent::Member(_)) && is_late(pod));
    let names: Vec<_> = used
        .map(|(ordinal, _)| observed.name_of(*ordinal))
        .collect();
    let delete = |name: &String| format!("pvc/data-{name} pod/{name}");
    let all: Vec<_> = names.iter().map(delete).collect();
    let first = names.first()?;
    Some(format!(
        "the volumes of {} contain data, perhaps of a deleted cluster with the same name. To continue with them, set `replicas` to \
         the number of its members. If too many of its volumes are lost for that, save the remaining data (`etcdctl snapshot save` \
         from {first}), and restore the file by a MetaStoreTask with `restore`. If the data are not needed: `kubectl delete {}`",
        names.join(", "),
        all.join(" "),
    ))
}

fn failed_change(observed: &ObservedCluster) -> Option<String> {
    rejected_change(observed).map(failed_rollout_message)
}

/// Returns the message about a change that was reverted.
pub(crate) fn failed_rollout_message(failed: &FailedTemplate) -> String {
    format!(
        "{} failed with the changed spec, and was reverted to the previous one: {}. The next change of the spec will be tried",
        failed.member, failed.message,
    )
}

/// Returns the message about a template change that is deferred because only a new operator version requests it.
pub(crate) fn deferred_change_message(observed: &ObservedCluster) -> Option<String> {
    let rollout = &observed.record.rollout;
    let desired = rollout.wanted.as_ref().filter(|_| rollout.held.is_some())?;
    Some(format!(
        "this operator version uses another pod template, which is applied together with the next change; to apply it now: \
         `kubectl patch metastorecluster {} --type merge -p '{{\"spec\":{{\"pod\":{{\"annotations\":{{\"renewed\":\"{}\"}}}}}}}}'`",
        observed.cluster.name,
        short_template_hash(desired),
    ))
}

fn approval_prompt(observed: &ObservedCluster) -> Option<String> {
    let set = observed.set.as_ref()?;
    let (ordinal, _) = outdated_pods(observed, set).next()?;
    let name = &observed.cluster.name;
    Some(format!(
        "all members but {} are updated; to approve its update: `kubectl annotate --overwrite metastorecluster {name} {}={}`",
        observed.name_of(ordinal),
        APPROVE_ROLLOUT.name,
        approval(&observed.record.rollout, &set.template),
    ))
}
