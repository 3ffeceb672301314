//! Logs the problems of the backups that last until an administrator acts: failed reads and writes,
//! and backups that are kept beyond the limits.
//!
//! The thread of the backups meets such a problem again every second, so each message is throttled.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use metastore_change_archive::{FailedSide, Failure};
use metastore_throttle::Throttle;

use crate::directory::BackupDirectory;
use crate::layout::Name;
use crate::retention::{Exception, LastCopy, Spared};
use crate::source::{Source, Terms};

pub(crate) const LOG_INTERVAL: Duration = Duration::from_secs(60);
const SPARED_LOG_INTERVAL: Duration = Duration::from_secs(600);

/// Counts each error in the metrics, and logs at most one error of each kind per `LOG_INTERVAL`.
pub(crate) struct ErrorLog {
    failed_read: Throttle,
    failed_write: Throttle,
    unusable_directory: Throttle,
}

impl Default for ErrorLog {
    fn default() -> Self {
        Self {
            failed_read: Throttle::new(LOG_INTERVAL),
            failed_write: Throttle::new(LOG_INTERVAL),
            unusable_directory: Throttle::new(LOG_INTERVAL),
        }
    }
}

impl ErrorLog {
    pub(crate) fn report(&mut self, source: &dyn Source, failure: &Failure) {
        source.count_error();

        let terms = source.terms();
        let (throttle, action) = match failure.side {
            FailedSide::Source => (&mut self.failed_read, format!("read from {}", terms.store)),
            FailedSide::Files => (
                &mut self.failed_write,
                format!("write to {}", terms.directory),
            ),
        };
        if throttle.try_pass(Instant::now()) {
            tracing::warn!(error = failure.message, "failed to {action}; retrying");
        }
    }

    pub(crate) fn report_unusable(&mut self, source: &dyn Source, directory: &Path, error: &str) {
        source.count_error();
        if self.unusable_directory.try_pass(Instant::now()) {
            let Terms {
                directory: flag,
                process,
                ..
            } = source.terms();
            tracing::error!(
                directory = %directory.display(),
                error,
                "failed to write to {flag}, so this {process} takes no backups; create the \
                 directory and let the {process}'s user write to it (under systemd, also list it in \
                 ReadWritePaths=), or name another one"
            );
        }
    }
}

/// Logs the backups that the retention keeps although they exceed a limit.
#[derive(Default)]
pub(crate) struct SparedLog {
    throttles: BTreeMap<(Name, Exception), Throttle>,
}

impl SparedLog {
    pub(crate) fn report(&mut self, terms: &Terms, directory: &BackupDirectory, spared: &[Spared]) {
        self.throttles
            .retain(|(name, _), _| directory.backups.contains_key(name));

        for Spared { name, exception } in spared {
            let entry = self.throttles.entry((*name, *exception));
            let throttle = entry.or_insert_with(|| Throttle::new(SPARED_LOG_INTERVAL));
            if throttle.try_pass(Instant::now()) {
                let files = directory.backup(*name).snapshot.with_extension("*");
                tracing::warn!(files = %files.display(), "{}", describe(terms.store, *exception));
            }
        }
    }
}

/// Returns the message that tells the administrator why a backup is kept beyond the limits.
fn describe(store: &str, exception: Exception) -> String {
    let Exception::LastCopy(last_copy) = exception else {
        return "keeping a backup beyond the limits while a command reads it".to_owned();
    };
    let cause = match last_copy {
        LastCopy::Damage => format!("{store} reports damage, or does not respond"),
        LastCopy::Lost => format!("it has changes that {store} has lost"),
        LastCopy::Fallback => "a later one that is kept is damaged".to_owned(),
        LastCopy::Replaced => format!("{store} was restored or recovered after it"),
        LastCopy::Unconfirmed => format!("{store}'s data is not known to continue it"),
    };
    format!(
        "keeping a backup beyond the limits, because {cause}, so it may be the last good copy; \
         restore it, or move its files to another disk, or delete them if you do not need it"
    )
}
