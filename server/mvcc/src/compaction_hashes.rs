//! The hashes that finished compactions computed at their own revisions (`hashStorage` in etcd's
//! `server/storage/mvcc/hash.go`).
//!
//! etcd computes this hash during a compaction, over the data before it, and returns it until ten
//! more compactions have finished or the member restarts. Here the compaction thread adds the
//! hashes, and `Store::hash_kv` looks them up.

use std::collections::VecDeque;

/// The number of hashes that are kept, as in etcd (`hashStorageMaxSize`).
const MAX_HASHES: usize = 10;

#[derive(Debug, Clone, Copy)]
pub(crate) struct CompactionHash {
    /// The revision of the compaction, up to which the hash covers the data.
    pub(crate) revision: i64,
    /// The revision of the compaction before it.
    pub(crate) previous: i64,
    pub(crate) part: HashCompleteness,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum HashCompleteness {
    Complete(u32),
    /// Only the revisions after the previous compaction are hashed. The fields are their hash and
    /// the number of hashed bytes. The older revisions are hashed before the next compaction
    /// removes them, or when the hash is requested.
    MissingPrefix(u32, usize),
}

/// The hashes of the last compactions, oldest first. Only the last one can be incomplete.
#[derive(Debug, Default)]
pub(crate) struct CompactionHashes {
    hashes: VecDeque<CompactionHash>,
}

impl CompactionHashes {
    pub(crate) fn add(&mut self, hash: CompactionHash) {
        if self.hashes.len() == MAX_HASHES {
            self.hashes.pop_front();
        }
        self.hashes.push_back(hash);
    }

    pub(crate) fn get(&self, revision: i64) -> Option<CompactionHash> {
        self.hashes
            .iter()
            .find(|hash| hash.revision == revision)
            .copied()
    }

    pub(crate) fn last_incomplete(&self) -> Option<CompactionHash> {
        let last = self.hashes.back().copied();
        last.filter(|last| matches!(last.part, HashCompleteness::MissingPrefix(..)))
    }

    /// Completes the last hash, or removes it if `hash` is None.
    pub(crate) fn complete_last(&mut self, hash: Option<u32>) {
        if let Some(last) = self.hashes.pop_back()
            && let Some(hash) = hash
        {
            self.hashes.push_back(CompactionHash {
                part: HashCompleteness::Complete(hash),
                ..last
            });
        }
    }

    /// Returns the revisions of all hashes, newest first.
    pub(crate) fn revisions(&self) -> Vec<i64> {
        self.hashes.iter().rev().map(|hash| hash.revision).collect()
    }
}
