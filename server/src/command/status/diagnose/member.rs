//! The part of the diagnosis of `metastore status` that concerns one member which has responded.
//! `describe` fills in the member's row of the report, and `check` adds the findings about it.

use metastore_files::printable_line;
use metastore_proto::etcdserverpb::StatusResponse;

use super::super::observation::{Endpoint, Metrics};
use super::super::report::{Kind, Level, Member, Role, duration};
use super::findings::{Findings, fact_of};
use crate::command::member_error::MemberError;
use crate::command::print::size;

/// With a lag of more log entries than this, etcd rejects writes with "too many requests".
const MAX_LAG_ENTRIES: u64 = 5_000;
const QUOTA_WARNING_PERCENT: u64 = 80;
const QUOTA_PROBLEM_PERCENT: u64 = 95;
/// This limit and the next one are the same as in the recommended Prometheus alerts.
const MAX_BACKUP_LAG_SECONDS: u64 = 60;
const MAX_SYNC_SECONDS: u64 = 5;

/// Fills in a member's row from what its endpoint has shown. `committed` is the position up to
/// which the cluster has committed its log, from which the lag is computed.
pub(super) fn describe(member: &mut Member, endpoint: &Endpoint, committed: Option<u64>) {
    member.endpoint = Some(printable_line(&endpoint.url).into_owned());

    // The metrics are used first, so that the status overwrites their figures if there is one.
    // `own_metrics` leaves out metrics that come from a proxy or from another member.
    if let Some(metrics) = endpoint.own_metrics() {
        member.is_metastore = Some(metrics.is_metastore);
        member.version.clone_from(&metrics.version);
        let version = metrics.metastore_version.as_deref().map(printable_line);
        member.metastore_version = version.map(String::from);
        member.size = metrics.size;
        member.quota = metrics.quota.filter(|quota| *quota > 0);
        if metrics.is_leader == Some(true) {
            member.role = Some(Role::Leader);
        }
        if metrics.is_metastore {
            member.has_backups = metrics.backup_bytes.map(|bytes| bytes > 0);
        }
        if member.has_backups == Some(true) {
            // The age of the backups is the time since they were last up to date.
            member.backup_age_seconds = metrics.backup_lag_seconds;
        }
    }

    if let Ok(status) = &endpoint.status {
        describe_status(member, status, committed);
    }
    if endpoint.is_metastore() {
        member.is_metastore = Some(true);
    }
    // Only MetaStore reports damage. For another server, the lack of a report proves nothing.
    if endpoint.status.is_ok() && (endpoint.is_metastore() || endpoint.is_damaged()) {
        member.is_damaged = Some(endpoint.is_damaged());
    }

    let version = member.version.as_deref().map(printable_line);
    member.version = version.map(String::from);
}

fn describe_status(member: &mut Member, status: &StatusResponse, committed: Option<u64>) {
    let header = status.header.unwrap_or_default();
    member.role = Some(if status.is_learner {
        Role::Learner
    } else if status.leader == header.member_id {
        Role::Leader
    } else {
        Role::Follower
    });

    member.version = Some(status.version.clone());
    member.revision = Some(header.revision);
    member.lag = committed.map(|committed| committed.saturating_sub(status.applied_position()));
    member.size = u64::try_from(status.db_size).ok();

    // etcd 3.5 has the quota only in its metrics.
    if status.db_size_quota != 0 {
        member.quota = u64::try_from(status.db_size_quota).ok();
    }
}

/// Adds the findings about a member, whose row `describe` has filled in.
pub(super) fn check(member: &Member, endpoint: &Endpoint, findings: &mut Findings) {
    let name = &member.name;
    match &endpoint.status {
        Ok(status) => check_errors(name, status, findings),
        Err(error) => {
            let subject = format!("{name} shows only its metrics: ");
            findings.explained(Kind::Unreachable, &subject, error);
        }
    }

    if endpoint.is_disk_full() {
        findings.problem(
            Kind::Disk,
            &format!("the disk of {name} is full"),
            "enlarge the disk, or compact and run `etcdctl defrag`",
        );
    }

    match (endpoint.own_metrics(), &endpoint.metrics) {
        _ if endpoint.is_waiting_to_switch() => report_waiting(name, findings),
        (Some(metrics), _) => {
            check_metrics(name, metrics, findings);
            check_backups(name, metrics, findings);
        }
        (None, metrics) => {
            let reason = match metrics {
                Ok(_) => "the metrics at its URL are not its own",
                Err(error) => fact_of(error),
            };
            let fact = format!(
                "the backups of {name}, and whether its disk hangs, for lack of metrics: {reason}"
            );
            findings.unknown(Kind::Metrics, &fact);
        }
    }

    if let Some(lag) = member.lag.filter(|lag| *lag > MAX_LAG_ENTRIES) {
        findings.problem(
            Kind::Lag,
            &format!("{name} is {lag} log entries behind"),
            "wait if the member has just started; otherwise check its disk, its network and its log",
        );
    }

    if member.role == Some(Role::Learner) {
        findings.warning(
            Kind::Membership,
            &format!("{name} is a learner, and does not vote"),
            &format!(
                "unless it is a standby, run `etcdctl member promote {}`",
                member.id
            ),
        );
    }
    check_quota(member, findings);
}

/// Reports a member that has imported etcd's data, and waits for the others to switch.
pub(super) fn report_waiting(name: &str, findings: &mut Findings) {
    findings.problem(
        Kind::Membership,
        &format!("{name} waits for the others to switch from etcd, and does not vote"),
        "switch the next member to MetaStore",
    );
}

fn check_errors(name: &str, status: &StatusResponse, findings: &mut Findings) {
    for text in &status.errors {
        match MemberError::parse(text) {
            // These errors concern the whole cluster, and are reported once for it.
            MemberError::NoLeader | MemberError::Alarm { .. } => {}
            MemberError::Damage(line) => {
                findings.explained(Kind::Damage, &format!("{name}: "), line);
            }
            MemberError::Other(line) => {
                findings.explained(Kind::Error, &format!("{name} reports: "), line);
            }
        }
    }
}

/// Returns whether a sync of the member's log to the disk has been in progress for too long.
pub(super) fn is_disk_hung(metrics: &Metrics) -> bool {
    metrics.running_sync_seconds.unwrap_or(0) > MAX_SYNC_SECONDS
}

fn check_metrics(name: &str, metrics: &Metrics, findings: &mut Findings) {
    if is_disk_hung(metrics) {
        let sync_seconds = metrics.running_sync_seconds.unwrap_or(0);
        findings.problem(
            Kind::Disk,
            &format!("the disk of {name} has hung for {}", duration(sync_seconds)),
            "check the kernel's log; replace the member if its disk stays hung",
        );
    }
    if metrics.is_replication_blocked {
        findings.problem(
            Kind::Lag,
            &format!("heartbeats pass between {name} and another member, but entries do not"),
            "check the MTU of the network between the members",
        );
    }
}

fn check_backups(name: &str, metrics: &Metrics, findings: &mut Findings) {
    let advice =
        "check the disk and the permissions of --backup-dir; the member's log has the cause";
    let lag = metrics.backup_lag_seconds.unwrap_or(0);
    let has_failed = metrics.backup_errors.is_some_and(|errors| errors > 0);
    if metrics.backup_bytes == Some(0) && has_failed {
        let fact = format!("{name} fails to write its backups");
        findings.problem(Kind::Backup, &fact, advice);
    } else if lag > MAX_BACKUP_LAG_SECONDS {
        let fact = format!("the backups of {name} are {} behind", duration(lag));
        findings.problem(Kind::Backup, &fact, advice);
    }
}

fn check_quota(member: &Member, findings: &mut Findings) {
    let Some(bytes) = member.size else {
        return;
    };
    let Some(quota) = member.quota else {
        return;
    };

    let percent = bytes.saturating_mul(100) / quota;
    let level = match percent {
        QUOTA_PROBLEM_PERCENT.. => Level::Problem,
        QUOTA_WARNING_PERCENT.. => Level::Warning,
        _ => return,
    };

    let name = &member.name;
    let fact = format!("{name} uses {percent} % of its quota of {}", size(quota));
    findings.add(level, Kind::Quota, &fact, Some(space_advice(member)));
}

/// Returns advice on how to make room in the store of a member.
pub(super) fn space_advice(member: &Member) -> &'static str {
    if member.is_metastore == Some(true) {
        "`metastore top` shows what fills the store: delete keys and run `etcdctl compact <revision>`, or raise \
         --quota-backend-bytes"
    } else {
        "delete keys, run `etcdctl compact <revision>` and then `etcdctl defrag` for one member at a time, or raise \
         --quota-backend-bytes"
    }
}
