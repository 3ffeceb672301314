//! Writes the configuration to the log as one line when a member starts, like `print` in etcd's
//! `server/embed/etcd.go`.

use metastore_transport::url::{redact_passwords, to_strings};

use super::{Config, Discovery, Listen};
use crate::duration::GoDuration;
use crate::logging::DeferredEvent;
use crate::version;

impl Config {
    /// Logs the configuration. `member_initialized` says whether the data directory already
    /// contains a member.
    pub fn log_start(&self, member_initialized: bool) {
        let Listen {
            peer,
            client,
            client_http,
            metrics,
            ..
        } = &self.listen;
        let location = &self.data.location;
        let wal_dir = location.log_directory.clone().unwrap_or_default();
        let discovery = self.cluster.discovery.as_ref();
        let quota = self
            .limits
            .quota_backend_bytes
            .map_or(-1, |quota| i64::try_from(quota).unwrap_or(i64::MAX));

        DeferredEvent::info("starting a MetaStore member")
            .with("metastore-version", version::METASTORE)
            .with("etcd-version", version::ETCD)
            .with("member-initialized", member_initialized)
            .with("name", self.name.as_str())
            .with("data-dir", location.directory.display().to_string())
            .with("wal-dir", wal_dir.display().to_string())
            .with("storage-engine", location.engine.name())
            .with("fsync", self.raft.fsync)
            .with("force-new-cluster", self.cluster.force_new)
            .with("heartbeat-interval", text(self.raft.heartbeat))
            .with("election-timeout", text(self.raft.election))
            .with("initial-election-tick-advance", self.raft.early_election)
            .with("pre-vote", self.raft.pre_vote)
            .with(
                "initial-advertise-peer-urls",
                to_strings(&self.advertise.peer),
            )
            .with("listen-peer-urls", to_strings(peer))
            .with("advertise-client-urls", to_strings(&self.advertise.client))
            .with("listen-client-urls", to_strings(client))
            .with("listen-client-http-urls", to_strings(client_http))
            .with("listen-metrics-urls", to_strings(metrics))
            .with("initial-cluster", redact_passwords(&self.cluster.initial))
            .with("initial-cluster-token", self.cluster.token.as_str())
            .with("discovery", discovery.map_or("none", Discovery::name))
            .with("quota-backend-bytes", quota)
            .with("max-request-bytes", self.limits.max_request_bytes)
            .with("max-concurrent-streams", self.limits.max_concurrent_streams)
            .with("feature-gates", self.features.to_string())
            .log();
    }
}

/// Formats a duration as Go does.
fn text(duration: std::time::Duration) -> String {
    GoDuration(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)).to_string()
}
