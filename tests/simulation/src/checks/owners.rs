//! Checks that a lock or an election has at most one owner at any time.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::Conditions;

/// The time in which a client owned a lock. It ends before the client releases the lock, and at the latest when its lease
/// can have expired.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ownership {
    /// The create revision of the owner's key. Clients own the lock in this order.
    pub(crate) revision: i64,
    pub(crate) begin: Duration,
    pub(crate) end: Duration,
    pub(crate) ttl: Duration,
}

/// Fails if two clients owned the lock at the same time, or in the wrong order. If clocks are wrong, a member can end a
/// lease before its client knows.
pub(crate) fn check(owners: &[Ownership], conditions: Conditions) -> Result<()> {
    let mut owners = owners.to_vec();
    owners.sort_by_key(|owner| owner.begin);
    for pair in owners.windows(2) {
        let (previous, next) = (pair[0], pair[1]);
        ensure!(
            previous.end <= next.begin + previous.ttl - conditions.min_time(previous.ttl),
            "two clients own a lock at the same time: {previous:?} and {next:?}"
        );
        ensure!(
            previous.revision < next.revision,
            "a client has overtaken another one: {previous:?} and {next:?}"
        );
    }
    Ok(())
}

/// Fails if an observer of an election has seen a former leader again, also in a later one of its sessions. Leaders are
/// described by the create revision of their key, and the revision of their last change.
pub(crate) fn check_observed(sessions: &[Vec<(i64, i64)>]) -> Result<()> {
    let is_sorted =
        |leaders: &Vec<(i64, i64)>| leaders.is_sorted_by(|previous, next| previous < next);
    // A new session begins with the current leader, which can be the last one of the previous session.
    ensure!(
        sessions.iter().all(is_sorted) && sessions.iter().flatten().is_sorted(),
        "an observer has seen a former leader again: {sessions:?}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(revision: i64, begin: u64, end: u64) -> Ownership {
        Ownership {
            revision,
            begin: Duration::from_secs(begin),
            end: Duration::from_secs(end),
            ttl: Duration::from_secs(5),
        }
    }

    #[test]
    fn owners_take_turns() {
        let check = |owners: &[Ownership]| check(owners, Conditions::default());
        assert!(check(&[owner(5, 3, 4), owner(2, 1, 3)]).is_ok());
        assert!(check(&[owner(2, 1, 4), owner(5, 3, 5)]).is_err());
        assert!(check(&[owner(5, 1, 2), owner(2, 3, 4)]).is_err());
    }

    #[test]
    fn a_fast_clock_ends_an_ownership_early() {
        let owners = [owner(2, 1, 4), owner(5, 3, 5)];
        let conditions = Conditions {
            clock_error_percent: 25,
            ..Conditions::default()
        };
        assert!(check(&owners, conditions).is_ok());
    }

    #[test]
    fn a_former_leader_does_not_return() {
        assert!(check_observed(&[vec![(2, 2), (2, 4), (5, 5)]]).is_ok());
        assert!(check_observed(&[vec![(2, 2), (5, 5), (2, 4)]]).is_err());
        assert!(check_observed(&[vec![(2, 2), (2, 4)], vec![(2, 4), (5, 5)]]).is_ok());
        assert!(check_observed(&[vec![(2, 2), (5, 5)], vec![(2, 4)]]).is_err());
    }
}
