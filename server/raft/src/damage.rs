//! What a running member knows about damage of its files (docs/decisions/0075-damage-while-running.md).

use std::collections::BTreeMap;
use std::fmt;

use tokio::sync::watch;

/// What damage means for a member. The numbers are those of Hello responses and of the metric.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    #[default]
    Intact = 0,
    /// The member is about to replace the damaged file. From here on it avoids leadership.
    Repairing = 1,
    /// Some reads fail. From here on the member is not ready.
    Corrupt = 2,
    /// The member applies no entries and serves no keys. It still votes and stores the log.
    Halted = 3,
    /// The files were deleted, moved or replaced. The member takes no part in raft.
    Gone = 4,
}

/// Damage and its cause. Its text says what to do; the operator depends on the part before the cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    pub severity: Severity,
    pub cause: String,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (fact, advice) = self.severity.describe();
        write!(f, "metastore: {fact}: {}; {advice}", self.cause)
    }
}

impl Severity {
    /// Returns the fact, and what follows from it.
    fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::Intact => (
                "data files are intact",
                "the damaged file is no longer in use",
            ),
            Self::Repairing => (
                "a data file is damaged",
                "this member has its content, and replaces it; check the disk",
            ),
            Self::Corrupt => (
                "data files are damaged",
                "this member still votes: replace it, or restore a backup if no other member is intact",
            ),
            Self::Halted => (
                "data files are damaged",
                "this member applies no more entries, but still votes: replace it, or restore a backup if no other member is intact",
            ),
            Self::Gone => (
                "data files are gone",
                "this member no longer votes or accepts writes: replace it if the others have a quorum; otherwise run \
                 `etcdctl snapshot save` against it before you stop it, and restore that file",
            ),
        }
    }
}

/// The cause of each severity that applies to this member.
#[derive(Default)]
pub(crate) struct DamageState(watch::Sender<BTreeMap<Severity, String>>);

impl DamageState {
    /// Records and logs damage, unless the member has damage of this severity.
    pub(crate) fn set(&self, severity: Severity, cause: &dyn fmt::Display) {
        let is_new = self.0.send_if_modified(|causes| {
            !causes.contains_key(&severity) && causes.insert(severity, cause.to_string()).is_none()
        });
        if is_new {
            let (fact, advice) = self.severity().describe();
            tracing::error!(error = %cause, "{fact}; {advice}");
        }
    }

    pub(crate) fn clear(&self, severity: Severity) {
        let was_set = self
            .0
            .send_if_modified(|causes| causes.remove(&severity).is_some());
        if was_set && self.severity() == Severity::Intact {
            let (fact, reason) = Severity::Intact.describe();
            tracing::info!("{fact}; {reason}");
        }
    }

    pub(crate) fn severity(&self) -> Severity {
        worst_severity(&self.0.borrow())
    }

    pub(crate) fn is_halted(&self) -> bool {
        self.severity() >= Severity::Halted
    }

    pub(crate) fn worst(&self) -> Option<Damage> {
        let causes = self.0.borrow();
        causes.last_key_value().map(|(&severity, cause)| Damage {
            severity,
            cause: cause.clone(),
        })
    }

    /// Resolves when the member has damage of at least this severity.
    pub(crate) async fn wait_for(&self, severity: Severity) {
        // The sender lives in self, so the wait cannot end early.
        let _ = self
            .0
            .subscribe()
            .wait_for(|causes| worst_severity(causes) >= severity)
            .await;
    }
}

fn worst_severity(causes: &BTreeMap<Severity, String>) -> Severity {
    causes
        .last_key_value()
        .map_or(Severity::Intact, |(severity, _)| *severity)
}
