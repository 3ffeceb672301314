use super::*;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const HOUR: u64 = 3600;
const NOW: u64 = 10_000 * HOUR;
const FULL: Option<SpaceLimit> = Some(SpaceLimit::Disk(MIN_DEFAULT_RESERVE_BYTES));
/// Three recent backups of 100 MiB.
const THREE: &[(u64, u64)] = &[(3, 90), (2, 90), (1, 90)];

pub(super) fn name(number: u64, unix_time: u64, log_id: u32) -> Name {
    Name::of_file(&format!("{number:08}-{unix_time:010}-{log_id:08x}")).unwrap()
}

/// Each backup has its age in hours, a snapshot of 10 MiB, and these MiB of changes. Their numbers
/// begin at 0. The limits are 40 hours and 400 MiB, and the free space has long been the same.
fn situation(backups: &[(u64, u64)], free_mib: u64) -> Situation {
    let numbered = (0..).zip(backups);
    let candidates = numbered.map(|(number, (hours, mib))| Candidate {
        name: name(number, NOW - hours * HOUR, 1),
        usage: Usage {
            snapshot_bytes: 10 * MIB,
            changes_bytes: mib * MIB,
            ..Usage::default()
        },
        age: Duration::from_secs(hours * HOUR),
        last_copy: None,
        is_held: false,
    });
    Situation {
        limits: Limits {
            retention: Duration::from_secs(40 * HOUR),
            max_bytes: 400 * MIB,
            reserve_bytes: None,
        },
        backups: candidates.collect(),
        disk: Disk {
            bytes: 2000 * MIB,
            free_bytes: free_mib * MIB,
            is_shared: true,
        },
        lasting_free_bytes: free_mib * MIB,
        unix_time: NOW,
    }
}

#[track_caller]
fn expect(decision: &Decision, deletions: &[u64], reached_limit: Option<SpaceLimit>) {
    let numbers = Vec::from_iter(decision.deletions.iter().map(|name| name.number));
    assert_eq!(numbers, deletions);
    assert_eq!(decision.reached_limit, reached_limit);
}

fn spared(decision: &Decision) -> Vec<(u64, Exception)> {
    let spared = decision.spared.iter();
    spared.map(|one| (one.name.number, one.exception)).collect()
}

#[test]
fn the_oldest_backups_give_way_to_the_age_the_size_and_the_disk() {
    let decide = |backups, free_mib| situation(backups, free_mib).make_room_for_changes();
    expect(&decide(&[(60, 0), (41, 0), (39, 0)], 1000), &[0], None);
    expect(&decide(&[(900, 0), (0, 0)], 1000), &[], None);
    expect(&decide(&[(900, 0)], 1000), &[], None);
    expect(&decide(&[(3, 90), (2, 90), (1, 200)], 1000), &[0], None);
    expect(
        &decide(&[(2, 0), (1, 400)], 1000),
        &[0],
        Some(SpaceLimit::Size),
    );
    expect(&decide(THREE, 560), &[], None);
    expect(&decide(THREE, 530), &[0], None);
    expect(&decide(THREE, 320), &[0, 1], None);
    expect(&decide(THREE, 100), &[0, 1], FULL);
    expect(&decide(THREE, 10), &[0, 1, 2], FULL);
    expect(&decide(&[], 10), &[], FULL);
}

#[test]
fn a_recent_shortage_costs_a_backup_only_if_writes_are_in_danger() {
    let recent = |free_mib| Situation {
        lasting_free_bytes: 560 * MIB,
        ..situation(THREE, free_mib)
    };
    expect(&recent(530).make_room_for_changes(), &[], None);
    expect(&recent(500).make_room_for_changes(), &[], None);
    expect(&recent(315).make_room_for_changes(), &[], FULL);
    expect(&recent(500).make_room_for_snapshot(60 * MIB), &[], FULL);
    expect(&recent(530).make_room_for_snapshot(40 * MIB), &[], FULL);
    expect(&recent(250).make_room_for_changes(), &[0], FULL);

    // This snapshot would need the space in any case.
    expect(&recent(530).make_room_for_snapshot(60 * MIB), &[0], None);
}

#[test]
fn changes_use_the_reserve_only_if_older_backups_can_give_it_back() {
    let mut alone = situation(&[(1, 90)], 500);
    alone.lasting_free_bytes = GIB;
    expect(&alone.make_room_for_changes(), &[], FULL);
}

#[test]
fn changes_do_not_use_the_reserve_near_the_threshold_of_the_kubelet() {
    for (free_mib, is_paused) in [(1590, false), (1510, true)] {
        let mut node = situation(THREE, free_mib);
        node.disk.bytes = 10_000 * MIB;
        node.lasting_free_bytes = 5000 * MIB;
        assert_eq!(
            node.make_room_for_changes().reached_limit.is_some(),
            is_paused
        );
    }
}

#[test]
fn no_backup_is_deleted_in_vain() {
    expect(&situation(THREE, 300).make_room_for_changes(), &[], FULL);
    expect(&situation(THREE, 10).make_room_for_snapshot(MIB), &[], FULL);
    expect(
        &situation(&[(1, 0)], 250).make_room_for_changes(),
        &[],
        FULL,
    );
    expect(
        &situation(&[(1, 30)], 10).make_room_for_changes(),
        &[],
        FULL,
    );

    let mut other_disk = situation(THREE, 10);
    other_disk.disk.is_shared = false;
    expect(&other_disk.make_room_for_changes(), &[], FULL);
}

#[test]
fn the_archiver_ends_before_its_backup_is_deleted() {
    let decision = situation(&[(1, 380)], 250).make_room_for_changes();
    expect(&decision, &[0], FULL);
}

#[test]
fn a_last_copy_does_not_give_way_to_writes() {
    for (number, reason) in [
        (0, LastCopy::Lost),
        (1, LastCopy::Replaced),
        (2, LastCopy::Damage),
        (2, LastCopy::Unconfirmed),
    ] {
        let mut full = situation(THREE, 10);
        full.backups[number as usize].last_copy = Some(reason);
        let decision = full.make_room_for_changes();
        let others = Vec::from_iter((0..3).filter(|other| *other != number));
        expect(&decision, &others, FULL);
        assert_eq!(spared(&decision), [(number, Exception::LastCopy(reason))]);
    }
}

#[test]
fn a_last_copy_does_not_give_way_to_a_lasting_shortage() {
    let mut short = situation(THREE, 500);
    short.backups[0].last_copy = Some(LastCopy::Lost);
    expect(&short.make_room_for_changes(), &[1], None);
    expect(&short.make_room_for_snapshot(MIB), &[1], None);
}

#[test]
fn of_the_last_copies_only_a_replaced_one_gives_way_to_the_age_and_the_size() {
    let old: &[_] = &[(80, 0), (70, 0), (1, 0)];
    let large: &[_] = &[(3, 200), (2, 90), (1, 90)];
    for backups in [old, large] {
        let mut situation = situation(backups, 1000);
        situation.backups[0].last_copy = Some(LastCopy::Replaced);
        expect(&situation.make_room_for_changes(), &[0], None);

        situation.backups[0].last_copy = Some(LastCopy::Lost);
        let decision = situation.make_room_for_changes();
        expect(&decision, &[], None);
        assert_eq!(
            spared(&decision),
            [(0, Exception::LastCopy(LastCopy::Lost))]
        );
    }
}

#[test]
fn a_last_copy_within_the_limits_is_not_reported() {
    let mut situation = situation(THREE, 1000);
    situation.backups[0].last_copy = Some(LastCopy::Lost);
    situation.backups[2].last_copy = Some(LastCopy::Unconfirmed);
    assert_eq!(spared(&situation.make_room_for_changes()), []);
}

#[test]
fn another_backup_goes_in_place_of_a_held_one_only_for_writes() {
    let decide = |backups, free_mib| {
        let mut situation = situation(backups, free_mib);
        situation.backups[0].is_held = true;
        let decision = situation.make_room_for_changes();
        assert_eq!(spared(&decision), [(0, Exception::Held)]);
        decision
    };
    expect(&decide(&[(60, 0), (41, 0), (39, 0)], 1000), &[], None);
    expect(&decide(&[(3, 90), (2, 90), (1, 200)], 1000), &[], None);
    expect(&decide(THREE, 500), &[], FULL);
    expect(&decide(THREE, 10), &[1, 2], FULL);
}

#[test]
fn the_default_reserve_is_above_the_threshold_of_the_kubelet() {
    let Situation { limits, disk, .. } = situation(&[], 0);
    for bytes in [GIB, 20 * GIB, 200 * GIB, 4000 * GIB] {
        let reserve = Disk { bytes, ..disk }.reserve(&limits);
        assert!(reserve > bytes / 1000 * 155, "{bytes}");
    }
}

#[test]
fn the_reserve_of_the_flag_leaves_room_for_the_writes_of_the_member() {
    let Situation {
        mut limits,
        mut disk,
        ..
    } = situation(&[], 0);
    limits.reserve_bytes = Some(MIB);
    assert_eq!(disk.reserve(&limits), 320 * MIB);
    disk.is_shared = false;
    assert_eq!(disk.reserve(&limits), MIB);
}

#[test]
fn a_snapshot_may_have_half_of_the_size_beside_any_newest_backup() {
    let situation = situation(&[(2, 0), (1, 380)], 1500);
    let decide = |mib| situation.make_room_for_snapshot(mib * MIB);
    expect(&decide(10), &[0], None);
    expect(&decide(200), &[0], None);
    expect(&decide(201), &[], Some(SpaceLimit::Size));
}

#[test]
fn a_backup_ends_at_a_quarter_of_the_age_the_size_or_the_disk() {
    for (backups, free_mib, expected) in [
        (&[(9, 100)][..], 1000, false),
        (&[(10, 0)], 1000, true),
        (&[(0, 101)], 1000, true),
        (&[(0, 50)], 600, true),
        (&[], 1000, true),
    ] {
        let is_due = situation(backups, free_mib).is_snapshot_due();
        assert_eq!(is_due, expected, "{backups:?}, {free_mib}");
    }
}

#[test]
fn a_damaged_last_copy_spares_its_predecessors_back_to_an_intact_one() {
    let decide = |last_copy, damaged: &[u64]| {
        let mut situation = situation(&[(4, 30), (3, 30), (2, 30), (1, 30)], 100);
        situation.backups[3].last_copy = Some(last_copy);
        let is_intact = |name: Name| Ok(!damaged.contains(&name.number));
        fallbacks::spare_fallbacks(&mut situation.backups, is_intact).unwrap();
        situation.make_room_for_changes()
    };

    for last_copy in [LastCopy::Lost, LastCopy::Replaced, LastCopy::Unconfirmed] {
        expect(&decide(last_copy, &[2]), &[0, 1, 2], FULL);
        expect(&decide(last_copy, &[3]), &[0, 1], FULL);
        expect(&decide(last_copy, &[2, 3]), &[0], FULL);
    }
}
