use super::*;

const WRONG: CheckResult = Err(Violation::WrongTime(0));
const UNOBSERVED: CheckResult = Err(Violation::UnobservedTime(0));

/// Returns the past of a member that starts at second 0, and gets write `n` at second `10 * n`.
fn with_writes(count: usize) -> Past {
    let mut past = Past::default();
    past.record_start(0, 0);
    for write in 0..count {
        let time = 10_000 * write as Time;
        past.record_sent(write, time);
        past.record_read(0, time + 10, 0, (0..=write).collect());
    }
    past
}

/// Judges a restore with the first `count` writes.
fn restore(past: &Past, second: Time, count: usize) -> CheckResult {
    past.check_restore(0, second * 1000, &(0..count).collect(), Ending::Stop)
}

#[test]
fn a_state_has_the_settled_writes_and_no_later_ones() {
    let past = with_writes(3);
    assert_eq!(restore(&past, 15, 1), WRONG);
    assert_eq!(restore(&past, 15, 2), Ok(()));
    assert_eq!(restore(&past, 15, 3), WRONG);

    assert_eq!(restore(&past, 12, 1), Ok(()));
    assert_eq!(restore(&past, 12, 2), Ok(()));
}

#[test]
fn a_rollback_changes_only_later_times() {
    let mut past = with_writes(3);
    past.record_end(0, 30_000);
    past.record_start(0, 40_000);
    past.record_read(0, 41_000, 0, [0].into());

    assert_eq!(restore(&past, 29, 1), WRONG);
    assert_eq!(restore(&past, 32, 3), Ok(()));
    assert_eq!(restore(&past, 39, 1), UNOBSERVED);
    assert_eq!(restore(&past, 40, 1), Ok(()));
}

#[test]
fn a_member_that_does_not_answer_must_not_claim_an_old_state() {
    let mut past = with_writes(1);
    past.record_sent(1, 10_000);
    past.record_read(1, 10_010, 0, [0, 1].into());
    assert_eq!(restore(&past, 15, 1), WRONG);
}

#[test]
fn a_time_is_that_of_the_members_clock() {
    let mut past = with_writes(3);
    past.record_clock_step(0, 14_000, 1_000_000);
    past.record_clock_step(0, 17_000, 0);
    past.record_end(0, 30_000);

    assert_eq!(restore(&past, 1015, 2), Ok(()));
    assert_eq!(restore(&past, 1025, 2), UNOBSERVED);
    assert_eq!(restore(&past, 25, 2), WRONG);
    assert_eq!(restore(&past, 25, 3), Ok(()));
}

#[test]
fn no_state_is_right_for_a_time_that_the_clock_has_shown_with_two() {
    let mut past = with_writes(3);
    past.record_clock_step(0, 18_000, -10_000);
    assert_eq!(restore(&past, 14, 2), WRONG);
    assert_eq!(restore(&past, 14, 3), WRONG);
    assert_eq!(restore(&past, 5, 1), Ok(()));

    let from_copy = past.check_restore(0, 14_000, &[0, 1].into(), Ending::Unknown);
    assert_eq!(from_copy, Ok(()));
}

#[test]
fn a_step_of_the_clock_excuses_only_the_times_that_it_repeats() {
    let mut past = with_writes(5);
    for second in [5, 15, 35, 45] {
        past.record_quiet_time(second * 1000);
    }
    past.record_clock_step(0, 21_000, -8_000);
    assert_eq!(past.confirmable_times(0), [5_000, 27_000]);
}
