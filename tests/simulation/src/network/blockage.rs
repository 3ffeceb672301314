//! Faults that stop only a part of the messages between one member and the others.

use std::fmt;

use crate::address::{Address, CLIENTS};

/// Longer messages count as large. They need more than one packet.
pub(super) const MAX_SMALL_BYTES: usize = 1_400;

/// A kind of connection between members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    Control,
    Log,
    /// HTTP/2: votes, Hello requests and snapshots.
    Calls,
}

impl Link {
    /// Returns the kind of a connection that begins with these bytes.
    pub(super) fn of_first_message(bytes: &[u8]) -> Option<Self> {
        let contains = |text: &[u8]| bytes.windows(text.len()).any(|window| window == text);
        if bytes.starts_with(b"PRI * HTTP/2.0") {
            Some(Self::Calls)
        } else if contains(b"x-metastore-answers: control") {
            Some(Self::Control)
        } else if contains(b"x-metastore-answers: log") {
            Some(Self::Log)
        } else {
            None
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Both,
    Outgoing,
    Incoming,
}

/// The messages that do not arrive. Later ones on their connection wait behind them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Messages {
    Large,
    All,
}

/// Which messages of a member do not arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Blockage {
    /// None for all kinds.
    pub(crate) link: Option<Link>,
    pub(crate) direction: Direction,
    pub(crate) messages: Messages,
}

impl Blockage {
    /// The blockages have the numbers from 1 to this one.
    pub(crate) const COUNT: i64 = 24;
    /// The effect of a wrong MTU. It has the number 1.
    pub(crate) const WRONG_MTU: Self = Self {
        link: None,
        direction: Direction::Both,
        messages: Messages::Large,
    };

    pub(crate) fn from_number(number: i64) -> Option<Self> {
        let links = [
            None,
            Some(Link::Log),
            Some(Link::Control),
            Some(Link::Calls),
        ];
        let directions = [Direction::Both, Direction::Outgoing, Direction::Incoming];
        let index = usize::try_from(number).ok()?.checked_sub(1)?;
        Some(Self {
            link: *links.get(index / 6)?,
            direction: directions[index % 3],
            messages: [Messages::Large, Messages::All][index / 3 % 2],
        })
    }

    /// Returns whether this blockage of `member` affects one direction of a connection.
    pub(super) fn affects(
        self,
        member: Address,
        from: Address,
        to: Address,
        link: Option<Link>,
    ) -> bool {
        let is_on_path = match self.direction {
            Direction::Both => from == member || to == member,
            Direction::Outgoing => from == member,
            Direction::Incoming => to == member,
        };
        let is_on_link = self.link.is_none() || self.link == link;
        is_on_path && is_on_link && from != CLIENTS && to != CLIENTS
    }
}

impl fmt::Display for Blockage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let messages = match self.messages {
            Messages::Large => "large",
            Messages::All => "all",
        };
        let direction = match self.direction {
            Direction::Both => "incoming and outgoing",
            Direction::Outgoing => "outgoing",
            Direction::Incoming => "incoming",
        };
        let link = match self.link {
            None => "all connections",
            Some(Link::Control) => "the connections for heartbeats",
            Some(Link::Log) => "the connections for entries",
            Some(Link::Calls) => "the connections for votes and snapshots",
        };
        write!(f, "{messages} {direction} messages on {link}")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_combination_has_a_number() {
        let blockages = (0..100).filter_map(Blockage::from_number);
        let names: BTreeSet<String> = blockages.map(|blockage| blockage.to_string()).collect();
        assert_eq!(names.len() as i64, Blockage::COUNT);
        assert_eq!(Blockage::from_number(1), Some(Blockage::WRONG_MTU));
    }
}
