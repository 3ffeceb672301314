//! The plan of the faults: a list that follows from the seed, or that the user passes.
//!
//! Each entry has its own beginning and end, so any part of a list is a list too.

use std::fmt;

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;

use crate::address::Address;
use crate::network::blockage::Blockage;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// The member is killed, and starts again. With a value, this only happens after so many steps on its disk, which fails
    /// then. A step creates, changes or removes a name, or syncs a directory.
    Kill,
    /// The member's host has no power. The value is as for [`Self::Kill`].
    PowerFailure,
    /// The member is stopped, and then continues. Its clocks run meanwhile.
    Freeze,
    /// The member's host is suspended, and then continues. Its monotonic clock is stopped meanwhile.
    Suspend,
    /// The member's disk is full.
    FullDisk,
    /// Each sync of the member takes up to so many milliseconds longer.
    SlowDisk,
    /// The member does not run, and the log grows so much that the others purge a part of it.
    Lag,
    /// No message from the member reaches another one, whose number is the value.
    Cut,
    /// The member and the other members cannot reach each other. With a value, that member is on its side.
    Isolate,
    /// A part of the messages between the member and the others does not arrive. The value is the
    /// number of a [`Blockage`].
    HalfBroken,
    /// All messages from and to the member take up to so many milliseconds longer.
    Delay,
    /// The connections of the member are reset again and again. Their messages are lost.
    Reset,
    /// The member's monotonic clock advances so many milliseconds in 1,000 ms.
    ClockRate,
    /// The member's wall clock is ahead by so many seconds, or behind.
    #[value(alias = "calendar-jump")]
    WallClockJump,
    /// The member's wall clock is stopped.
    #[value(alias = "calendar-stop")]
    WallClockStop,
    /// The member becomes the leader. This takes no time.
    Transfer,
    /// Another member is added as a learner, promoted and removed. The list has the member 0. For other faults, it has the
    /// number after the last initial member.
    Join,
    /// The member is removed. Then a new one with the same address is added as a learner, and promoted. This does not
    /// depend on the end of the fault.
    Replace,
}

impl Kind {
    /// Returns whether this fault affects the process. A member has one of these at a time, and cannot start on a full
    /// disk.
    fn affects_process(self) -> bool {
        matches!(
            self,
            Self::Kill
                | Self::PowerFailure
                | Self::Freeze
                | Self::Suspend
                | Self::FullDisk
                | Self::Lag
        )
    }

    /// Returns whether a cluster of one member cannot have this fault.
    pub(super) fn needs_other_members(self) -> bool {
        matches!(
            self,
            Self::Cut
                | Self::Isolate
                | Self::HalfBroken
                | Self::Transfer
                | Self::Lag
                | Self::Replace
        )
    }
}

/// A fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) kind: Kind,
    pub(crate) member: Address,
    /// The meaning depends on the kind.
    pub(crate) value: i64,
    /// In milliseconds since all members serve clients, or since their first start.
    pub(crate) begin: u64,
    pub(crate) end: u64,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.to_possible_value();
        let kind = kind.as_ref().map_or("", |kind| kind.get_name());
        let (member, value) = (self.member, self.value);
        write!(f, "{kind}:{member}:{value}@{}..{}", self.begin, self.end)
    }
}

impl Fault {
    /// Parses what `Display` writes: `kill:2:0@1500..4300`.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let parse = || -> Option<Self> {
            let (what, when) = text.split_once('@')?;
            let mut parts = what.split(':');
            let kind = <Kind as ValueEnum>::from_str(parts.next()?, false).ok()?;
            let member = parts.next()?.parse().ok()?;
            let value = parts.next()?.parse().ok()?;
            let (begin, end) = when.split_once("..")?;
            Some(Self {
                kind,
                member,
                value,
                begin: begin.parse().ok()?,
                end: end.parse().ok()?,
            })
        };
        let fault = parse().with_context(|| {
            format!("{text:?} is no fault; one is written as kind:member:value@begin..end, like kill:2:0@1500..4300")
        })?;
        ensure!(fault.begin <= fault.end, "{text} ends before it begins");
        Ok(fault)
    }

    /// Returns whether a cluster of so many initial members can have this fault.
    pub(crate) fn fits(&self, members: usize) -> bool {
        let is_member = |address: Address| (1..=members + 1).contains(&address);
        let has_other_member = is_member(self.other_member()) && self.other_member() != self.member;
        let is_initial = self.member <= members;
        let fits = match self.kind {
            Kind::Join => return self.member == 0,
            Kind::Cut => has_other_member,
            Kind::Isolate => self.value == 0 || has_other_member,
            Kind::HalfBroken => Blockage::from_number(self.value).is_some(),
            Kind::ClockRate => (500..=2_000).contains(&self.value),
            Kind::Delay | Kind::SlowDisk => (1..=60_000).contains(&self.value),
            Kind::Kill | Kind::PowerFailure => self.value >= 0,
            Kind::FullDisk | Kind::Lag | Kind::Transfer | Kind::Replace => is_initial,
            Kind::Freeze | Kind::Suspend | Kind::Reset => true,
            Kind::WallClockJump | Kind::WallClockStop => true,
        };
        let lacks_others = members == 1 && is_initial && self.kind.needs_other_members();
        fits && is_member(self.member) && !lacks_others
    }

    /// Returns the other member of [`Kind::Cut`] and [`Kind::Isolate`].
    pub(crate) fn other_member(&self) -> Address {
        usize::try_from(self.value).unwrap_or(0)
    }

    /// Returns after how many steps on its disk the member ends; none if this fault does not wait for the disk.
    pub(crate) fn disk_steps(&self) -> Option<u64> {
        let is_crash = [Kind::Kill, Kind::PowerFailure].contains(&self.kind);
        (is_crash && self.value > 0).then_some(self.value.unsigned_abs())
    }

    /// Returns whether two faults are at the same time, but cannot be.
    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        let is_same = match self.kind {
            Kind::Cut => other.kind == Kind::Cut && other.value == self.value,
            kind if kind.affects_process() => other.kind.affects_process(),
            kind => other.kind == kind,
        };
        is_same && self.member == other.member && self.begin < other.end && other.begin < self.end
    }

    /// Returns what happens at the beginning, as a sentence.
    pub(crate) fn beginning(&self) -> String {
        let Self { member, value, .. } = self;
        match self.kind {
            Kind::Kill => format!("member{member} is killed."),
            Kind::PowerFailure => format!("The host of member{member} has no power."),
            Kind::Freeze => format!("member{member} is frozen."),
            Kind::Suspend => format!("The host of member{member} is suspended."),
            Kind::FullDisk => format!("The disk of member{member} is full."),
            Kind::SlowDisk => format!("Syncs of member{member} take up to {value} ms longer."),
            Kind::Lag => format!("member{member} is killed, and the log grows by 1.5 MiB."),
            Kind::Cut => format!("Messages from member{member} do not reach member{value}."),
            Kind::Isolate if *value == 0 => {
                format!("member{member} cannot reach the other members.")
            }
            Kind::Isolate => {
                format!("member{member} and member{value} cannot reach the other members.")
            }
            Kind::HalfBroken => {
                let blockage = Blockage::from_number(*value).expect("the fault fits");
                format!("member{member} loses {blockage}.")
            }
            Kind::Delay => format!("Messages of member{member} take up to {value} ms longer."),
            Kind::Reset => format!("The connections of member{member} are reset repeatedly."),
            Kind::ClockRate => {
                format!("The clock of member{member} advances {value} ms in 1,000 ms.")
            }
            Kind::WallClockJump => format!("The wall clock of member{member} jumps by {value} s."),
            Kind::WallClockStop => format!("The wall clock of member{member} is stopped."),
            Kind::Transfer => format!("The leader transfers leadership to member{member}."),
            Kind::Join => "Another member is being added.".to_owned(),
            Kind::Replace => format!("member{member} is being replaced."),
        }
    }

    /// Returns what happens at the end, as a sentence; none if nothing does.
    pub(crate) fn ending(&self) -> Option<String> {
        let member = self.member;
        Some(match self.kind {
            Kind::Kill | Kind::PowerFailure | Kind::Lag => format!("member{member} starts again."),
            Kind::Freeze | Kind::Suspend => format!("member{member} continues."),
            Kind::FullDisk => format!("The disk of member{member} has free space again."),
            Kind::SlowDisk => format!("The disk of member{member} is fast again."),
            Kind::Cut | Kind::Isolate | Kind::HalfBroken | Kind::Delay | Kind::Reset => {
                format!("The network of member{member} works again.")
            }
            Kind::ClockRate | Kind::WallClockJump | Kind::WallClockStop => {
                format!("The clock of member{member} is correct again.")
            }
            Kind::Transfer | Kind::Replace => return None,
            Kind::Join => "The other member is being removed.".to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_text_is_rejected() {
        for text in [
            "",
            "kill:2@1..2",
            "bite:2:0@1..2",
            "kill:2:0@1",
            "kill:2:0@2..1",
        ] {
            assert!(Fault::parse(text).is_err(), "{text}");
        }
        let fault = Fault::parse("cut:3:3@1..2").expect("a fault");
        assert!(!fault.fits(3));
    }
}
