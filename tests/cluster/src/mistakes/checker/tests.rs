use metastore_harness::{Engine, Exit};

use super::*;
use crate::mistakes::plan::Scope;
use crate::mistakes::step::Binary::{Etcd, Previous, Tested};
use crate::mistakes::verdict::{Exception, Violation};
use crate::mistakes::writes::View;

type Outcome = Result<Option<Excuse>, Violation>;

/// Returns a running cluster whose members have write 0.
fn cluster(size: usize, first_binary: Binary) -> Checker {
    let mut checker = Checker::new(Setup {
        scope: Scope::Directories,
        size,
        engine: Engine::Memory,
        first_binary,
        has_founder: size > 1,
        is_kubernetes: true,
        uses_previous_release: true,
        has_grown: false,
        has_separate_log: false,
        has_auto_repair: false,
    });
    checker.start(&Vec::from_iter(0..size), first_binary);
    checker.write(&[0]);
    checker
}

/// Returns a stopped cluster in which node 2 has missed write 1, and a copy of node 1 from before that write.
fn with_lagging_member() -> (Checker, Disk) {
    let mut checker = cluster(3, Tested);
    let copy = checker.describe_copy(1, &[0].into());
    checker.stop(&[2]);
    checker.write(&[0, 1]);
    checker.stop(&[0, 1]);
    (checker, copy)
}

fn excused(exception: Exception) -> Outcome {
    Ok(Some(Excuse::Exception(exception)))
}

fn lost(node: Node, write: WriteId) -> Outcome {
    Err(Violation::LostWrites(node, [write].into()))
}

impl Checker {
    fn start(&mut self, nodes: &[Node], binary: Binary) {
        for &node in nodes {
            self.stop(&[node]);
            self.record_original_flags(node);
            self.record_start(node, binary, &self.held_by(node));
            self.record_listening(node);
        }
    }

    fn stop(&mut self, nodes: &[Node]) {
        for &node in nodes {
            self.check_end(node, |_| (0..10).collect()).unwrap();
        }
    }

    /// Acknowledges the last write of `history`, which all running members then serve.
    fn write(&mut self, history: &[WriteId]) {
        let nodes = self.running_nodes();
        self.check_write(nodes[0], history[history.len() - 1], history.len() as i64)
            .unwrap();
        for node in nodes {
            self.read(node, history).unwrap();
        }
    }

    fn read(&mut self, node: Node, history: &[WriteId]) -> Outcome {
        let history = (1..).zip(history.iter().copied()).collect();
        self.check_read(
            node,
            &View {
                history,
                ..View::default()
            },
        )
    }
}

#[test]
fn a_read_has_all_acknowledged_writes_and_may_have_others() {
    let mut checker = cluster(3, Tested);
    assert_eq!(checker.read(0, &[0, 7]), Ok(None));
    assert_eq!(checker.read(1, &[]), lost(1, 0));
    let view = View {
        has_wrong_data: true,
        ..View::default()
    };
    assert_eq!(checker.check_read(2, &view), Err(Violation::WrongData(2)));
}

#[test]
fn a_rollback_excuses_only_later_writes_and_only_without_an_intact_peer() {
    for (nodes, history, outcome) in [
        (&[1, 2][..], &[0][..], excused(Exception::RolledBack)),
        (&[1, 2], &[], lost(2, 0)),
        (&[0, 1, 2], &[0], lost(2, 1)),
    ] {
        let (mut checker, copy) = with_lagging_member();
        checker.record_rollback(1, copy);
        checker.start(nodes, Tested);
        assert_eq!(checker.read(2, history), outcome);
    }
}

#[test]
fn an_excused_loss_does_not_excuse_two_histories() {
    let (mut checker, copy) = with_lagging_member();
    checker.record_rollback(1, copy);
    checker.start(&[1, 2], Tested);
    checker.write(&[0, 2]);
    checker.start(&[0], Tested);
    assert_eq!(checker.read(0, &[0, 1]), lost(0, 2));
    assert_eq!(
        checker.read(0, &[0, 1, 2]),
        Err(Violation::MixedHistories(0, 2))
    );
}

#[test]
fn an_emptied_minority_excuses_nothing_unless_an_older_binary_runs() {
    for (binary, outcome) in [
        (Tested, lost(2, 1)),
        (Previous, excused(Exception::OlderBinary)),
    ] {
        let (mut checker, _) = with_lagging_member();
        checker.record_emptied(1);
        checker.start(&[1, 2], binary);
        assert_eq!(checker.read(2, &[0]), outcome);
    }
}

#[test]
fn an_emptied_majority_is_excused_only_while_the_intact_member_is_down() {
    for (stopped, outcome) in [
        (&[0, 1, 2][..], excused(Exception::EmptiedMajority)),
        (&[1, 2], lost(1, 0)),
    ] {
        let mut checker = cluster(3, Etcd);
        checker.stop(stopped);
        checker.record_emptied(1);
        checker.record_emptied(2);
        checker.start(&[1, 2], Tested);
        assert_eq!(checker.read(1, &[]), outcome);
    }
}

#[test]
fn a_founder_is_excused_until_its_first_contact() {
    let (mut checker, _) = with_lagging_member();
    checker.record_emptied(0);
    checker.start(&[0], Tested);
    assert_eq!(checker.read(0, &[]), excused(Exception::Founder));
    assert!(!checker.is_founder_in_contact(0));
    checker.start(&[1, 2], Tested);
    assert!(checker.is_founder_in_contact(0) && checker.must_serve(1));
    assert_eq!(checker.check_refusal(0, true), Ok(()));
    checker.start(&[0], Tested);
    assert_eq!(
        checker.read(0, &[]),
        Err(Violation::FounderServesAfterContact(0))
    );
}

#[test]
fn of_all_damage_only_a_zeroed_end_is_excused() {
    for (part, outcome) in [
        (Damaged::EndOfLog, excused(Exception::RolledBack)),
        (Damaged::NewestSegment, lost(0, 0)),
        (Damaged::Other, lost(0, 0)),
    ] {
        let mut checker = cluster(1, Tested);
        checker.record_damage(0, part);
        checker.start(&[0], Tested);
        assert_eq!(checker.read(0, &[]), outcome);
    }
}

#[test]
fn etcd_may_serve_its_old_files_only_after_a_revert() {
    for (reverted, outcome) in [(&[][..], lost(0, 1)), (&[0], Ok(Some(Excuse::Requested)))] {
        let mut checker = cluster(1, Etcd);
        checker.start(&[0], Tested);
        checker.write(&[0, 1]);
        checker.stop(&[0]);
        checker.record_revert(reverted);
        checker.start(&[0], Etcd);
        assert_eq!(checker.must_serve(0), !reverted.is_empty());
        assert_eq!(checker.read(0, &[0]), outcome);
    }
}

#[test]
fn a_recovery_keeps_what_its_source_has() {
    let (mut checker, _) = with_lagging_member();
    assert_eq!(checker.check_snapshot(2, &[0].into()), Ok(()));
    assert_eq!(
        checker.check_snapshot(1, &[0].into()),
        Err(Violation::IncompleteSnapshot(1, [1].into()))
    );
    checker.record_restore(&[0, 1, 2], &[0].into());
    checker.start(&[0, 1], Tested);
    assert_eq!(checker.read(0, &[0]), Ok(None));
    assert_eq!(checker.read(1, &[]), lost(1, 0));
}

#[test]
fn a_forced_cluster_of_kubernetes_uses_no_revision_again() {
    let (mut checker, _) = with_lagging_member();
    checker.record_force(2, &Writes::new());
    checker.start(&[2], Tested);
    assert_eq!(checker.read(2, &[0]), Ok(None));
    assert_eq!(
        checker.check_write(2, 2, 2),
        Err(Violation::RevisionUsedAgain(2, 2))
    );
    assert_eq!(checker.check_write(2, 3, 3), Ok(()));
}

#[test]
fn a_start_may_delete_a_copy_but_not_the_last() {
    let (mut checker, _) = with_lagging_member();
    checker.start(&[0, 1], Tested);
    assert_eq!(checker.check_end(0, |node| (0..=node).collect()), Ok(()));
    assert_eq!(
        checker.check_end(1, |_| [0].into()),
        Err(Violation::LastCopyDestroyed(1, [1].into()))
    );
}

#[test]
fn only_the_damaged_member_may_refuse_and_only_with_a_reason() {
    let mut checker = cluster(3, Tested);
    checker.record_damage(0, Damaged::Other);
    assert_eq!(checker.check_refusal(0, true), Ok(()));
    assert_eq!(checker.check_refusal(0, false), Err(Violation::NoReason(0)));
    assert_eq!(
        checker.check_refusal(1, true),
        Err(Violation::FalseAlarm(1))
    );

    let error = [r#"{"level":"fatal","msg":"the log is corrupt"}"#.to_owned()];
    assert!(has_reason(Exit::Code(65), &error));
    assert!(!has_reason(Exit::Signal(6), &error));
    assert!(!has_reason(Exit::Code(1), &[]));
    assert!(!has_reason(
        Exit::Code(1),
        &["thread 'raft' panicked".to_owned()]
    ));
}

#[test]
fn an_emptied_sole_member_may_serve_only_without_its_backups() {
    let mut checker = cluster(1, Tested);
    checker.stop(&[0]);
    checker.record_emptied(0);
    checker.start(&[0], Tested);
    assert!(checker.would_found_alone(0));

    checker.record_beside_backups(0);
    let outcome = checker.check_read(0, &View::default());
    assert_eq!(outcome, Err(Violation::ServesBesideBackups(0)));

    checker.start(&[0], Tested);
    let outcome = checker.check_read(0, &View::default());
    assert_eq!(outcome, excused(Exception::EmptiedMajority));
}
