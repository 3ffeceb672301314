use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use metastore_proto::peerpb::{History, HistoryReport, LogId};
use metastore_state_machine::LogPosition;
use prost::Message;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::chain::{self, Link, MAX_RUNS, MAX_SWITCHED_MEMBERS};
use super::difference::{Difference, find, lacks, last_applied};
use super::verdict::{Local, PeerReports, Verdict};
use crate::types::Vote;

const CONFIRMATION_TIME: Duration = Duration::from_secs(2);
const M1: MemberId = MemberId::new(1);
const M2: MemberId = MemberId::new(2);
const M3: MemberId = MemberId::new(3);
const M5: MemberId = MemberId::new(5);

/// Returns the entries of a log. `|` is the first entry of the next term, and a letter a proposal.
fn links(log: &str) -> impl Iterator<Item = Link> {
    let entries = log.as_bytes().chunks(1).zip(0..);
    entries.scan(0, |term, (entry, index)| {
        *term += u64::from(entry == b"|");
        Some(Link {
            position: LogPosition { term: *term, index },
            revision: 1,
            proposal: entry[0]
                .is_ascii_alphabetic()
                .then(|| crc32c::crc32c(entry)),
        })
    })
}

fn report_of(history: History) -> HistoryReport {
    HistoryReport {
        applied: Some(history),
        origin: Some(0),
        members: vec![1, 2, 3],
        started_members: vec![1, 2, 3],
        voters: 3,
        ..HistoryReport::default()
    }
}

/// Returns the report of a member that has applied a log. An earlier version has applied the first `skipped` entries.
fn upgraded(log: &str, skipped: usize) -> HistoryReport {
    let applied = links(log).take(skipped).last().map(|link| link.position);
    let mut history = chain::decode([None, None], applied);
    for link in links(log).skip(skipped) {
        chain::extend(&mut history, link);
    }
    report_of(history)
}

/// Returns the report of a member that has imported the first `length` entries of a log, and applied the others.
fn imported(log: &str, length: usize) -> HistoryReport {
    let mut history = chain::imported(links(log).nth(length - 1).unwrap().position);
    for link in links(log).skip(length) {
        chain::extend(&mut history, link);
    }
    report_of(history)
}

fn applied(log: &str) -> HistoryReport {
    upgraded(log, 0)
}

fn leading(log: &str) -> HistoryReport {
    HistoryReport {
        is_leader: true,
        ..applied(log)
    }
}

/// Returns member 1 of three, without a leader.
fn member(log: &str) -> Local {
    Local {
        id: M1,
        report: applied(log),
        committed: last_applied(&applied(log)),
        voters: vec![M1, M2, M3],
        has_replayed: true,
        vote: None,
        is_blank: false,
        has_leader: false,
        removed: Vec::new(),
    }
}

fn founder(log: &str) -> Local {
    let mut local = member(log);
    (local.voters, local.has_leader) = (vec![M1], true);
    (local.report.members, local.report.voters) = (vec![1], 1);
    local
}

/// Returns the verdicts at the first contact with member 2, and when that has lasted.
fn verdicts(local: &Local, vote: Option<Vote>, report: &HistoryReport) -> [Verdict; 2] {
    let (mut reports, start) = (PeerReports::new(CONFIRMATION_TIME), Instant::now());
    [start, start + CONFIRMATION_TIME]
        .map(|now| reports.judge(now, local, M2, vote, report.clone()))
}

#[test]
fn different_entries_are_found_although_the_numbers_are_equal() {
    let long = |middle, length| format!("|{}{middle}{}", "a".repeat(100), "a".repeat(length));
    for (one, other, difference) in [
        (applied("|abc"), applied("|a|bcd"), Difference::Entries(3)),
        (applied("|a|b"), applied("|a|cde|f"), Difference::Entries(4)),
        (applied("|.a"), applied("|abc"), Difference::Entries(2)),
        (
            upgraded("|abcde", 6),
            upgraded("|a|b", 4),
            Difference::Entries(4),
        ),
        (applied("|abc"), applied("|abd"), Difference::Checksum(4)),
        (
            applied(&long('x', 1000)),
            applied(&long('y', 1500)),
            Difference::Checksum(512),
        ),
    ] {
        assert_eq!(find(&one, &other), Some(difference));
        assert_eq!(find(&other, &one), Some(difference));
    }
}

#[test]
fn the_same_entries_on_different_stores_are_a_difference() {
    let mut history = History::default();
    for link in links("|a") {
        chain::extend(
            &mut history,
            Link {
                revision: 2,
                ..link
            },
        );
    }
    assert!(find(&report_of(history), &applied("|a")).is_some());
}

#[test]
fn an_import_differs_from_a_history_that_is_known_to_have_begun_empty() {
    let log = "|.".repeat(MAX_RUNS * 2);
    let imported = imported(&log, log.len());
    assert_eq!(find(&imported, &applied(&log)), Some(Difference::Import));
    assert_eq!(find(&imported, &upgraded(&log, 1)), None);
}

#[test]
fn an_import_differs_if_etcd_has_continued_after_the_switch() {
    let log = "|..|..|abcd";
    for length in 1..=6 {
        assert_eq!(find(&imported(log, 2), &imported(log, length)), None);
    }
    for etcd in ["|..|..|.", "|..|..|........", "|..|..|......|."] {
        let (one, other) = (imported(log, 2), imported(etcd, etcd.len()));
        assert_eq!(find(&one, &other), Some(Difference::EtcdContinued));
        assert_eq!(find(&other, &one), Some(Difference::EtcdContinued));
    }
}

#[test]
fn an_import_keeps_the_term_of_etcd_if_an_earlier_version_continues_it() {
    let log = "|..|ab";
    let row = imported("|..", 3).applied.unwrap().encode_to_vec();
    let applied = links(log).last().map(|link| link.position);
    let history = chain::decode([Some(row), None], applied);
    assert_eq!(find(&report_of(history), &imported(log, 3)), None);
}

#[test]
fn restarts_and_rollbacks_cause_no_difference() {
    let mut random = SmallRng::seed_from_u64(1);
    for _ in 0..100 {
        let term_length = random.random_range(3..200);
        let entry = |_| char::from(b"|.ab"[random.random_range(0..term_length).min(3)]);
        let log: String = (0..600).map(entry).collect();
        let [one, other] = [(); 2].map(|()| {
            let (mut history, mut rows, mut records) = (History::default(), [None, None], true);
            for link in links(&log).take(random.random_range(1..600)) {
                if records {
                    let run = chain::extend(&mut history, link);
                    if run.start == link.position.index {
                        rows[0] = Some(chain::encode_earlier_runs(&history));
                    }
                    rows[1] = Some(run.encode_to_vec());
                }
                if random.random_ratio(1, 30) {
                    history = chain::decode(rows.clone(), Some(link.position));
                    records = random.random();
                }
            }
            assert!(history.runs.len() <= MAX_RUNS);
            report_of(history)
        });
        assert_eq!(find(&one, &other), None, "{one:?}\n{other:?}");
        let (own, others) = (last_applied(&one).unwrap(), last_applied(&other).unwrap());
        assert_eq!(lacks(&one, others), own.index < others.index);
    }
}

#[test]
fn only_a_history_that_may_be_imported_stores_its_newest_proposers() {
    let adds = |report: HistoryReport| chain::add_proposer(&mut report.applied.unwrap(), M1);
    assert_eq!(
        [applied("|ab"), upgraded("|ab", 2)].map(adds),
        [false, true]
    );
    let position = LogPosition { term: 2, index: 9 };
    let mut history = chain::imported(position);
    let last = MAX_SWITCHED_MEMBERS as u64;
    for id in 0..=last {
        assert!(chain::add_proposer(&mut history, MemberId::new(id)));
        assert!(!chain::add_proposer(&mut history, MemberId::new(id)));
    }
    let rows = [Some(chain::encode_earlier_runs(&history)), None];
    let stored = chain::decode(rows, Some(position));
    assert_eq!(stored.switched_members, Vec::from_iter(1..=last));
}

#[test]
fn a_member_without_a_leader_stops_only_for_a_lasting_quorum() {
    let found = Difference::Entries(3);
    let (rejected, mut local) = (Verdict::Reject(found), member("|abc"));
    assert_eq!(
        verdicts(&local, None, &leading("|a|d")),
        [rejected, Verdict::Diverged(found)]
    );
    assert_eq!(verdicts(&local, None, &applied("|a|d")), [rejected; 2]);
    let alone = HistoryReport {
        voters: 1,
        ..leading("|a|d")
    };
    assert_eq!(verdicts(&local, None, &alone), [rejected; 2]);
    local.has_leader = true;
    assert_eq!(verdicts(&local, None, &leading("|a|d")), [rejected; 2]);
}

/// Returns the report of a leader with these members, all of which have started.
fn leader_of(log: &str, members: &[u64]) -> HistoryReport {
    HistoryReport {
        members: members.to_vec(),
        started_members: members.to_vec(),
        voters: members.len() as u64,
        ..leading(log)
    }
}

/// Returns member 1, which has a leader and the data that `report` describes.
fn member_with_quorum(report: HistoryReport) -> Local {
    Local {
        voters: report.members.iter().copied().map(MemberId::new).collect(),
        has_leader: true,
        report,
        ..member("")
    }
}

fn is_superseded(local: &Local, report: &HistoryReport) -> bool {
    let verdicts = verdicts(local, None, report);
    matches!(verdicts, [Verdict::Reject(_), Verdict::Superseded(_)])
}

#[test]
fn a_quorum_of_emptied_or_older_founders_stops_for_the_grown_cluster_and_not_the_reverse() {
    let grown = leader_of("|abc|d", &[1, 2, 3, 4, 5]);
    let emptied = HistoryReport {
        started_members: vec![1, 3],
        ..leader_of("|x", &[1, 2, 3])
    };
    let older = leader_of("|a|x", &[1, 2, 3]);

    for founders in [emptied, older] {
        assert!(is_superseded(&member_with_quorum(founders.clone()), &grown));
        assert!(!is_superseded(
            &member_with_quorum(grown.clone()),
            &founders
        ));
    }
}

#[test]
fn a_member_of_the_grown_cluster_waits_for_its_quorum_beside_emptied_founders() {
    let stops = |members: &[u64], sender: &HistoryReport| {
        let local = Local {
            has_leader: false,
            ..member_with_quorum(leader_of("|abc|d", members))
        };
        matches!(verdicts(&local, None, sender), [_, Verdict::Diverged(_)])
    };
    let emptied = leader_of("|x", &[1, 2, 3]);
    let restored = HistoryReport {
        origin: Some(7),
        ..emptied.clone()
    };

    assert!(!stops(&[1, 2, 3, 4, 5], &emptied));
    assert!(stops(&[1, 2, 3, 4], &emptied));
    assert!(stops(&[1, 2, 3, 4, 5], &restored));
}

#[test]
fn a_quorum_does_not_stop_without_proof() {
    let local = member_with_quorum(leader_of("|a|x", &[1, 2, 3]));
    let grown = leader_of("|abc|d", &[1, 2, 3, 4, 5]);
    let without_quorum = HistoryReport {
        is_leader: false,
        ..grown.clone()
    };
    let without_this_member = HistoryReport {
        started_members: vec![2, 3, 4, 5],
        ..grown
    };

    for report in [
        without_quorum,
        without_this_member,
        leader_of("|abc|d", &[1, 2, 3]),
        leader_of("|abc|d", &[1, 2, 4, 5]),
        leader_of("|a|xy", &[1, 2, 3, 4]),
    ] {
        assert!(!is_superseded(&local, &report), "{report:?}");
    }
}

#[test]
fn a_quorum_that_was_shrunk_or_restored_on_purpose_does_not_stop() {
    let grown = |origin| HistoryReport {
        origin: Some(origin),
        ..leader_of("|abc|d", &[1, 2, 3, 4, 5])
    };
    let restored = |log| {
        member_with_quorum(HistoryReport {
            origin: Some(7),
            ..leader_of(log, &[1, 2, 3])
        })
    };
    let shrunk = Local {
        removed: vec![M5],
        ..member_with_quorum(leader_of("|a|x", &[1, 2, 3]))
    };

    assert!(!is_superseded(&shrunk, &grown(0)));
    assert!(!is_superseded(&restored("|x"), &grown(0)));
    assert!(!is_superseded(&restored("|x"), &grown(7)), "the same file");
    assert!(is_superseded(&restored("|a|x"), &grown(7)), "older copies");
}

#[test]
fn a_difference_is_remembered_until_a_state_is_replaced() {
    let (mut reports, vote) = (
        PeerReports::new(CONFIRMATION_TIME),
        Vote::new_committed(1, M2),
    );
    assert!(!reports.has_accepted(vote));
    let repaired = HistoryReport {
        state_id: 1,
        ..applied("|abc")
    };
    for (report, is_accepted) in [
        (applied("|ax"), false),
        (applied("|axc"), false),
        (repaired, true),
    ] {
        reports.judge(Instant::now(), &member("|ab"), M2, Some(vote), report);
        assert_eq!(reports.has_accepted(vote), is_accepted);
    }
    reports.compare_again(&applied("|abd"));
    assert!(!reports.has_accepted(vote));
}

#[test]
fn a_leader_that_raft_could_not_have_elected_is_rejected_before_it_has_applied_anything() {
    let local = Local {
        vote: Some(Vote::new_committed(2, M3)),
        ..member("|abc")
    };
    for (term, end_of_term_1, expected) in [
        (3, 3, Verdict::Accept),
        (3, 2, Verdict::Reject(Difference::Entries(4))),
        (2, 3, Verdict::Reject(Difference::Leaders(2))),
        // openraft tells a former leader about the later term.
        (1, 2, Verdict::Accept),
    ] {
        let terms = [(1, end_of_term_1), (term, 9)].map(|(term, index)| LogId { term, index });
        let report = HistoryReport {
            unapplied_terms: terms.into(),
            ..applied("|a")
        };
        assert_eq!(
            verdicts(&local, Some(Vote::new_committed(term, M2)), &report)[0],
            expected
        );
    }
}

#[test]
fn a_blank_member_stops_if_it_has_run_before() {
    let local = Local {
        is_blank: true,
        ..member("")
    };
    assert_eq!(verdicts(&local, None, &applied("|a"))[0], Verdict::Emptied);
    let late = HistoryReport {
        started_members: vec![2, 3],
        ..leading("|a")
    };
    assert_eq!(verdicts(&local, None, &late), [Verdict::Accept; 2]);
}

#[test]
fn a_sole_voter_stops_for_its_grown_cluster_unless_an_administrator_has_separated_them() {
    let stops =
        |local: &Local, report| matches!(verdicts(local, None, &report), [Verdict::Outdated(_), _]);
    assert!(stops(&founder("|x"), applied("|abc")));
    assert!(stops(&founder("|x"), upgraded("|abc", 4)));
    assert!(stops(
        &founder("|x"),
        HistoryReport {
            origin: Some(7),
            ..applied("|abc")
        }
    ));
    let forced = Local {
        removed: vec![M3],
        ..founder("|a|")
    };
    assert!(!stops(&forced, applied("|abc")));
    let mut restored = founder("|x");
    restored.report.origin = Some(7);
    assert!(!stops(&restored, applied("|abc")));
    // The entry that adds the sender is still in the log.
    let mut starting = Local {
        has_replayed: false,
        ..founder("|a")
    };
    starting.report.unapplied_terms = vec![LogId { term: 1, index: 3 }];
    assert!(!stops(&starting, applied("|abc")));
    let mut with_learner = founder("|ab|");
    with_learner.report.members.push(2);
    for (learner, is_proof) in [
        ("|ab", false),
        ("|ax", false),
        ("|abc", true),
        ("|ab|c", true),
    ] {
        let report = HistoryReport {
            voters: 1,
            ..applied(learner)
        };
        assert_eq!(stops(&with_learner, report), is_proof, "{learner}");
    }
}

#[test]
fn an_upgraded_member_does_not_depose_a_quorum_that_has_begun_again() {
    let local = Local {
        report: upgraded("|abc|d", 6),
        ..member("|abc|d")
    };
    let (vote, found) = (Some(Vote::new_committed(1, M2)), Difference::Term(1));
    assert_eq!(
        verdicts(&local, vote, &leading("|x")),
        [Verdict::Reject(found), Verdict::Diverged(found)]
    );
    let mut reports = PeerReports::new(CONFIRMATION_TIME);
    let [_, without_quorum] = [leading("|a"), applied("|a")]
        .map(|report| reports.judge(Instant::now(), &local, M2, vote, report));
    assert_eq!(without_quorum, Verdict::Accept);
}

#[test]
fn a_candidate_needs_what_any_member_of_this_history_has_applied() {
    let (mut reports, local) = (PeerReports::new(CONFIRMATION_TIME), member("|a"));
    reports.judge(Instant::now(), &local, M2, None, applied("|abc"));
    assert_eq!(reports.find_witness(&local, &applied("|ab")), Some(M2));
    let complete = HistoryReport {
        unapplied_terms: vec![LogId { term: 1, index: 3 }],
        ..applied("|a")
    };
    assert_eq!(reports.find_witness(&local, &complete), None);
    assert_eq!(reports.find_witness(&member("|a|"), &applied("|a|")), None);
}

#[test]
fn restored_data_is_compared_only_if_both_members_have_its_checksum() {
    let restored = |origin_content| HistoryReport {
        origin: Some(7),
        origin_content,
        ..HistoryReport::default()
    };
    let own = restored(Some(1));

    for same in [restored(Some(1)), restored(None)] {
        assert_eq!(super::difference::find(&own, &same), None);
        assert!(!super::difference::is_restored_without(&own, &same));
    }

    let other = restored(Some(2));
    assert_eq!(
        super::difference::find(&own, &other),
        Some(Difference::Origin)
    );
    assert!(super::difference::is_restored_without(&own, &other));
}
