//! Tells which errors new files can cure.

use metastore_node::DataState;

/// Why a member that may need a repair has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// Its files are damaged, rolled back or gone.
    Files,
    /// The cluster does not accept its id or its flags. It needs a repair only if the cluster still
    /// lists its peer URLs.
    Rejected,
}

impl Cause {
    /// Returns none if new files do not help, or would cost the only copy of a write.
    pub fn of(data: DataState) -> Option<Self> {
        match data {
            DataState::Corrupt | DataState::Outdated | DataState::Missing => Some(Self::Files),
            DataState::Rejected => Some(Self::Rejected),
            DataState::MayBeOnlyCopy => None,
        }
    }
}
