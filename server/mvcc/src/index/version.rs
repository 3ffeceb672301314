//! One version of a key in the key index: the metadata of a put or a deletion, without the key and
//! the value. The index has one for each revision that is not compacted, and the revision is the
//! key under which the engine stores the value. A version is *live* if it is not a deletion.

use crate::revision::Revision;

/// One version of a key. For a deletion, `version` is 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    /// The main revision that wrote it, which is the number of the transaction.
    pub(crate) main: i64,
    /// The main revision that created the key; 0 for a deletion.
    pub(crate) create: i64,
    /// Number of writes since the key was created; 0 for a deletion.
    pub(crate) version: i64,
    /// The sub revision that wrote it, which is the number of the change in that transaction.
    pub(crate) sub: u32,
    /// Bytes of its record.
    pub(crate) record_len: u32,
}

impl Version {
    pub(crate) fn revision(&self) -> Revision {
        Revision {
            main: self.main,
            sub: self.sub,
        }
    }

    pub(crate) fn is_live(&self) -> bool {
        self.version != 0
    }

    /// Returns the main revision at which the key was last created or deleted.
    pub(crate) fn existence_changed_at(&self) -> i64 {
        if self.is_live() {
            self.create
        } else {
            self.main
        }
    }
}
