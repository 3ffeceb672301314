//! Explains a [`Reason`] for one particular cluster. Each reason has a general sentence. The
//! messages here replace it in conditions and events: they name the member or the object that is
//! concerned, and what the user can do.

use metastore_crd::FailedTemplate;

use crate::build::backup_jobs::restore_name;
use crate::build::patch_error;
use crate::cause::first_cause;
use crate::certificates::tls_rollout;
use crate::members::damage::damage_message;
use crate::members::needed::held_restart;
use crate::members::placement::unplaceable_message;
use crate::members::stranded::stranded_members;
use crate::members::unreachable_node::unreachable_node_message;
use crate::members::{departure, halted_member};
use crate::restore::{blocked_message, migration, retry_message, skipped_files_note};
use crate::rollout::approval::{approval, short_template_hash};
use crate::rollout::blockers::{
    missing_key, quota_below_data_size, quota_exceeded, unsupported_version_step,
};
use crate::rollout::restart::restart_message;
use crate::rollout::{outdated_pods, rejected_change};
use crate::user_annotations::APPROVE_ROLLOUT;
use crate::volumes::leftover::leftover_claims_message;
use crate::volumes::{self, copied, terminating};
use crate::{
    ObservedCluster, PlanInput, Pod, Reason, RestoreProgress, VolumeContent, object_conflict,
};

/// Seconds after which members on existing volumes have usually started.
const MEMBER_RETURN_SECONDS: i64 = 120;

/// Returns the cause of a reason in this cluster, and what the user can do; `None` if the reason's
/// general sentence suffices.
pub fn reason_details<'a>(input: impl Into<PlanInput<'a>>, reason: Reason) -> Option<String> {
    let input @ PlanInput { observed, .. } = input.into();
    match reason {
        Reason::AlarmRaised => quota_exceeded(observed),
        Reason::DataUnreadable => damage_message(observed),
        Reason::PodTemplateInvalid => patch_error(&observed.cluster),
        Reason::VersionSkipped => unsupported_version_step(observed),
        Reason::QuotaTooSmall => quota_below_data_size(observed),
        Reason::NodeUnreachable => unreachable_node_message(observed),
        Reason::RolloutFailed => rejected_change(observed).map(failed_rollout_message),
        Reason::VolumeTooSmall => volumes::too_small_message(observed),
        Reason::ReplacingVolumes => unplaceable_message(observed),
        Reason::VolumeStranded => stranded_volume_message(observed),
        Reason::Updating => restart_message(observed),
        Reason::WaitingForApproval => approval_prompt(observed),
        Reason::DataRetained => leftover_claims_message(observed),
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
            // The other reasons have details only if they are the reason why members do not run.
            let (cause, message) = first_cause(observed)?;
            (cause == reason).then_some(message)
        }
    }
}

fn stranded_volume_message(observed: &ObservedCluster) -> Option<String> {
    if let Some((_, message)) = held_restart(observed) {
        return Some(message);
    }

    // A member that cannot run is reported before a misplaced one, which still serves.
    let stranded = stranded_members(observed).min_by_key(|stranded| stranded.is_misplaced())?;
    let (_, message) = departure::describe(stranded);
    Some(message)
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

/// Returns what the user can do about a new cluster whose volumes contain data already, if their
/// members do not start in time.
fn used_volumes_message(observed: &ObservedCluster) -> Option<String> {
    let is_late = |pod: &Pod| {
        !pod.is_terminating && observed.seconds_since(pod.created) >= MEMBER_RETURN_SECONDS
    };
    let pods = observed.pods.iter();
    let used =
        pods.filter(|(_, pod)| matches!(pod.volume, VolumeContent::Member(_)) && is_late(pod));
    let names = observed.names_of(used.map(|(ordinal, _)| *ordinal));

    let delete = |name: &String| format!("pvc/data-{name} pod/{name}");
    let all: Vec<_> = names.iter().map(delete).collect();
    let first = names.first()?;
    Some(format!(
        "the volumes of {} contain data, perhaps of a deleted cluster with the same name. To continue with them, set `replicas` to \
         the number of its members. If too many of its volumes are lost for that, save the remaining data (`etcdctl snapshot save` \
         from {first}), and restore the file by a MetaStoreTask with `restore`. If the data is not needed: `kubectl delete {}`",
        names.join(", "),
        all.join(" "),
    ))
}

/// Returns the message about a change that was reverted.
pub(super) fn failed_rollout_message(failed: &FailedTemplate) -> String {
    format!(
        "{} failed with the changed spec, and was reverted to the previous one: {}. The next change of the spec will be tried",
        failed.member, failed.message,
    )
}

/// Returns the message about a template change that is deferred because only a new operator version
/// requests it.
pub(super) fn deferred_change_message(observed: &ObservedCluster) -> Option<String> {
    let rollout = &observed.record.rollout;
    // `held` is the template that the members keep instead of the `wanted` one. Without it no
    // change is deferred.
    rollout.held.as_ref()?;
    let desired = rollout.wanted.as_ref()?;
    Some(format!(
        "this operator version uses another pod template, which is applied together with the next change; to apply it now: \
         `kubectl patch metastorecluster {} --type merge -p '{{\"spec\":{{\"pod\":{{\"annotations\":{{\"renewed\":\"{}\"}}}}}}}}'`",
        observed.cluster.name,
        short_template_hash(desired),
    ))
}

fn approval_prompt(observed: &ObservedCluster) -> Option<String> {
    let set = observed.set.as_ref()?;
    let (ordinal, _) = outdated_pods(observed).next()?;
    let name = &observed.cluster.name;
    Some(format!(
        "all members but {} are updated; to approve its update: `kubectl annotate --overwrite metastorecluster {name} {}={}`",
        observed.name_of(ordinal),
        APPROVE_ROLLOUT.name,
        approval(&observed.record.rollout, &set.template),
    ))
}
