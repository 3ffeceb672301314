use metastore_proto::etcdserverpb::ResponseHeader;

use super::super::observation::Metrics;
use super::*;

const DAY: i64 = 86_400;
const DAMAGE: &str = "metastore: data files are damaged: 7.sst; replace it";

fn valid_for(days: i64) -> Validity {
    Validity {
        not_before: -300 * DAY,
        not_after: days * DAY,
    }
}

/// Returns three members with backups and TLS, of which the first leads and is the given endpoint.
pub(in super::super) fn healthy() -> Observation {
    let url = |id| format!("https://m{id}:2379");
    let listed = [1, 2, 3].map(|id| ListedMember {
        id,
        name: format!("m{id}"),
        client_urls: vec![url(id)],
        ..ListedMember::default()
    });
    let endpoint = |id| Endpoint {
        url: url(id),
        is_given: id == 1,
        status: Ok(StatusResponse {
            header: Some(ResponseHeader {
                cluster_id: 0xc1,
                member_id: id,
                revision: 7,
                ..ResponseHeader::default()
            }),
            version: "3.7.0".into(),
            leader: 1,
            db_size: 100,
            db_size_quota: 1_000,
            raft_index: 9_000,
            raft_applied_index: 9_000,
            ..StatusResponse::default()
        }),
        members: Ok(listed.to_vec()),
        read: Some(Ok(())),
        metrics: Ok(Metrics {
            member: Some(id),
            is_metastore: true,
            metastore_version: Some("0.2.0".into()),
            has_leader: Some(true),
            backup_bytes: Some(50),
            backup_lag_seconds: Some(3),
            ..Metrics::default()
        }),
        certificate: Some(valid_for(90)),
    };
    Observation {
        endpoints: [1, 2, 3].map(endpoint).into(),
        peer_certificates: [1, 2, 3].map(|id| (id, Ok(valid_for(200)))).into(),
        own_certificates: Vec::new(),
        now: 0,
    }
}

pub(in super::super) fn stop(observation: &mut Observation, at: usize) {
    let endpoint = &mut observation.endpoints[at];
    let error = format!("{}: connection refused; start it", endpoint.url);
    *endpoint = Endpoint {
        is_given: endpoint.is_given,
        ..Endpoint::failed(endpoint.url.clone(), error)
    };
}

fn status(observation: &mut Observation, at: usize) -> &mut StatusResponse {
    observation.endpoints[at].status.as_mut().unwrap()
}

fn header(observation: &mut Observation, at: usize) -> &mut ResponseHeader {
    status(observation, at).header.as_mut().unwrap()
}

fn metrics(observation: &mut Observation, at: usize) -> &mut Metrics {
    observation.endpoints[at].metrics.as_mut().unwrap()
}

fn lose_leader(observation: &mut Observation, at: usize) {
    status(observation, at).leader = 0;
    observation.endpoints[at].read = None;
}

type Fault = fn(&mut Observation);

/// Checks that each fault has one finding, with this level and text.
fn check_findings(level: Level, cases: &[(Fault, &str)]) {
    for (fault, fact) in cases {
        let mut observation = healthy();
        fault(&mut observation);
        let report = diagnose(&observation);
        let [finding] = &report.findings[..] else {
            panic!("{fact}: {:?}", report.findings);
        };
        assert!(finding.fact.contains(fact), "{fact}: {finding:?}");
        assert_eq!(finding.level, level, "{fact}");
        assert_eq!(finding.advice.is_some(), level != Level::Unknown, "{fact}");
        assert_eq!(report.has_problems, level == Level::Problem, "{fact}");
    }
}

#[test]
fn each_fault_is_one_problem_with_advice() {
    let cases: &[(Fault, &str)] = &[
        (|o| stop(o, 1), "m2 gives no status"),
        (|o| lose_leader(o, 1), "m2 has no leader"),
        (
            |o| o.endpoints[1].read = Some(Err("slow".into())),
            "m2 serves no",
        ),
        (|o| status(o, 1).leader = 2, "several members"),
        (
            |o| status(o, 1).raft_applied_index = 1,
            "m2 is 8999 log entries",
        ),
        (|o| status(o, 1).db_size = 950, "m2 uses 95 %"),
        (
            |o| status(o, 1).errors = vec![DAMAGE.into()],
            "m2: data files",
        ),
        (
            |o| status(o, 1).errors = vec!["a\nb".into()],
            r"m2 reports: a\u000ab",
        ),
        (
            |o| status(o, 0).errors = vec!["memberID:3 alarm:NOSPACE".into()],
            "NOSPACE is raised for m3",
        ),
        (
            |o| status(o, 2).errors = vec!["alarm:CORRUPT".into()],
            "CORRUPT is raised for the cluster",
        ),
        (|o| metrics(o, 1).is_disk_full = true, "m2 is full"),
        (|o| status(o, 1).is_disk_full = true, "m2 is full"),
        (
            |o| metrics(o, 1).running_sync_seconds = Some(9),
            "hung for 9s",
        ),
        (
            |o| metrics(o, 1).is_replication_blocked = true,
            "entries do not",
        ),
        (
            |o| metrics(o, 1).backup_lag_seconds = Some(600),
            "10m behind",
        ),
        (
            |o| o.endpoints[1].certificate = Some(valid_for(13)),
            "client port of m2 expires in 13d",
        ),
        (
            |o| o.peer_certificates[1].1 = Ok(valid_for(-3)),
            "peer port of m2 has expired 3d ago",
        ),
        (
            |o| o.own_certificates.push(("the CA".into(), valid_for(1))),
            "the CA expires in 24h",
        ),
        // A URL proves nothing: another member, or another cluster, responds at that of m2.
        (|o| header(o, 1).member_id = 1, "m2 does not respond"),
        (|o| header(o, 1).cluster_id = 9, "m2 does not respond"),
    ];
    check_findings(Level::Problem, cases);
}

#[test]
fn a_cause_is_reported_instead_of_its_symptoms() {
    let wait: Fault = |observation| {
        *metrics(observation, 1) = Metrics {
            is_waiting_to_switch: true,
            ..Metrics::default()
        };
    };
    let damage: Fault = |observation| {
        status(observation, 1).errors = vec![DAMAGE.into()];
        lose_leader(observation, 1);
    };
    check_findings(
        Level::Problem,
        &[
            (wait, "m2 waits for the others"),
            (damage, "m2: data files"),
        ],
    );
}

#[test]
fn what_needs_no_haste_is_a_warning() {
    let cases: &[(Fault, &str)] = &[
        (|o| status(o, 1).db_size = 800, "m2 uses 80 %"),
        (
            |o| metrics(o, 1).metastore_version = Some("0.1.0".into()),
            "0.1.0, 0.2.0",
        ),
        (|o| status(o, 1).is_learner = true, "m2 is a learner"),
    ];
    check_findings(Level::Warning, cases);
}

#[test]
fn what_was_not_observed_is_unknown() {
    let cases: &[(Fault, &str)] = &[
        (
            |o| o.endpoints[1].metrics = Err("404".into()),
            "backups of m2",
        ),
        (|o| metrics(o, 1).member = Some(3), "not its own"),
        (
            |o| o.peer_certificates[1].1 = Err("closed".into()),
            "peer port of m2: closed",
        ),
        (|o| o.endpoints[1].certificate = None, "client port of m2"),
        (
            |o| (0..3).for_each(|at| metrics(o, at).backup_bytes = Some(0)),
            "the age of backups",
        ),
    ];
    check_findings(Level::Unknown, cases);

    let mut observation = healthy();
    observation.endpoints[1].metrics = Err("404".into());
    observation.peer_certificates[1].1 = Err("closed".into());
    let member = &diagnose(&observation).members[1];
    assert_eq!(member.has_backups, None);
    assert_eq!(member.certificate_seconds_left, None);
}

#[test]
fn the_advice_for_a_lost_quorum_depends_on_who_responds() {
    let mut observation = healthy();
    (0..3).for_each(|at| lose_leader(&mut observation, at));
    let advice = |report: &Report| report.findings[0].advice.clone().unwrap();
    assert!(advice(&diagnose(&observation)).contains("peer ports"));

    // The survivor has not noticed yet that it no longer leads.
    status(&mut observation, 0).leader = 1;
    observation.endpoints[0].read = Some(Err("timeout".into()));
    (1..3).for_each(|at| stop(&mut observation, at));
    let report = diagnose(&observation);
    assert!(advice(&report).contains("delete no data directory"));
    assert!(report.findings[0].fact.contains("1 of 3 voters"));
    assert_eq!((report.has_quorum, report.leader), (Some(false), None));
}

#[test]
fn a_learner_does_not_hide_a_lost_quorum() {
    let mut observation = healthy();
    lose_leader(&mut observation, 0);
    stop(&mut observation, 1);
    status(&mut observation, 2).is_learner = true;
    observation.endpoints[2].read = None;
    assert_eq!(diagnose(&observation).has_quorum, Some(false));

    stop(&mut observation, 0);
    let report = diagnose(&observation);
    assert_eq!(report.has_quorum, None);
    assert!(report.findings[0].fact.contains("only learners"));
}

#[test]
fn an_etcd_among_members_of_metastore_is_told_to_switch() {
    let mut observation = healthy();
    metrics(&mut observation, 1).is_metastore = false;
    let report = diagnose(&observation);
    let [versions, disk] = &report.findings[..] else {
        panic!("{:?}", report.findings);
    };
    assert!(versions.fact.contains("0.2.0, etcd 3.7.0"));
    assert_eq!(versions.level, Level::Warning);
    assert_eq!((disk.kind, disk.level), (Kind::Disk, Level::Unknown));

    lose_leader(&mut observation, 1);
    let advice = diagnose(&observation).findings[0].advice.clone();
    assert!(advice.unwrap().starts_with("switch this member"));
}

#[test]
fn metrics_show_a_lost_quorum_when_no_login_is_possible() {
    let mut observation = healthy();
    observation.endpoints.truncate(1);
    observation.endpoints[0].status = Err("the login has failed".into());
    observation.endpoints[0].members = Err("the login has failed".into());
    observation.endpoints[0].read = None;
    let report = diagnose(&observation);
    assert!(report.has_problems && report.has_quorum.is_none());

    metrics(&mut observation, 0).has_leader = Some(false);
    let report = diagnose(&observation);
    assert_eq!((report.has_quorum, report.alarms), (Some(false), None));
}

#[test]
fn a_given_endpoint_of_another_cluster_is_a_problem() {
    let mut observation = healthy();
    observation.endpoints.push(observation.endpoints[0].clone());
    header(&mut observation, 3).cluster_id = 9;
    header(&mut observation, 3).revision = 99;
    let report = diagnose(&observation);
    assert_eq!(report.findings[0].kind, Kind::OtherCluster);
    assert_eq!(report.revision, Some(7));
}

#[test]
fn no_combination_of_gaps_passes_without_a_quorum_and_every_member() {
    const GAPS: usize = 6;
    for combination in 0..GAPS.pow(3) {
        let mut observation = healthy();
        for at in 0..3 {
            let endpoint = &mut observation.endpoints[at];
            match combination / GAPS.pow(at as u32) % GAPS {
                0 => {}
                1 => stop(&mut observation, at),
                2 => lose_leader(&mut observation, at),
                3 => endpoint.status = Err("denied".into()),
                4 => endpoint.read = Some(Err("timeout".into())),
                _ => {
                    endpoint.members = Err("denied".into());
                    endpoint.read = Some(Err("denied".into()));
                }
            }
        }
        let report = diagnose(&observation);
        assert_eq!(report.has_problems, combination != 0, "{combination}");
    }
}
