//! Computes the countdown of each stranded member: for how long it has been unable to run on its
//! node, and at which time its volume is deleted
//! (docs/decisions/0088-deadlines-count-observed-time.md). Each reconcile pass writes the
//! countdowns into the cluster's status, and the next pass continues from there. Times are Unix
//! times.
//!
//! The countdown measures a *delay*, which `stranded.rs` derives from the spec and from the cause
//! for which the member is stranded. The delay starts when the operator first sees that cause. It
//! pauses as long as there is no quorum, and starts from the beginning after an outage of the API
//! server. No volume is given up before the time that the status has announced.

use std::collections::BTreeMap;

use k8s_openapi::jiff::Timestamp;

use crate::members::stranded::Stranded;
use crate::{Countdown, ObservedCluster, Ordinal};

/// Minimum seconds between the announcement of a deletion and its time.
const MIN_NOTICE_SECONDS: i64 = 10;

/// Returns the countdowns that this reconcile pass writes into the status. They are the same as
/// before unless something has happened.
pub fn countdowns(observed: &ObservedCluster) -> BTreeMap<Ordinal, Countdown> {
    let ordinals = observed.claims.keys();
    ordinals
        .filter_map(|ordinal| Some((*ordinal, countdown(observed, *ordinal)?)))
        .collect()
}

/// Returns the deletions that this pass announces or moves to another time. Each has the text of
/// the event that tells the user.
pub fn announcements(observed: &ObservedCluster) -> BTreeMap<Ordinal, String> {
    let announcement = |ordinal: &Ordinal| {
        let time = deletion_time(observed, *ordinal)?;
        if announced_time(observed, *ordinal) == Some(time) {
            return None;
        }
        let stranded = Stranded::find(observed, *ordinal)?;
        let deletion = deletion_message(observed, *ordinal, time);
        Some((*ordinal, format!("{}: {deletion}", stranded.fact())))
    };
    observed.claims.keys().filter_map(announcement).collect()
}

/// Returns the time from which the volume of an ordinal may be deleted; `None` while it is kept.
pub(crate) fn deletion_time(observed: &ObservedCluster, ordinal: Ordinal) -> Option<i64> {
    countdown(observed, ordinal)?.delete_at
}

/// Returns whether the volume of an ordinal may be deleted now: the time that the status has
/// announced is still valid, and has come.
pub(crate) fn is_due(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    let announced = announced_time(observed, ordinal);
    announced.is_some_and(|time| time <= observed.maintenance.now)
        && announced == deletion_time(observed, ordinal)
}

pub(crate) fn deletion_message(observed: &ObservedCluster, ordinal: Ordinal, time: i64) -> String {
    let time = Timestamp::from_second(time).unwrap_or_default();
    format!(
        "if that lasts, the claim data-{} and its volume are deleted at {}, or as soon as it is its turn, and the member is rebuilt",
        observed.name_of(ordinal),
        time.strftime("%Y-%m-%d %H:%M:%S UTC"),
    )
}

fn announced_time(observed: &ObservedCluster, ordinal: Ordinal) -> Option<i64> {
    recorded(observed, ordinal)?.delete_at
}

/// Returns the countdown that the status has for an ordinal, unless it is about a former claim.
fn recorded(observed: &ObservedCluster, ordinal: Ordinal) -> Option<&Countdown> {
    let claim = observed.claims.get(&ordinal)?;
    let recorded = observed.record.countdowns.get(&ordinal)?;
    if recorded.claim != claim.uid {
        return None;
    }
    Some(recorded)
}

/// Returns the countdown of an ordinal as it is now; `None` if it has none.
fn countdown(observed: &ObservedCluster, ordinal: Ordinal) -> Option<Countdown> {
    let recorded = recorded(observed, ordinal);
    // Without a pod the countdown pauses. The StatefulSet is about to create the next pod, which
    // shows whether the cause remains.
    if !observed.pods.contains_key(&ordinal) {
        return Some(paused(observed, recorded?));
    }

    let stranded = Stranded::find(observed, ordinal)?;
    // A member that responds although its node seems unusable has no countdown.
    if stranded.responds() {
        return None;
    }
    // Without a quorum a countdown pauses, and no new one starts.
    if observed.members.is_none() {
        let recorded = recorded.filter(|recorded| recorded.cause == stranded.cause)?;
        return Some(paused(observed, recorded));
    }

    let now = observed.maintenance.now;
    let since = match recorded {
        // The member is removed already, so even another cause does not start the delay again. That
        // would only delay its successor.
        Some(recorded) if stranded.member().is_none() => recorded.since,
        Some(recorded) if recorded.cause == stranded.cause => {
            // The start moves forward by the length of a pause, so that the pause does not count.
            // It is not before `observed_since`, the end of the last outage of the API server.
            let pause = recorded.paused_at.map_or(0, |paused_at| now - paused_at);
            let resumed = (recorded.since + pause.max(0)).min(now);
            resumed.max(observed.maintenance.observed_since)
        }
        _ => now,
    };

    let announced = recorded.and_then(|recorded| recorded.delete_at);
    let delete_at = stranded
        .delay()
        .map(|delay| with_notice(since + delay, announced, now));
    Some(Countdown {
        claim: observed.claims.get(&ordinal)?.uid.clone(),
        cause: stranded.cause,
        since,
        paused_at: None,
        delete_at,
    })
}

/// Returns a recorded countdown in its paused state, in which no deletion is announced.
fn paused(observed: &ObservedCluster, recorded: &Countdown) -> Countdown {
    let paused_at = recorded.paused_at.unwrap_or(observed.maintenance.now);
    // A pause must not hide that the delay has started again after an outage of the API server.
    let restarted = observed.maintenance.observed_since.min(paused_at);
    Countdown {
        since: recorded.since.max(restarted),
        paused_at: Some(paused_at),
        delete_at: None,
        ..recorded.clone()
    }
}

/// Returns the time of a deletion whose delay ends at `end`. That time is at least
/// [`MIN_NOTICE_SECONDS`] after its announcement. A time that is `announced` already remains,
/// unless it is too early or needlessly late.
fn with_notice(end: i64, announced: Option<i64>, now: i64) -> i64 {
    let if_announced_now = end.max(now + MIN_NOTICE_SECONDS);
    match announced {
        Some(time) if (end..=if_announced_now).contains(&time) => time,
        _ => if_announced_now,
    }
}
