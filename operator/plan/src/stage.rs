//! The stages of planning, in order of priority. [`crate::plan`] asks one stage after another for
//! its proposals, and takes the first one that the safety rules allow. A stage that has nothing to
//! do proposes nothing. A stage can also propose to wait, which keeps all later stages from acting.

mod alarm;
mod bootstrap;
mod change_issuer;
mod claim_metadata;
mod defragment;
mod enable_tls;
mod expand_volumes;
mod force_delete;
mod halt;
mod leader_zone;
mod leave_nodes;
mod pod_settings;
mod recover;
mod replace;
mod replace_volumes;
mod restore;
mod restored_data;
mod rolling_update;
mod scale;
mod stop_copy;

use crate::{ObservedCluster, Plan, PlanInput, Reason, task};

/// A stage proposes steps for one kind of work, the best first. The rules select one.
pub type Stage = fn(&ObservedCluster) -> Vec<Plan>;

/// All stages. Those that bring failed members back come before those that carry out a change of
/// the spec, and what a member needs in order to run comes first.
pub const STAGES: &[Stage] = &[
    bootstrap::respect_pause,
    pod_settings::wait_for_valid_patch,
    bootstrap::wait_for_domain,
    stop_copy::stop_copy,
    recover::recover_quorum,
    // This stage must run before the stages that use the result of a Job.
    crate::restore::change_jobs,
    restored_data::restart_on_restored_data,
    // A task that rescues the cluster, such as an in-place restore, stops members. So it must run
    // before the stages that would restart them.
    task::urgent_steps,
    // This stage must run before data is written to a volume that does not match the spec.
    replace_volumes::correct_empty_claims,
    restore::restore_initial_data,
    bootstrap::create_stateful_set,
    force_delete::force_delete_pods,
    // This stage comes early, because a terminating pod has only a few seconds left.
    rolling_update::transfer_before_shutdown,
    rolling_update::revert_rollout,
    bootstrap::bootstrap_cluster,
    bootstrap::assign_volumes,
    scale::restore_missing_pods,
    leave_nodes::make_room_for_members,
    // This stage must run before the stage that would replace the halted member's volume.
    halt::halt_member,
    replace::replace_lost_members,
    replace::promote_learners,
    alarm::resolve_alarms,
    // A task needs only a few steps, so it runs before lengthy changes.
    task::steps,
    alarm::wait_for_consistent_data,
    leave_nodes::replace_stranded_members,
    scale::scale_in,
    scale::scale_out,
    rolling_update::roll_out,
    enable_tls::enable_tls,
    change_issuer::change_issuer,
    defragment::defragment,
    // This stage must run before the expansion: a volume that is about to be replaced need not
    // grow.
    replace_volumes::replace_volumes,
    expand_volumes::expand_volumes,
    claim_metadata::update_claim_template,
    // These two must run after all stages that take leadership from a member. Otherwise leadership
    // could return to that member at once.
    leave_nodes::transfer_from_cordoned_node,
    leader_zone::transfer_leadership_to_preferred_zone,
    // The remaining stages only report what the cluster waits for.
    stop_copy::explain_copied_volumes,
    rolling_update::explain_held_rollout,
    leave_nodes::explain_misplaced_members,
    halt::explain_halt,
    replace::explain_damage,
    replace::explain_terminating_volumes,
    replace_volumes::explain_replacement,
    expand_volumes::explain_expansion,
    enable_tls::explain_missing_certificates,
    pod_settings::explain_pod_settings,
    bootstrap::explain_bootstrap_wait,
];

/// Returns the proposals of all stages, in order. If a conflict blocks the cluster, a wait for that
/// conflict comes first.
pub(crate) fn proposals(input: PlanInput<'_>) -> impl Iterator<Item = Plan> {
    // If the API server has refused to expand the next volume in a dry run, all proposals of the
    // expansion are dropped, so the other volumes remain unchanged, too.
    let can_expand = input.rejections.expansion.is_none();
    let staged = STAGES
        .iter()
        .flat_map(move |propose| propose(input.observed));
    let staged = staged.filter(move |plan| can_expand || plan.reason != Reason::GrowingVolumes);
    bootstrap::wait_for_conflicts(input)
        .into_iter()
        .chain(staged)
}
