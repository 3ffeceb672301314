//! Tells whether a repair, which gives a member new files, can cure the error with which the member
//! has ended.

use metastore_node::DataState;

/// Why a member that may need a repair has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The member's files are damaged, rolled back or gone.
    Files,
    /// The cluster does not accept the member's id or its flags. The member needs a repair only if
    /// the cluster still lists its peer URLs.
    Rejected,
}

impl Cause {
    /// Returns the cause for what an error proves about the data. Returns none if new files would
    /// not help, or might cost the only copy of a write.
    pub fn of(data: DataState) -> Option<Self> {
        match data {
            DataState::Corrupt | DataState::Outdated | DataState::Missing => Some(Self::Files),
            DataState::Rejected => Some(Self::Rejected),
            DataState::MayBeOnlyCopy => None,
        }
    }
}
