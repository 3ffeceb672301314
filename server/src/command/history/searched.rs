//! Describes the period that `metastore history` has searched. The command prints this last, so
//! that the user does not conclude from an empty list that nothing has happened at other times.

use metastore_change_archive::{FIRST_REVISION, ReachedTime, format_time};
use serde::Serialize;

use super::changes::{Beginning, Range};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Searched {
    /// The first time that was searched. It is `None` if only revisions are known, as for a
    /// snapshot file.
    from: Option<String>,
    until: Option<String>,
    /// The number of earlier backups that were not read.
    older_backups: usize,
    /// The sentence for the user.
    #[serde(skip)]
    pub(super) text: String,
}

impl Searched {
    /// `since_ms` is the time before which the user wants nothing listed.
    pub(super) fn new(range: &Range, since_ms: Option<i64>) -> Self {
        let (from_ms, older_backups) = match range.beginning {
            Beginning::Snapshot { .. } => (since_ms, 0),
            // `start.time_ms` is the first confirmed time of the backups that were read. The search
            // begins then or at `--since`, whichever is later.
            Beginning::Backup(start) => (since_ms.max(start.time_ms), start.older_backups),
        };
        let from = from_ms.map(format_second);
        let until = match range.end {
            ReachedTime::At(time) => Some(format_second(time)),
            ReachedTime::Before(_) | ReachedTime::Unknown => None,
        };

        let mut text = "searched the changes".to_owned();
        match (&from, range.revisions.first()) {
            (Some(from), _) => text += &format!(" from {from}"),
            (None, Some(first)) => text += &format!(" from revision {}", first.start()),
            (None, None) => {}
        }
        if let Some(until) = &until {
            text += &format!(" until {until},");
        }
        text += &format!(" up to revision {}", range.last_revision());
        if range.revisions.len() > 1 {
            text += ", except those that no archive has";
        }
        if let Some(earlier) = describe_earlier(range.beginning, from_ms) {
            text += &format!("; {earlier}");
        }

        if let ReachedTime::At(end_ms) = range.end
            && since_ms.is_some_and(|since| since > end_ms)
        {
            let end = format_second(end_ms);
            text = format!("searched NOTHING: --since is after {end}, where the backups end");
        }

        Self {
            from,
            until,
            older_backups,
            text,
        }
    }
}

/// Returns a text that says how to search the time before `from_ms`, or why that is not possible.
/// Returns `None` if the store had no earlier changes.
fn describe_earlier(beginning: Beginning, from_ms: Option<i64>) -> Option<String> {
    let start = match beginning {
        Beginning::Snapshot { oldest_revision } if oldest_revision == FIRST_REVISION => {
            return None;
        }
        Beginning::Snapshot { oldest_revision } => {
            return Some(format!(
                "the snapshot lacks the changes before revision {oldest_revision}, which are compacted"
            ));
        }
        Beginning::Backup(start) => start,
    };

    // `oldest_time_ms` is the first confirmed time of all backups of this history, including those
    // that were not read.
    let oldest_ms = start.oldest_time_ms.unwrap_or_default();
    let has_earlier_times = start.oldest_time_ms.is_some() && Some(oldest_ms) < from_ms;
    if start.older_backups == 0 && !has_earlier_times {
        return Some("no intact backup of this history begins earlier".to_owned());
    }
    Some(format!(
        "earlier ones were NOT searched: name an earlier time with --since, or search all backups \
         with --since {}",
        format_second(oldest_ms)
    ))
}

fn format_second(time_ms: i64) -> String {
    format_time(time_ms / 1000 * 1000)
}
