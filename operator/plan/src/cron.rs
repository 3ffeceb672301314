//! Evaluates cron schedules, which have the syntax of a CronJob and are in UTC by default. The
//! operator uses them for the schedules of backups and for scheduled defragmentations. All times
//! are Unix times.

use cronexpr::{FallbackTimezoneOption, MakeTimestamp, ParseOptions};
use k8s_openapi::jiff::SignedDuration;

/// Seconds after which a missed time is skipped: a job for the night should not start in the
/// morning.
const STARTING_DEADLINE_SECONDS: i64 = 3600;
/// Expected maximum duration of a scheduled job, in seconds.
const RUN_ALLOWANCE_SECONDS: i64 = 3600;
/// Shortest interval of `@every`, in seconds. A shorter one is impossible, because backups are
/// named after their minute.
const MIN_INTERVAL_SECONDS: i64 = 60;
/// The descriptors that stand for an expression.
const DESCRIPTORS: [(&str, &str); 7] = [
    ("@hourly", "0 * * * *"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@weekly", "0 0 * * 0"),
    ("@monthly", "0 0 1 * *"),
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
];

/// Returns whether a scheduled time has passed since the last run at `last`, and is not too long
/// ago to be made up for. An invalid schedule is never due (see [`schedule_error`]).
pub fn is_due(schedule: &str, last: Option<i64>, now: i64) -> bool {
    let since = last.unwrap_or(0).max(now - STARTING_DEADLINE_SECONDS);
    next(schedule, since).is_ok_and(|next| next <= now)
}

/// Returns the first scheduled time after another time.
///
/// # Errors
///
/// The schedule is invalid, or names a day that does not exist.
pub fn next(schedule: &str, after: i64) -> Result<i64, String> {
    let schedule = schedule.trim();
    if let Some(interval) = schedule.strip_prefix("@every ") {
        return next_multiple(interval.trim(), after);
    }

    next_time(&expression(schedule)?, after).map_err(|error| {
        // The library's message includes an arrow that points into the schedule, which only helps
        // in a terminal.
        let message = error.to_string();
        let reason = message.lines().last().unwrap_or_default();
        reason.trim_start_matches([' ', '^']).to_owned()
    })
}

/// Returns the time by which a job that last succeeded at `last` must succeed again: one run may
/// fail, and the next one has an hour. `None` for an invalid schedule.
pub fn deadline(schedule: &str, last: i64) -> Option<i64> {
    let first = next(schedule, last).ok()?;
    let second = next(schedule, first).ok()?;
    Some(second + RUN_ALLOWANCE_SECONDS)
}

/// Returns why a schedule is invalid, if it is.
pub fn schedule_error(schedule: &str) -> Option<String> {
    next(schedule, 0).err()
}

/// Returns the next time of an `@every` schedule. Intervals are counted from the Unix epoch, so
/// that the times do not depend on when a job ran.
fn next_multiple(interval: &str, after: i64) -> Result<i64, String> {
    let duration = interval.parse::<SignedDuration>().ok();
    let seconds = duration.map(|duration| duration.as_secs());
    let seconds = seconds.filter(|seconds| *seconds >= MIN_INTERVAL_SECONDS);
    let seconds = seconds.filter(|seconds| i32::try_from(*seconds).is_ok());
    let seconds = seconds.ok_or("@every needs a duration of a minute or more, such as 1h30m")?;
    Ok(after - after.rem_euclid(seconds) + seconds)
}

/// Returns a schedule as the library expects it: without a descriptor, with names in upper case,
/// and with `*` for `?`.
fn expression(schedule: &str) -> Result<String, String> {
    if schedule.starts_with('@') {
        let known = DESCRIPTORS.iter().find(|(name, _)| *name == schedule);
        let names = DESCRIPTORS.map(|(name, _)| name).join(", ");
        let expression = known.map(|(_, expression)| (*expression).to_owned());
        return expression
            .ok_or_else(|| format!("the descriptors are {names} and @every <duration>"));
    }

    let mut fields: Vec<_> = schedule.split_whitespace().map(str::to_owned).collect();
    // Only the first five fields are changed, because a time zone may follow them.
    for field in fields.iter_mut().take(5) {
        *field = field.to_ascii_uppercase().replace('?', "*");
    }
    Ok(fields.join(" "))
}

fn next_time(schedule: &str, after: i64) -> Result<i64, cronexpr::Error> {
    let mut options = ParseOptions::default();
    options.fallback_timezone_option = FallbackTimezoneOption::UTC;
    let times = cronexpr::parse_crontab_with(schedule, options)?;
    let next = times.find_next(MakeTimestamp::from_second(after)?)?;
    Ok(next.timestamp().as_second())
}
