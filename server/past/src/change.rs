//! The input of this crate: a put or a deletion of one key, with the time at which it was made.
//! `metastore history` reads these changes from a restored backup.

/// When a change was made, as Unix time in milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum When {
    At(i64),
    /// No archiver was watching when the change was made, so only an upper bound is known.
    Before(i64),
    #[default]
    Unknown,
}

impl When {
    /// Returns whether the change is known to be older than a time.
    pub(crate) fn is_before(self, time_ms: i64) -> bool {
        matches!(self, Self::At(own) | Self::Before(own) if own < time_ms)
    }

    /// Returns whether two times are at most `distance_ms` apart, and are both exact or both upper
    /// bounds. Two unknown times count as near.
    pub(crate) fn is_near(self, other: Self, distance_ms: i64) -> bool {
        match (self, other) {
            (Self::At(one), Self::At(other)) | (Self::Before(one), Self::Before(other)) => {
                one.abs_diff(other) <= distance_ms.unsigned_abs()
            }
            _ => self == other,
        }
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub struct Change<'a> {
    pub revision: i64,
    pub time: When,
    pub key: &'a [u8],
    /// The revision that has created the key. It is 0 for a deletion.
    pub create_revision: i64,
    pub lease: i64,
    pub value: &'a [u8],
}

impl Change<'_> {
    pub(crate) fn is_deletion(&self) -> bool {
        self.create_revision == 0
    }
}
