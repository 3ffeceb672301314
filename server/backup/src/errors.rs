//! Reports conditions that last until an administrator acts.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use metastore_node::Node;

use crate::directory::BackupDirectory;
use crate::layout::Name;
use crate::retention::{Exception, LastCopy, Spared};

const LOG_INTERVAL: Duration = Duration::from_secs(60);
const SPARED_LOG_INTERVAL: Duration = Duration::from_secs(600);

/// Counts each error, and logs one of each kind in a while.
#[derive(Default)]
pub(crate) struct ErrorLog {
    failed_write: Throttle,
    unusable_directory: Throttle,
}

impl ErrorLog {
    pub(crate) fn report(&mut self, node: &Node, error: &str) {
        node.metrics().count_backup_error();
        if self.failed_write.try_pass(LOG_INTERVAL) {
            tracing::warn!(error, "failed to write to --backup-dir; retrying");
        }
    }

    pub(crate) fn report_unusable(&mut self, node: &Node, directory: &Path, error: &str) {
        node.metrics().count_backup_error();
        if self.unusable_directory.try_pass(LOG_INTERVAL) {
            tracing::error!(
                directory = %directory.display(),
                error,
                "failed to write to --backup-dir, so this member takes no backups; create the \
                 directory and let the member's user write to it (under systemd, also list it in \
                 ReadWritePaths=), or name another one"
            );
        }
    }
}

/// Logs the backups that stay although they are in the way.
#[derive(Default)]
pub(crate) struct SparedLog {
    throttles: BTreeMap<(Name, Exception), Throttle>,
}

impl SparedLog {
    pub(crate) fn report(&mut self, directory: &BackupDirectory, spared: &[Spared]) {
        self.throttles
            .retain(|(name, _), _| directory.backups.contains_key(name));
        for Spared { name, exception } in spared {
            let throttle = self.throttles.entry((*name, *exception)).or_default();
            if throttle.try_pass(SPARED_LOG_INTERVAL) {
                let files = directory.backup(*name).snapshot.with_extension("*");
                tracing::warn!(files = %files.display(), "{}", describe(*exception));
            }
        }
    }
}

fn describe(exception: Exception) -> String {
    let Exception::LastCopy(last_copy) = exception else {
        return "keeping a backup beyond the limits while a command reads it".to_owned();
    };
    let cause = match last_copy {
        LastCopy::Damage => "this member reports damage",
        LastCopy::Lost => "it has changes that this member has lost",
        LastCopy::Fallback => "a later one that is kept is damaged",
        LastCopy::Replaced => "this member was restored or recovered after it",
        LastCopy::Unconfirmed => "this member's data is not known to continue it",
    };
    format!(
        "keeping a backup beyond the limits, because {cause}, so it may be the last good copy; \
         restore it, or move its files to another disk, or delete them if you do not need it"
    )
}

#[derive(Default)]
struct Throttle {
    last_passed: Option<Instant>,
}

impl Throttle {
    /// Returns true at most once in each interval.
    fn try_pass(&mut self, interval: Duration) -> bool {
        if self.last_passed.is_some_and(|at| at.elapsed() < interval) {
            return false;
        }
        self.last_passed = Some(Instant::now());
        true
    }
}
