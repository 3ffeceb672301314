//! Collects the metrics of a whole member when `/metrics` is requested: first those of its parts,
//! and then those that describe its status in the cluster.

use std::sync::atomic::Ordering;

use metastore_metrics::{Collect, Scrape, report};
use metastore_proto::etcdserverpb::AlarmType;

use crate::node::Node;
use crate::usage;

impl Collect for Node {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        self.inner.metrics.collect_metrics(scrape);
        self.inner.raft.collect_metrics(scrape);
        self.inner.store.collect_metrics(scrape);
        self.inner.watchable.collect_metrics(scrape);
        self.inner.quota.collect_metrics(scrape);

        // A member that is still catching up can have keys before it has the entry that enables
        // authentication. So it assumes that authentication may be enabled.
        let may_have_auth =
            !self.inner.was_ready.load(Ordering::Relaxed) || self.view().is_auth_enabled();
        let policy = &self.inner.label_policy;
        usage::report_groups(
            self.store(),
            self.watchable(),
            policy,
            may_have_auth,
            scrape,
        );

        let status = self.status();
        let members = self.view().members();
        let indexes = self.reported_indexes(&status);
        let local_id = status.member_id.get();
        let hex = |id: u64| format!("{id:x}");
        // The type `None` selects the alarms of all types.
        let alarms = self.view().alarms(AlarmType::None).into_iter();
        let alarms = alarms.map(|alarm| [alarm.alarm().as_str_name().into(), hex(alarm.member_id)]);
        // As in etcd, a current member is reported with 1, and a removed one with 0.
        let current = members.iter().map(|member| (member.id, true));
        let known = current.chain(members.removed().map(|id| (id, false)));
        let known = known.map(|(id, is_current)| ([local_id, id].map(hex), is_current));

        report! { scrape,
            Gauge "etcd_server_id" ["server_id"] = [([hex(local_id)], true)], "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.";
            Gauge "etcd_server_version" ["server_version"] = [([&self.versions().server], true)], "Which version is running. 1 for 'server_version' label with current version.";
            Gauge "etcd_cluster_version" ["cluster_version"] = self.short_cluster_version().map(|version| ([version], true)), "Which version is running. 1 for 'cluster_version' label with current cluster version";
            Gauge "etcd_server_has_leader" = status.has_leader(), "Whether or not a leader exists. 1 is existence, 0 is not.";
            Gauge "etcd_server_is_leader" = status.is_leader(), "Whether or not this member is a leader. 1 if is, 0 otherwise.";
            Gauge "etcd_server_is_learner" = status.is_learner, "Whether or not this member is a learner. 1 if is, 0 otherwise.";
            Gauge "etcd_server_proposals_committed_total" = indexes.committed, "The total number of consensus proposals committed.";
            Gauge "etcd_server_proposals_applied_total" = indexes.applied, "The total number of consensus proposals applied.";
            Gauge "etcd_server_quota_backend_bytes" = self.limits().reported_quota(), "Current backend storage quota size in bytes.";
            Gauge "etcd_network_known_peers" ["Local", "Remote"] = known, "The current number of known peers.";
            Gauge "etcd_debugging_server_alarms" ["alarm_type", "server_id"] = alarms.map(|labels| (labels, true)), "Alarms for every member in cluster. 1 for 'server_id' label with current ID. 2 for 'alarm_type' label with type of this alarm";
            Gauge "etcd_debugging_auth_revision" = self.view().auth().revision(), "The current revision of auth store.";
            Gauge "metastore_server_version" ["server_version"] = [([env!("CARGO_PKG_VERSION")], true)], "1 for 'server_version' label with the version of MetaStore.";
            Gauge "metastore_raft_committed_index" = status.committed_index, "Index of the last entry of the raft log that is known to be committed.";
            Gauge "metastore_raft_applied_index" = status.applied_index, "Index of the last applied entry of the raft log.";
        }
    }
}
