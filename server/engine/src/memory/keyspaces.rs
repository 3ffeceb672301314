//! The state of the memory engine: one copy-on-write tree for each keyspace. The engine applies its
//! batches to this state and reads from it. A snapshot is a clone of it, and a dump is its content
//! in a file.

use super::tree::Tree;
use crate::batch::Operation;
use crate::{Batch, EngineSnapshot, Error, Keyspace, Locality, ReadRows, RowVisitor};

/// The rows of all keyspaces between two batches. A clone serves as a snapshot.
#[derive(Clone, Debug, Default)]
pub(super) struct Keyspaces {
    pub(super) trees: [Tree; 3],
    /// Number of batches since the engine was opened.
    pub(super) batches: u64,
}

impl Keyspaces {
    pub(super) fn tree(&self, space: Keyspace) -> &Tree {
        &self.trees[space as usize]
    }

    pub(super) fn apply(&mut self, batch: &Batch) {
        for operation in batch.operations() {
            match operation {
                Operation::Put { space, key, value } => {
                    self.trees[space as usize].insert(key, value)
                }
                Operation::Delete { space, key } => self.trees[space as usize].remove(key),
                Operation::DeleteRange { space, from, to } => {
                    self.trees[space as usize].remove_range(from, to)
                }
            }
        }
        self.batches += 1;
    }
}

impl ReadRows for Keyspaces {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.tree(space).get(key).map(<[u8]>::to_vec))
    }

    fn get_many(
        &self,
        space: Keyspace,
        keys: &[&[u8]],
        _locality: &mut Locality,
    ) -> Result<Vec<Option<Vec<u8>>>, Error> {
        let tree = self.tree(space);
        let value = |key: &&[u8]| tree.get(key).map(<[u8]>::to_vec);
        Ok(keys.iter().map(value).collect())
    }

    fn scan(
        &self,
        space: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error> {
        if to.is_none_or(|to| from < to) {
            // The caller does not need to know whether `visit` stopped the scan.
            let _ = self.tree(space).scan(from, to, visit);
        }
        Ok(())
    }
}

impl EngineSnapshot for Keyspaces {}
