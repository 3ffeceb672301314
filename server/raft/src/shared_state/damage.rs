//! What a running member knows about damage of its files. The scrub and each task that meets
//! corruption record it here, and the rest of the member reads it or waits for it.

use std::collections::BTreeMap;
use std::fmt;

use metastore_proto::{Damage, Severity};
use tokio::sync::watch;

/// The cause of each severity that applies to this member.
#[derive(Default)]
pub(crate) struct DamageState(watch::Sender<BTreeMap<Severity, String>>);

impl DamageState {
    /// Records and logs damage, unless the member has damage of this severity already.
    pub(crate) fn set(&self, severity: Severity, cause: &dyn fmt::Display) {
        let is_new = self.0.send_if_modified(|causes| {
            if causes.contains_key(&severity) {
                return false;
            }
            causes.insert(severity, cause.to_string());
            true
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
