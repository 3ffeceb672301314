//! The position of an entry in the raft log. The state machine stores that of the last applied
//! entry with its data, so that it knows after a restart which entries it must skip.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogPosition {
    pub term: u64,
    pub index: u64,
}

impl LogPosition {
    /// Returns whether a log can have this entry directly after `previous`.
    pub fn can_follow(self, previous: Self) -> bool {
        self.index.checked_sub(1) == Some(previous.index) && self.term >= previous.term
    }
}
