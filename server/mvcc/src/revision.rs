//! A revision, which identifies one change of one key. Its encoding is the key under which the
//! engine stores that change, in the keyspaces `Record` and `Meta`.

/// Identifies a change: `main` is the number of the transaction, `sub` the number of the change in
/// it.
///
/// Revisions are ordered as in etcd (`server/storage/mvcc/revision.go`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Revision {
    /// The transaction. The first write of an empty store has number 2.
    pub main: i64,
    /// The change in the transaction, starting at 0.
    pub sub: u32,
}

/// Length of an encoded revision.
pub(crate) const REVISION_KEY_BYTES: usize = 12;

impl Revision {
    /// Returns the first revision of transaction `main`.
    pub const fn start_of(main: i64) -> Self {
        Self { main, sub: 0 }
    }

    /// Returns the next revision of the same transaction.
    pub(crate) const fn next(self) -> Self {
        Self {
            main: self.main,
            sub: self.sub + 1,
        }
    }

    /// Encodes `main` (8 bytes) and `sub` (4 bytes) as big-endian numbers, which have the same
    /// order as the revisions.
    pub fn to_key(self) -> [u8; REVISION_KEY_BYTES] {
        let mut key = [0; REVISION_KEY_BYTES];
        key[..8].copy_from_slice(&self.main.to_be_bytes());
        key[8..].copy_from_slice(&self.sub.to_be_bytes());
        key
    }

    /// Decodes the result of [`Revision::to_key`]. Returns `None` if the key is invalid, or if one
    /// of its numbers is the maximum, so that the next revision would overflow.
    pub fn from_key(key: &[u8]) -> Option<Self> {
        let (main, sub) = key.split_at_checked(8)?;
        let main = i64::from_be_bytes(main.try_into().ok()?);
        let sub = u32::from_be_bytes(sub.try_into().ok()?);
        let is_valid = (0..i64::MAX).contains(&main) && sub < u32::MAX;
        is_valid.then_some(Self { main, sub })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_round_trip_and_sort_as_revisions() {
        let revisions = [
            Revision::start_of(0),
            Revision { main: 1, sub: 7 },
            Revision { main: 2, sub: 0 },
            Revision {
                main: i64::MAX - 1,
                sub: u32::MAX - 1,
            },
        ];
        for pair in revisions.windows(2) {
            assert!(pair[0].to_key() < pair[1].to_key());
        }
        for revision in revisions {
            assert_eq!(Revision::from_key(&revision.to_key()), Some(revision));
        }
        assert_eq!(Revision::from_key(b"short"), None);
        assert_eq!(Revision::from_key(&[0xff; REVISION_KEY_BYTES]), None);
        for (main, sub) in [(i64::MAX, 0), (2, u32::MAX)] {
            assert_eq!(Revision::from_key(&Revision { main, sub }.to_key()), None);
        }
    }
}
