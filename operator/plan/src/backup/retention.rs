//! Decides which backups of a schedule have expired under its `retention`. The operator's
//! controller for schedules deletes them with their files, unless `in_use.rs` or `managed.rs` finds
//! a reason to keep one. The same applies to the copies, with their own retention. All times are
//! Unix times.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use metastore_crd::BackupRetention;

use super::scheduled::{ScheduledBackup, successful_backups};

pub(super) const DAY: i64 = 24 * 3600;

/// Returns the backups of a schedule that `retention` no longer keeps, and that are therefore to be
/// deleted.
pub fn expired<'a>(
    backups: &'a [ScheduledBackup],
    retention: &BackupRetention,
    now: i64,
) -> Vec<&'a ScheduledBackup> {
    let mut successful: Vec<_> = successful_backups(backups).collect();
    successful.sort_by_key(|backup| Reverse(backup.started_at));
    let newest = successful.first().map(|backup| backup.started_at);

    let retained_backups = retained(&successful, retention);
    let oldest = retention.days.map(|days| now - i64::from(days) * DAY);
    let is_expired = |backup: &&ScheduledBackup| {
        !retained_backups.contains(backup)
            || oldest.is_some_and(|oldest| backup.started_at < oldest)
    };
    // The newest backup is always retained, and so is one whose changes are still being archived.
    let outdated = successful.into_iter().skip(1).filter(is_expired);
    let outdated = outdated.filter(|backup| !backup.changes.may_continue());

    // A failed backup is deleted as soon as a later one has succeeded.
    let failed = backups.iter().filter(|backup| {
        backup.succeeded == Some(false) && newest.is_some_and(|newest| backup.started_at < newest)
    });
    outdated.chain(failed).collect()
}

/// Returns the backups that `retention` keeps by their number or by their period. The limit of age
/// is applied afterwards, in `expired`. `successful` is sorted from newest to oldest.
///
/// Replacements, which a schedule takes outside its cron expression, do not displace scheduled
/// backups. They are counted separately: up to the same number of them is retained, as far back as
/// the newest `count` scheduled backups reach. A replacement can also be retained as the last
/// backup of an hour, a day, a week or a month.
fn retained<'a>(
    successful: &[&'a ScheduledBackup],
    retention: &BackupRetention,
) -> Vec<&'a ScheduledBackup> {
    let count = usize::try_from(retention.count).unwrap_or(1);
    let (regular, replacements): (Vec<&ScheduledBackup>, Vec<&ScheduledBackup>) = successful
        .iter()
        .copied()
        .partition(|backup| backup.replacement == 0);

    // `oldest` is `None` while there are fewer than `count` scheduled backups. The age of a
    // replacement does not matter then.
    let oldest = regular
        .get(count.saturating_sub(1))
        .map(|backup| backup.started_at);
    let replacements = replacements
        .into_iter()
        .filter(|backup| oldest.is_none_or(|oldest| backup.started_at > oldest));

    // The last backup of each period is retained both among all backups and, below, among the
    // scheduled ones alone.
    let last_of_periods = retained_positions(successful, 0, retention).into_iter();
    let last_of_periods = last_of_periods.filter_map(|position| successful.get(position).copied());

    let positions = retained_positions(&regular, count, retention).into_iter();
    let regular = positions.filter_map(|position| regular.get(position).copied());

    let selected = regular.chain(last_of_periods);
    selected.chain(replacements.take(count)).collect()
}

/// Returns the positions in `successful` of the newest `count` backups, and of those that are
/// retained as the last backup of an hour, a day, a week or a month. `successful` is sorted from
/// newest to oldest.
fn retained_positions(
    successful: &[&ScheduledBackup],
    count: usize,
    retention: &BackupRetention,
) -> BTreeSet<usize> {
    let mut positions: BTreeSet<_> = (0..count).collect();

    // Two backups belong to the same period if their times are equal in the period's format.
    let periods = [
        (retention.hourly, "%Y-%m-%d %H"),
        (retention.daily, "%Y-%m-%d"),
        (retention.weekly, "%G-%V"),
        (retention.monthly, "%Y-%m"),
    ];
    for (limit, format) in periods {
        let time = |backup: &ScheduledBackup| {
            Timestamp::from_second(backup.started_at).unwrap_or_default()
        };
        let period = |position: usize| time(successful[position]).strftime(format).to_string();
        let is_last =
            |position: &usize| *position == 0 || period(*position) != period(position - 1);

        let limit = limit.and_then(|limit| usize::try_from(limit).ok());
        let last_positions = (0..successful.len()).filter(is_last);
        positions.extend(last_positions.take(limit.unwrap_or_default()));
    }
    positions
}
