//! Which times and histories an archive offers after restarts, steps of the clock and rollbacks.

use std::fs;

use super::RecoveryTarget::{End, Revision, Time};
use super::archives::{Archive, START, assert_fails, restore};
use super::*;
use crate::pieces::encode_pieces;

#[track_caller]
fn assert_revisions(archive: &Archive, by_second: &[(i64, i64)]) {
    for &(second, revision) in by_second {
        let reached = archive.restore(Time(second * 1000)).unwrap();
        assert_eq!(reached.revision, revision, "at {second}");
        assert_eq!(reached.time, ReachedTime::At(second * 1000));
    }
}

/// Removes from the files what earlier versions do not record.
fn make_old(archive: &Archive) {
    for (path, content) in archive.files() {
        let pieces = PieceReader::new(&*content).map(|piece| Piece {
            observed_since_ms: 0,
            written_ms: 0,
            ..piece.unwrap()
        });
        fs::write(path, encode_pieces(pieces.collect(), &mut 0).unwrap()).unwrap();
    }
}

#[test]
fn only_times_that_a_running_archiver_has_confirmed_are_restored() {
    let mut archive = Archive::new();
    archive.receive(150, 6);
    archive.wait_until(400);
    // The cluster seems to have been idle while no archiver ran.
    archive.offset_ms = 250;
    archive.restart(402, 6);
    archive.offset_ms = 0;
    archive.receive(410, 7);
    // It was not idle.
    archive.restart(412, 8);
    archive.receive_without_probe(412, response(8));
    archive.wait_until(430);
    // The watch stalls.
    archive.skip_to(430, 9);
    archive.wait_until(439);
    archive.receive_without_probe(440, response(9));
    archive.wait_until(450);
    // The probes stall, first for an election.
    archive.skip_to(455, 9);
    archive.wait_until(460);
    archive.skip_to(479, 9);
    archive.wait_until(490);
    archive.write();

    let windows = [100..=400, 402..=410, 412..=430, 440..=460, 480..=490];
    assert_eq!(archive.verify_windows(), [windows]);
    assert_revisions(
        &archive,
        &[(149, 5), (150, 6), (300, 6), (410, 7), (457, 9)],
    );
    for (time, message) in [
        (99_999, "is 1970-01-01T00:01:40Z, and an earlier"),
        (401_000, "are 1970-01-01T00:06:40Z and 1970-01-01T00:06:43Z"),
        (430_001, "no archiver has confirmed"),
        (490_001, "is 1970-01-01T00:08:10Z, and an archiver"),
    ] {
        assert_fails(archive.restore(Time(time)), message);
    }

    let late = archive.restore(Revision(8)).unwrap();
    assert_eq!(late.time, ReachedTime::Before(412_000));
    assert_eq!(archive.restore(End).unwrap().revision, 9);

    let root = tempfile::tempdir().unwrap();
    let later = engine_at(&root, "a", 7);
    let before_snapshot = archive.replay(&later, 7, any_history(Time(300_000)));
    assert_fails(before_snapshot, "is 1970-01-01T00:06:50Z, and an earlier");
}

#[test]
fn a_clock_that_was_ahead_spoils_only_the_times_that_it_has_shown() {
    for is_old in [false, true] {
        let mut archive = Archive::new();
        archive.receive(105, 6);
        archive.wait_until(110);
        archive.offset_ms = 500_000;
        archive.wait_until(114);
        archive.write();
        archive.offset_ms = 0;
        archive.receive(120, 7);
        archive.receive(130, 8);
        // The clock shows the times again.
        for minute in 3..12 {
            archive.wait_until(minute * 60);
            archive.write();
        }
        if is_old {
            make_old(&archive);
        }

        assert_eq!(
            archive.verify_windows(),
            [[100..=110, 115..=610, 614..=660]]
        );
        assert_revisions(
            &archive,
            &[(110, 6), (119, 6), (129, 7), (610, 8), (615, 8)],
        );
        assert_fails(archive.restore(Time(612_000)), "more than once");
        assert_eq!(archive.restore(End).unwrap().revision, 8);
    }
}

#[test]
fn a_step_back_removes_only_times_with_two_states() {
    let mut archive = Archive::new();
    archive.receive(120, 6);
    archive.wait_until(150);
    archive.offset_ms = -41_000;
    // The clock shows 140 and 170.
    archive.receive(181, 7);
    archive.receive(211, 8);
    archive.write();

    assert_eq!(
        archive.verify_windows(),
        [[100..=109, 120..=139, 120..=139, 150..=170]]
    );
    assert_revisions(&archive, &[(109, 5), (120, 6), (139, 6), (151, 7)]);
    for second in [110, 119, 140, 150] {
        assert_fails(archive.restore(Time(second * 1000)), "more than once");
    }
    assert_eq!(archive.restore(Revision(7)).unwrap().revision, 7);
}

#[test]
fn steps_below_the_precision_do_not_count() {
    let mut archive = Archive::new();
    let mut revision = START;
    for (second, offset_ms) in [(110, 2900), (120, 0), (130, -2900), (140, 0)] {
        archive.wait_until(second - 1);
        archive.offset_ms = offset_ms;
        revision += 1;
        archive.receive_without_probe(second, response(revision));
    }
    archive.write();
    assert_eq!(archive.verify_windows(), [[100..=140]]);

    // Nor do they during a restart.
    archive.offset_ms = -3000;
    archive.restart(141, revision);
    archive.receive(142, revision + 1);
    archive.wait_until(153);
    archive.write();
    assert_eq!(archive.verify_windows(), [[100..=140, 140..=150]]);
}

/// Returns the archive of a machine that has written until second 130, and one of its image from
/// second 110, which starts at second 140.
fn original_and_image() -> (Archive, Archive) {
    let mut original = Archive::new();
    original.receive(105, 6);
    original.wait_until(110);
    original.write();
    let image = original.fork(140, 6);

    for revision in 7..=9 {
        original.receive(110 + revision, revision);
    }
    original.wait_until(130);
    original.write();
    (original, image)
}

#[test]
fn a_copy_with_the_files_of_a_machine_from_an_image_has_both_histories() {
    for (has_written, is_old) in [(false, false), (true, false), (false, true), (true, true)] {
        let (copy, mut image) = original_and_image();
        image.wait_until(144);
        if has_written {
            let mut other = response(7);
            other.events.pop();
            image.receive_without_probe(145, other);
        }
        image.wait_until(150);
        image.write();
        copy.add_files_of(&image);
        if is_old {
            make_old(&copy);
        }

        assert_eq!(copy.verify_windows(), [[100..=130], [140..=150]]);
        assert_revisions(&copy, &[(110, 6), (118, 8), (130, 9), (141, 6)]);
        assert_fails(copy.restore(Time(135_000)), "no archiver has confirmed");
        assert_fails(copy.restore(End), "choose one with --history");
        assert_eq!(copy.restore_in(1, End).unwrap().revision, 9);
        let newest = 6 + i64::from(has_written);
        assert_eq!(copy.restore_in(2, End).unwrap().revision, newest);
        assert_fails(copy.restore_in(3, End), "there is no history 3");

        assert_eq!(copy.restore(Revision(6)).unwrap().found_history, Some(1));
        assert_eq!(copy.restore(Revision(7)).is_err(), has_written);
        assert_eq!(copy.restore(Revision(9)).unwrap().revision, 9);
    }
}

#[test]
fn concatenated_files_have_the_same_histories() {
    let (copy, mut image) = original_and_image();
    image.write();
    copy.add_files_of(&image);
    let files = copy.files().into_iter();
    let all = Vec::from_iter(files.flat_map(|(_, content)| content));

    let read = || PieceReader::new(&*all);
    assert_eq!(restore(read, Time(125_000)).unwrap().revision, 9);
    assert_fails(restore(read, End), "choose one with --history");
}

#[test]
fn a_time_that_two_histories_have_needs_a_choice() {
    let mut copy = Archive::new();
    // The machine returns with the clock of its image.
    let mut image = copy.fork(101, START);
    copy.receive(110, 6);
    copy.wait_until(120);
    copy.write();
    image.wait_until(130);
    image.write();
    copy.add_files_of(&image);

    assert_fails(copy.restore(Time(115_000)), "choose one with --history");
    assert_eq!(copy.restore_in(1, Time(115_000)).unwrap().revision, 6);
    assert_eq!(copy.restore_in(2, Time(115_000)).unwrap().revision, 5);
}

#[test]
fn two_archivers_of_one_cluster_have_one_history() {
    let mut first = Archive::new();
    let mut second = first.fork(102, START);
    second.offset_ms = 700;
    for revision in 6..=12 {
        if revision <= 10 {
            first.receive(revision * 20, revision);
        }
        second.receive(revision * 20, revision);
        // Their files end at different revisions.
        if revision % 2 == 0 {
            first.write();
        } else {
            second.write();
        }
    }
    second.write();
    first.add_files_of(&second);

    assert_eq!(first.verify_windows(), [[100..=200, 102..=240]]);
    assert_revisions(&first, &[(101, 5), (150, 7), (230, 11)]);
    assert_eq!(first.restore(End).unwrap().revision, 12);
}

#[test]
fn an_archiver_that_takes_over_has_the_same_history_whatever_its_clock_shows() {
    for offset_ms in [-6_000, -60_000, 6_000] {
        let mut first = Archive::new();
        first.receive(105, 6);
        first.wait_until(110);
        first.write();
        let mut second = first.fork(111, 6);
        second.offset_ms = offset_ms;
        second.restart(112, 6);

        first.wait_until(120);
        first.write();
        second.receive(121, 7);
        second.write();
        first.add_files_of(&second);

        assert_eq!(first.verify_windows().len(), 1, "{offset_ms}");
        assert_eq!(first.restore(End).unwrap().revision, 7);
    }
}

#[test]
fn a_member_from_an_image_that_catches_up_has_the_same_history() {
    let (copy, _) = original_and_image();
    let mut image = Archive::new().fork(140, 9);
    image.receive_without_probe(140, response(6));
    image.write();
    copy.add_files_of(&image);
    assert_eq!(copy.verify_windows(), [[100..=130]]);
    assert_eq!(copy.restore(End).unwrap().revision, 9);
}

#[test]
fn old_files_confirm_idle_time_unless_their_archiver_was_silent_for_long() {
    let mut archive = Archive::new();
    archive.restart(160, START);
    archive.restart(3760, START);
    archive.write();
    make_old(&archive);
    assert_eq!(archive.verify_windows(), [[100..=160, 3760..=3760]]);

    // With a long --every, all files are so far apart.
    let mut archive = Archive::new();
    for second in [400, 700, 1000] {
        archive.wait_until(second);
        archive.write();
    }
    make_old(&archive);
    assert_eq!(archive.verify_windows(), [[100..=100, 400..=1000]]);
}
