//! The operator's metrics about the state of clusters, for alerts: members by state, conditions,
//! the expiry of certificates, and the times of backups. The controller for clusters updates the
//! state in each reconcile pass, and a scrape turns it into series.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use kube::ResourceExt as _;
use metastore_crd::{ConditionType, MetaStoreCluster};
use metastore_plan::certificates::condition::CertificateValidity;
use metastore_plan::{Health, Member, ObservedCluster, Reason};
use parking_lot::Mutex;
use prometheus::Registry;
use prometheus::core::{Collector, Desc};
use prometheus::proto::{Gauge, LabelPair, Metric, MetricFamily, MetricType};

use crate::observe::Observation;

const STATES: [&str; 5] = ["leader", "follower", "learner", "unreachable", "silent"];
/// The two names for the state of an unreachable member; `silent` is the former one. Such a member
/// is counted under both.
const UNREACHABLE: [&str; 2] = ["unreachable", "silent"];
const CONDITIONS: [ConditionType; 8] = [
    ConditionType::Available,
    ConditionType::Progressing,
    ConditionType::Degraded,
    ConditionType::QuorumLost,
    ConditionType::UpToDate,
    ConditionType::FaultTolerant,
    ConditionType::BackupHealthy,
    ConditionType::CertificatesReady,
];

/// What the metrics report about one cluster.
#[derive(Default)]
struct ClusterState {
    /// Number of members in each of [`STATES`]; `None` before the cluster is observed.
    members: Option<[f64; STATES.len()]>,
    /// Whether each of [`CONDITIONS`] is true.
    conditions: [Option<bool>; CONDITIONS.len()],
    /// The kind of single failure that would end the quorum, if there is one: `member`, `node` or
    /// `zone`.
    single_point_of_failure: Option<&'static str>,
    certificates: Vec<CertificateValidity>,
    /// Completion time of the newest scheduled backup, in Unix time.
    newest_backup: Option<i64>,
    /// Unix time by which the next scheduled backup must have succeeded.
    backup_deadline: Option<i64>,
}

/// One series of a cluster: the values of its labels other than `namespace` and `name`, and its
/// value.
type Series<'a> = (Vec<&'a str>, f64);

/// The definition of a gauge that has series for each cluster.
struct ClusterMetric {
    name: &'static str,
    help: &'static str,
    /// The labels besides `namespace` and `name`, which every series has.
    labels: &'static [&'static str],
    series: fn(&ClusterState) -> Vec<Series<'_>>,
}

const METRICS: [ClusterMetric; 7] = [
    ClusterMetric {
        name: "metastore_operator_members",
        help: "Members of a cluster by their state: leader, follower, learner, or unreachable (also as silent).",
        labels: &["state"],
        series: members,
    },
    ClusterMetric {
        name: "metastore_operator_cluster_condition",
        help: "Whether a condition of a cluster's status is true.",
        labels: &["condition"],
        series: conditions,
    },
    ClusterMetric {
        name: "metastore_operator_single_point_of_failure",
        help: "1 if the failure of one member, node or zone would end the quorum of a cluster of three or more.",
        labels: &["failure"],
        series: single_point_of_failure,
    },
    ClusterMetric {
        name: "metastore_operator_certificate_expiry_timestamp_seconds",
        help: "Expiry of a cluster's certificate, by its Secret and the file in it.",
        labels: &["secret", "file"],
        series: |state| certificates(state, |certificate| certificate.not_after),
    },
    ClusterMetric {
        name: "metastore_operator_certificate_lifetime_seconds",
        help: "Total lifetime of the same certificate.",
        labels: &["secret", "file"],
        series: |state| {
            certificates(state, |certificate| {
                certificate.not_after - certificate.not_before
            })
        },
    },
    ClusterMetric {
        name: "metastore_operator_last_successful_backup_timestamp_seconds",
        help: "Completion time of a cluster's newest successful scheduled backup.",
        labels: &[],
        series: |state| time(state.newest_backup),
    },
    ClusterMetric {
        name: "metastore_operator_backup_deadline_timestamp_seconds",
        help: "Time by which the next scheduled backup of a cluster must have succeeded.",
        labels: &[],
        series: |state| time(state.backup_deadline),
    },
];

fn members(state: &ClusterState) -> Vec<Series<'_>> {
    let counts = state.members.iter().flatten();
    let counts = STATES.iter().zip(counts);
    counts
        .map(|(state, count)| (vec![*state], *count))
        .collect()
}

fn single_point_of_failure(state: &ClusterState) -> Vec<Series<'_>> {
    let failures = state.single_point_of_failure.into_iter();
    failures.map(|failure| (vec![failure], 1.0)).collect()
}

fn conditions(state: &ClusterState) -> Vec<Series<'_>> {
    let conditions = CONDITIONS.iter().zip(state.conditions);
    conditions
        .filter_map(|(condition, is_true)| {
            Some((vec![condition.name()], f64::from(u8::from(is_true?))))
        })
        .collect()
}

fn certificates(state: &ClusterState, value: fn(&CertificateValidity) -> i64) -> Vec<Series<'_>> {
    let certificates = state.certificates.iter();
    certificates
        .map(|certificate| {
            (
                vec![certificate.secret.as_str(), certificate.file],
                value(certificate) as f64,
            )
        })
        .collect()
}

fn time(seconds: Option<i64>) -> Vec<Series<'static>> {
    let seconds = seconds.into_iter();
    seconds
        .map(|seconds| (Vec::new(), seconds as f64))
        .collect()
}

impl ClusterMetric {
    fn description(&self) -> prometheus::Result<Desc> {
        let cluster = ["namespace", "name"].iter();
        let labels = cluster.chain(self.labels).map(|&label| label.to_owned());
        let name = self.name.to_owned();
        let help = self.help.to_owned();
        Desc::new(name, help, labels.collect(), HashMap::new())
    }

    fn collect(&self, clusters: &Clusters) -> MetricFamily {
        let mut metrics = Vec::new();
        for ((namespace, name), state) in clusters {
            for (values, value) in (self.series)(state) {
                let specific = self.labels.iter().copied().zip(values);
                let cluster = [("namespace", namespace.as_str()), ("name", name.as_str())];
                let labels = cluster.into_iter().chain(specific);
                let mut labels: Vec<_> = labels.map(|(name, value)| label(name, value)).collect();
                labels.sort();

                let mut gauge = Gauge::default();
                gauge.set_value(value);
                let mut metric = Metric::from_label(labels);
                metric.set_gauge(gauge);
                metrics.push(metric);
            }
        }

        let mut family = MetricFamily::default();
        family.set_name(self.name.to_owned());
        family.set_help(self.help.to_owned());
        family.set_field_type(MetricType::GAUGE);
        family.set_metric(metrics);
        family
    }
}

fn label(name: &str, value: &str) -> LabelPair {
    let mut label = LabelPair::default();
    label.set_name(name.to_owned());
    label.set_value(value.to_owned());
    label
}

/// The clusters by namespace and name.
type Clusters = BTreeMap<(String, String), ClusterState>;

/// The metrics of all clusters. Only the state of each cluster is stored, and its series are
/// created for each scrape, because they need much more memory.
#[derive(Clone)]
pub(crate) struct ClusterMetrics {
    descriptions: Arc<Vec<Desc>>,
    clusters: Arc<Mutex<Clusters>>,
}

impl Collector for ClusterMetrics {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let clusters = self.clusters.lock();
        METRICS
            .iter()
            .map(|metric| metric.collect(&clusters))
            .collect()
    }
}

impl ClusterMetrics {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let descriptions = METRICS.iter().map(ClusterMetric::description);
        let metrics = Self {
            descriptions: Arc::new(descriptions.collect::<Result<_, _>>()?),
            clusters: Arc::default(),
        };
        registry.register(Box::new(metrics.clone()))?;
        Ok(metrics)
    }

    fn update(&self, object: &MetaStoreCluster, change: impl FnOnce(&mut ClusterState)) {
        let cluster = (object.namespace().unwrap_or_default(), object.name_any());
        change(self.clusters.lock().entry(cluster).or_default());
    }

    /// Sets the metrics that come from an observation: the numbers of members, and the times of
    /// backups.
    pub(crate) fn set_members(&self, object: &MetaStoreCluster, observation: &Observation) {
        let counts = STATES.map(|state| members_in_state(&observation.observed, state));
        self.update(object, |state| {
            state.members = Some(counts);
            state.newest_backup = observation.backups.newest;
            state.backup_deadline = observation.backups.deadline;
        });
    }

    /// Sets the metrics for the conditions in a cluster's status.
    pub(crate) fn set_conditions(&self, object: &MetaStoreCluster) {
        let conditions = CONDITIONS.map(|condition| is_true(object, condition));
        self.update(object, |state| {
            state.conditions = conditions;
            state.single_point_of_failure = fatal_failure(object);
        });
    }

    pub(crate) fn set_certificates(
        &self,
        object: &MetaStoreCluster,
        certificates: &[CertificateValidity],
    ) {
        self.update(object, |state| state.certificates = certificates.to_vec());
    }

    pub(super) fn remove_cluster(&self, namespace: &str, name: &str) {
        let cluster = (namespace.to_owned(), name.to_owned());
        self.clusters.lock().remove(&cluster);
    }
}

/// Returns the kind of single failure that would end the quorum, according to the condition
/// `FaultTolerant`. Returns `None` for fewer than three members, which are not meant to survive a
/// failure.
fn fatal_failure(object: &MetaStoreCluster) -> Option<&'static str> {
    if object.spec.replicas <= 2 {
        return None;
    }

    let status = object.status.as_ref()?;
    let condition = ConditionType::FaultTolerant.find_in(&status.conditions)?;
    let kinds = [
        (Reason::NoSpareMember, "member"),
        (Reason::SharedNode, "node"),
        (Reason::SharedZone, "zone"),
    ];
    kinds
        .into_iter()
        .find_map(|(reason, kind)| (condition.reason == reason.name()).then_some(kind))
}

/// Returns whether a condition is true; `None` if it is unknown. `Available` is also `None` for a
/// cluster that is unavailable on purpose, so that no alert fires: it is hibernated, which means
/// that its pods are stopped, or it still receives its data from a migration.
fn is_true(object: &MetaStoreCluster, condition: ConditionType) -> Option<bool> {
    let status = object.status.as_ref();
    let is_migrating = status.is_some_and(|status| status.migration.is_some());
    if (object.spec.hibernated || is_migrating) && condition == ConditionType::Available {
        return None;
    }
    condition.is_true_in(object.status.iter().flat_map(|status| &status.conditions))
}

/// Returns the number of members in a state. Without a quorum there is no list of members. All
/// members that the status has recorded then count as unreachable, unless the cluster is
/// hibernated.
fn members_in_state(observed: &ObservedCluster, state: &str) -> f64 {
    let count = match &observed.members {
        Some(members) => members
            .iter()
            .filter(|member| member_states(member).contains(&state))
            .count(),
        None if UNREACHABLE.contains(&state) && !observed.cluster.spec.hibernated => {
            observed.record.members.len()
        }
        None => 0,
    };
    f64::from(u32::try_from(count).unwrap_or(u32::MAX))
}

fn member_states(member: &Member) -> &'static [&'static str] {
    match member.health {
        Health::Unreachable => &UNREACHABLE,
        _ if member.is_learner => &["learner"],
        _ if member.is_leader => &["leader"],
        _ => &["follower"],
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use metastore_plan::{MemberId, PeerScheme};
    use serde_json::json;

    use super::super::Metrics;
    use super::*;
    use crate::testing::{condition, orders};

    const RULES: &str =
        include_str!("../../../charts/metastore-operator/templates/monitoring.yaml");

    fn cluster(hibernated: bool, type_: &str, status: &str) -> MetaStoreCluster {
        let status = json!({ "conditions": [condition(type_, status, "X")] });
        orders(json!({ "spec": { "hibernated": hibernated }, "status": status }))
    }

    fn certificate(secret: &str) -> CertificateValidity {
        CertificateValidity {
            secret: secret.into(),
            file: "tls.crt",
            not_before: 1000,
            not_after: 4000,
        }
    }

    #[test]
    fn counts_an_unreachable_member_in_both_series() {
        let mut member = Member {
            id: MemberId::new(1),
            ordinal: 0,
            is_learner: false,
            is_leader: false,
            peer_scheme: PeerScheme::Https,
            health: Health::Unreachable,
        };
        assert_eq!(member_states(&member), ["unreachable", "silent"]);
        member.health = Health::Healthy;
        assert_eq!(member_states(&member), ["follower"]);
    }

    #[test]
    fn removes_the_series_of_former_certificates() {
        let metrics = Metrics::new().unwrap();
        let orders = cluster(false, "Available", "True");
        let certificates = ["former", "server"].map(certificate);
        metrics.clusters.set_certificates(&orders, &certificates);
        metrics
            .clusters
            .set_certificates(&orders, &certificates[1..]);
        let text = metrics.encode();
        for name in ["expiry_timestamp_seconds", "lifetime_seconds"] {
            let name = format!("metastore_operator_certificate_{name}");
            let series: Vec<_> = text
                .lines()
                .filter(|line| line.starts_with(&name))
                .collect();
            assert_eq!(series.len(), 1, "{text}");
            assert!(series[0].contains(r#"secret="server""#), "{text}");
        }
        assert!(
            text.contains("} 4000\n") && text.contains("} 3000\n"),
            "{text}"
        );
    }

    #[test]
    fn exports_every_metric_that_alerts_use() {
        let metrics = Metrics::new().unwrap();
        let conditions = [condition("FaultTolerant", "False", "SharedNode")];
        let orders = orders(json!({ "status": { "conditions": conditions } }));
        metrics.reconcile_started("shop", "orders", 1.0);
        metrics.clusters.set_conditions(&orders);
        metrics
            .clusters
            .set_certificates(&orders, &[certificate("server")]);
        metrics.clusters.update(&orders, |state| {
            state.members = Some(STATES.map(|_| 1.0));
            state.backup_deadline = Some(1);
        });
        let text = metrics.encode();
        let words = RULES.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let names = words.filter(|word| word.starts_with("metastore_operator_"));
        assert!(names.clone().count() > 5);
        for name in names {
            assert!(text.contains(&format!("# TYPE {name} ")), "{name}");
        }
    }

    #[test]
    fn metrics_and_labels_match_the_manual() {
        const MANUAL: &str = include_str!("../../../docs/en/monitoring.md");
        let metrics = Metrics::new().unwrap();
        let all: [&dyn Collector; 6] = [
            &metrics.lease,
            &metrics.durations,
            &metrics.failures,
            &metrics.successes,
            &metrics.steps,
            &metrics.clusters,
        ];
        let all = all.into_iter().flat_map(Collector::desc);
        let rows: BTreeSet<_> = all
            .map(|metric| {
                let labels = metric.variable_labels.iter();
                let labels: Vec<_> = labels.map(|label| format!("`{label}`")).collect();
                (format!("`{}`", metric.fq_name), labels.join(", "))
            })
            .collect();
        let lines = MANUAL.lines();
        let documented: BTreeSet<_> = lines
            .filter_map(|line| {
                let mut cells = line.split('|').map(str::trim).skip(1);
                let (name, labels) = (cells.next()?, cells.next()?);
                let is_operator_metric = name.starts_with("`metastore_operator_");
                is_operator_metric.then(|| (name.to_owned(), labels.to_owned()))
            })
            .collect();
        assert_eq!(rows, documented);
    }

    #[test]
    fn unknown_and_requested_states_raise_no_alert() {
        let (available, backups) = (ConditionType::Available, ConditionType::BackupHealthy);
        let running = cluster(false, "Available", "False");
        assert_eq!(is_true(&running, available), Some(false));
        // The cluster no longer has a backup schedule.
        assert_eq!(is_true(&running, backups), None);
        let hibernated = cluster(true, "Available", "False");
        assert_eq!(is_true(&hibernated, available), None);
        let without_backup = cluster(false, "BackupHealthy", "Unknown");
        assert_eq!(is_true(&without_backup, backups), None);
    }
}
