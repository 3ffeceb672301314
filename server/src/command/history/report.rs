//! The output of `metastore history`, as lines of text and as JSON. A report has either a row for
//! each version of a key, or a row for each burst of deletions.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use metastore_change_archive::format_time;
use metastore_past::{Burst, Event, Subject, Unreadable, Version, When};
use metastore_proto::printable_key;
use serde::{Serialize, Serializer};

use super::changes::Range;
use super::searched::Searched;
use crate::command::print::size;

#[derive(Serialize)]
pub(super) struct Report<R> {
    /// The number for `--history`, if the files have several histories.
    history: Option<usize>,
    /// The first and the last revision of each range that can be restored.
    revisions: Vec<[i64; 2]>,
    /// The period that the command has searched.
    pub(super) searched: Searched,
    /// The number of earlier rows that are left out because of `--limit`.
    omitted: u64,
    pub(super) items: Vec<R>,
}

impl<R: Row> Report<R> {
    pub(super) fn new(range: &Range, since_ms: Option<i64>, items: Vec<R>, omitted: u64) -> Self {
        let revisions = range.revisions.iter();
        Self {
            history: range.history,
            revisions: revisions.map(|kept| [*kept.start(), *kept.end()]).collect(),
            searched: Searched::new(range, since_ms),
            omitted,
            items,
        }
    }

    pub(super) fn text(&self) -> String {
        if self.items.is_empty() {
            return String::new();
        }
        let mut text = columns("TIME", "REVISION", "GO BACK TO", R::HEADING);
        text.extend(self.items.iter().map(line));
        text
    }

    /// Returns notes for the user that explain what the lines cannot show.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.omitted > 0 {
            notes.push(format!(
                "{} earlier lines are left out: raise --limit, or name an earlier end with --until-time",
                self.omitted
            ));
        }

        if self.items.iter().any(|row| row.go_back_to().is_none()) {
            notes.push(
                "-: the files that were read cannot restore the state before it; an older backup \
                 may, or the next snapshot file alone"
                    .into(),
            );
        }

        if self.items.iter().any(Row::is_unreadable) {
            notes.push(
                "an object that is encrypted or in an unknown format can have a deletionTimestamp \
                 from before the revision to go back to"
                    .into(),
            );
        }

        notes
    }
}

/// A line of the list. Versions and bursts have the same first three columns.
pub(super) trait Row: Serialize {
    /// The heading of the last column.
    const HEADING: &str;
    /// The message for an empty list.
    const NOTHING_FOUND: &str;

    fn time(&self) -> &Time;
    fn revision(&self) -> i64;
    /// Returns the revision before the change, or `None` if the files cannot restore it.
    fn go_back_to(&self) -> Option<i64>;
    /// Returns whether a value was encrypted or had an unknown format.
    fn is_unreadable(&self) -> bool;
    /// Returns the text of the last column.
    fn describe(&self) -> String;
}

fn line(row: &impl Row) -> String {
    let time = match row.time() {
        Time::At(time) => time.clone(),
        Time::Before(time) => format!("<{time}"),
        Time::Unknown => "unknown".to_owned(),
    };
    let go_back_to = row.go_back_to().map_or("-".to_owned(), |it| it.to_string());
    columns(
        &time,
        &row.revision().to_string(),
        &go_back_to,
        &row.describe(),
    )
}

fn columns(time: &str, revision: &str, go_back_to: &str, text: &str) -> String {
    format!("{time:21} {revision:>10}  {go_back_to:>10}  {text}\n")
}

/// The time of a change. It has whole seconds, because the archive does not know it more exactly.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Time {
    At(String),
    Before(String),
    #[serde(untagged)]
    Unknown,
}

impl From<When> for Time {
    fn from(when: When) -> Self {
        match when {
            When::At(time) => Self::At(format_time(time / 1000 * 1000)),
            // An upper bound is rounded up, so that it stays true.
            When::Before(time) => Self::Before(format_time(time.saturating_add(999) / 1000 * 1000)),
            When::Unknown => Self::Unknown,
        }
    }
}

fn name_of(unreadable: Unreadable) -> &'static str {
    match unreadable {
        Unreadable::Encrypted => "encrypted",
        Unreadable::UnknownFormat => "unknown format",
    }
}

/// One version of the key of `--key`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct VersionRow {
    time: Time,
    revision: i64,
    go_back_to: Option<i64>,
    event: &'static str,
    /// The lease of this version, or 0 if it has none.
    lease: i64,
    value_bytes: Option<usize>,
    /// Why the value, as an object of Kubernetes, could not be decoded.
    unreadable: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "base64")]
    value: Option<Vec<u8>>,
}

fn base64<S: Serializer>(value: &Option<Vec<u8>>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(value.as_deref().unwrap_or_default()))
}

impl VersionRow {
    pub(super) fn new(version: Version, range: &Range) -> Self {
        Self {
            time: version.time.into(),
            revision: version.revision,
            go_back_to: range.restorable(version.revision_before),
            event: match version.event {
                Event::Created => "created",
                Event::Changed => "changed",
                // An object of Kubernetes is marked when it is written with a `deletionTimestamp`.
                Event::Marked => "marked",
                Event::Deleted => "deleted",
            },
            lease: version.lease,
            value_bytes: (version.event != Event::Deleted).then_some(version.value_bytes),
            unreadable: version.unreadable.map(name_of),
            value: version.value,
        }
    }
}

impl Row for VersionRow {
    const HEADING: &str = "CHANGE";
    const NOTHING_FOUND: &str = "found no version of this key in the span that was searched";

    fn time(&self) -> &Time {
        &self.time
    }

    fn revision(&self) -> i64 {
        self.revision
    }

    fn go_back_to(&self) -> Option<i64> {
        self.go_back_to
    }

    fn is_unreadable(&self) -> bool {
        self.unreadable.is_some()
    }

    fn describe(&self) -> String {
        let mut parts = vec![self.event.to_owned()];
        parts.extend(self.value_bytes.map(|bytes| size(bytes as u64)));
        if self.lease != 0 {
            parts.push(format!("lease {:016x}", self.lease));
        }
        parts.extend(self.unreadable.map(str::to_owned));

        match &self.value {
            Some(value) => format!("{}: {}", parts.join(", "), printable_key(value)),
            None => parts.join(", "),
        }
    }
}

/// One burst of deletions, for `--deleted`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct BurstRow {
    time: Time,
    last_time: Time,
    revision: i64,
    last_revision: i64,
    go_back_to: Option<i64>,
    kind: &'static str,
    /// The namespace, or the name of the CustomResourceDefinition, if the burst has one.
    name: Option<String>,
    /// The number of deletions.
    keys: u64,
    /// The longest common prefix of the deleted keys. If there is only one key, it is that key.
    prefix: String,
    /// The number of deleted objects for each resource of Kubernetes.
    resources: BTreeMap<String, u64>,
    /// The resources whose values could not be decoded, each with the reason.
    unreadable: BTreeMap<String, &'static str>,
    #[serde(skip)]
    subject: Subject,
}

impl BurstRow {
    pub(super) fn new(burst: Burst, range: &Range) -> Self {
        let (kind, name) = match burst.subject.clone() {
            Subject::Keys => ("keys", None),
            Subject::Objects(namespace) => ("objects", namespace),
            Subject::Namespace(name) => ("namespace", Some(name)),
            Subject::Definition(name) => ("customresourcedefinition", Some(name)),
        };

        let go_back_to = range.restorable(burst.revision_before());
        let unreadable = burst.unreadable.into_iter();
        Self {
            time: burst.began.into(),
            last_time: burst.ended.into(),
            revision: burst.first_revision,
            last_revision: burst.last_revision,
            go_back_to,
            kind,
            name,
            keys: burst.keys,
            prefix: printable_key(&burst.prefix),
            resources: burst.resources,
            unreadable: unreadable.map(|(name, why)| (name, name_of(why))).collect(),
            subject: burst.subject,
        }
    }

    fn describe_resources(&self) -> String {
        let counts = self.resources.iter().map(|(resource, count)| {
            let note = self.unreadable.get(resource);
            let note = note.map(|cause| format!(" ({cause})")).unwrap_or_default();
            format!("{count} {resource}{note}")
        });
        Vec::from_iter(counts).join(", ")
    }
}

impl Row for BurstRow {
    const HEADING: &str = "DELETED";
    const NOTHING_FOUND: &str = "found no such deletion in the span that was searched";

    fn time(&self) -> &Time {
        &self.time
    }

    fn revision(&self) -> i64 {
        self.revision
    }

    fn go_back_to(&self) -> Option<i64> {
        self.go_back_to
    }

    fn is_unreadable(&self) -> bool {
        !self.unreadable.is_empty()
    }

    fn describe(&self) -> String {
        let mut text = match &self.subject {
            Subject::Keys if self.keys == 1 => return format!("the key {}", self.prefix),
            Subject::Keys => {
                return format!("{} keys with the prefix \"{}\"", self.keys, self.prefix);
            }
            Subject::Objects(None) => "cluster-wide".to_owned(),
            Subject::Objects(Some(namespace)) => format!("in {namespace}"),
            Subject::Namespace(name) => format!("the namespace {name}"),
            Subject::Definition(name) => format!("the definition {name}"),
        };
        text += &format!(": {}", self.describe_resources());

        // The names in the text are parts of keys, so they can contain any byte.
        let text = printable_key(text.as_bytes());
        match self.keys {
            1 => format!("{text}, {}", self.prefix),
            _ => text,
        }
    }
}
