//! What the checker rejects, and the few losses that it accepts.

use std::fmt;

use super::step::Node;
use super::writes::{WriteId, Writes};

/// A loss that no member can know about. `limitations.md` has the same list. A further one needs two runs that the
/// member cannot tell apart, in one of which it must serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exception {
    RolledBack,
    EmptiedMajority,
    Founder,
    OlderBinary,
}

/// Why a read may lack an acknowledged write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Excuse {
    /// An administrator has asked for the loss, with a restore or `import revert`.
    Requested,
    Exception(Exception),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Violation {
    LostWrites(Node, Writes),
    /// A key or value that no client has written.
    WrongData(Node),
    /// The write has another revision or predecessor than in an earlier response.
    MixedHistories(Node, WriteId),
    RevisionUsedAgain(Node, i64),
    LastCopyDestroyed(Node, Writes),
    IncompleteSnapshot(Node, Writes),
    FounderServesAfterContact(Node),
    AcknowledgesWithoutDirectory(Node),
    IntactQuorumDoesNotServe(Node),
    /// A member with `--auto-repair` does not serve, although no refusal applies.
    NotRepaired(Node),
    /// Its own backups are damaged, or restore a state that has never existed.
    WrongBackup(Node),
    /// A restore has given another state than the cluster had at the requested time.
    WrongTime(Node),
    /// The backups offer a time at which their member did not run.
    UnobservedTime(Node),
    /// The backups lack a time at which their member served, and its clock was steady.
    TimeNotOffered(Node),
    /// A restore has selected one of several histories without a warning.
    SilentChoice(Node),
    /// The backups lack these writes after a normal stop.
    IncompleteBackup(Node, Writes),
    /// A member has deleted a backup. All are young, and too small to free any disk space.
    BackupDeleted(Node),
    /// A member that has lost its data serves an empty store, although its backups have the data.
    ServesBesideBackups(Node),
    /// The snapshot of a copy has writes that are not in the copy.
    SnapshotOfOtherFiles(Node, Writes),
    /// A clone serves, is advertised or has changed the members, although the original runs.
    CloneAccepted(Node),
    /// The founder of an unrelated cluster serves the keys of this one.
    StrangerAdopted(Node),
    /// Two machines that were restored as the same sole member both serve.
    TwinServes(Node),
    /// A member with intact files does not return after its log was mounted.
    StuckAfterMount(Node),
    /// `status` finds a cluster all right that is not, or shows what it cannot have seen.
    WrongStatus(Node),
    /// `metastore backup` does not reach the state of an intact cluster, or stops before it silently.
    BackupBehind,
    /// `history` lists a change that was not made, omits one, or mixes two histories.
    WrongListing,
    /// `snapshot serve` accepts a write, or has another state than the cluster had at this revision.
    WrongPast(i64),
    /// This revision of `undelete` is not the return of a missing key without a lease.
    WrongUndelete(Node, i64),
    /// `undelete` has succeeded, and a key is still missing.
    IncompleteUndelete(Node),
    /// The output or the exit code of `undelete` does not say what has happened.
    WrongReport(Node),
    /// A member or a command has refused intact data.
    FalseAlarm(Node),
    /// A panic, a signal, an unknown exit code, or an exit without a message.
    NoReason(Node),
}

pub(crate) type CheckResult = Result<(), Violation>;

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl std::error::Error for Violation {}

pub(crate) fn require(condition: bool, violation: Violation) -> CheckResult {
    if condition { Ok(()) } else { Err(violation) }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_lists_the_same_exceptions() {
        let source = include_str!("verdict.rs").lines();
        let body = source
            .skip_while(|line| !line.contains("enum Exception"))
            .skip(1);
        let variants = body.take_while(|line| *line != "}");
        let variants: Vec<_> = variants.map(|line| line.trim_matches([' ', ','])).collect();
        assert_eq!(variants.len(), 4);
        for page in [
            include_str!("../../../../docs/en/limitations.md"),
            include_str!("../../../../docs/zh/limitations.md"),
        ] {
            let section = page
                .split("\n## ")
                .find(|text| text.contains("<!-- exception: "));
            let items = section.unwrap().split("\n- ").skip(1);
            let marks = items.map(|item| item.split_once("<!-- exception: ").unwrap().1);
            let names: Vec<_> = marks.map(|mark| mark.split_once(' ').unwrap().0).collect();
            assert_eq!(names, variants);
        }
    }
}
