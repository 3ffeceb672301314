//! The metrics of `metastore backup`. The first three have the same names as those of a member with
//! `--backup-dir`.

use metastore_metrics::metrics;

metrics! {
    pub struct ClusterMetrics {
        lag: Gauge = "metastore_backup_lag_seconds", "Time since the backups were last up to date.";
        bytes: Gauge = "metastore_backup_bytes", "Disk space of the backups.";
        errors: Counter = "metastore_backup_errors_total", "Failed attempts to save a snapshot or changes.";
        verified: Counter = "metastore_backup_verified_total", "Backups that --verify has restored with the hash of the cluster.";
        unverified: Counter = "metastore_backup_unverified_total", "Finished backups for which --verify has failed or was not possible.";
    }
}
