//! Positions in the raft log.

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
