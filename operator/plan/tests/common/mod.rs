//! What the scenarios and the simulation share.

use std::collections::BTreeMap;
use std::env;

use metastore_plan::{
    BackupFile, ClusterObject, IssuerChange, MaintenanceState, ObservedCluster, RecordedState,
    Task, TemplateRevision, TlsRollout,
};

pub(crate) fn cluster(spec: &str) -> ClusterObject {
    ClusterObject {
        name: "orders".into(),
        namespace: "shop".into(),
        uid: "6f1c".into(),
        created: 0,
        generation: 1,
        default_image: "registry.example/metastore".into(),
        has_assigned_ids: false,
        template_revision: TemplateRevision::Current,
        has_enabled_auth: false,
        rollout_approval: None,
        switch_over: false,
        spec: serde_yaml::from_str(spec).unwrap(),
        tls_rollout: TlsRollout::default(),
        issuer_change: IssuerChange::default(),
    }
}

/// Returns a backup on a claim.
pub(crate) fn archive() -> BackupFile {
    BackupFile {
        file: serde_yaml::from_str("{claim: {name: backups, path: monday.db}}").unwrap(),
        search: None,
        sha256: Some("ab".into()),
        until: None,
    }
}

/// Returns the observation of a cluster of which nothing exists yet.
pub(crate) fn new_cluster(cluster: ClusterObject, template: &str) -> ObservedCluster {
    ObservedCluster {
        cluster,
        template: template.into(),
        record: RecordedState::default(),
        set: None,
        pods: BTreeMap::new(),
        claims: BTreeMap::new(),
        nodes: None,
        members: None,
        last_log_ids: BTreeMap::new(),
        requested_survivor: None,
        isolation_pod: None,
        restoration: None,
        in_place_restore: None,
        restore_jobs: Vec::new(),
        selected_backup: None,
        fenced: None,
        task: None,
        min_available: 0,
        maintenance: MaintenanceState::default(),
        conflicts: Vec::new(),
        actual_domain: None,
    }
}

pub(crate) fn new_task(request: &str) -> Task {
    let spec = format!("{{clusterName: orders, {request}}}");
    Task::new(serde_yaml::from_str(&spec).unwrap(), 0)
}

/// Returns the seeds below `count`, after as many from `METASTORE_SEED` on if it is set. The fixed ones remain, because some
/// tests rely on what happens with them. Prints each seed, so that the output of a failed test ends with the one that failed.
pub(crate) fn seeds(count: u64) -> impl Iterator<Item = u64> {
    let first = env::var_os("METASTORE_SEED").map(|value| {
        let seed = value.to_str().and_then(|value| value.parse::<u64>().ok());
        seed.expect("METASTORE_SEED must be a u64")
    });
    let selected = first.map(|first| (0..count).map(move |offset| first.wrapping_add(offset)));
    let all = selected.into_iter().flatten().chain(0..count);
    all.inspect(|seed| eprintln!("METASTORE_SEED={seed}"))
}
