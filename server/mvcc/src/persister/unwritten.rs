//! A view of all applied data after the persister has ended, for example because the engine has
//! failed. It lays the rows that the persister could not write over those of the engine.
//! `Store::snapshot_for_backup` uses it, so that such a member can still be backed up.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use metastore_engine::{
    Batch, EngineSnapshot, Error, Keyspace, Locality, Operation, ReadRows, RowVisitor,
};

use super::rows::encode_changes;
use crate::shared::StoreInner;
use crate::shared::checkpoints::Checkpoint;
use crate::system_rows::APPLIED_KEY;

struct Overlay {
    written: Box<dyn EngineSnapshot>,
    /// The rows of each keyspace that the engine lacks. The value is `None` for a deleted row.
    unwritten: [BTreeMap<Vec<u8>, Option<Vec<u8>>>; 3],
}

/// Returns the rows that the engine would have after `checkpoint`. A checkpoint is the persister's
/// unit of work: the changes up to one position in the raft log. The caller has merged all that
/// were not written into this one.
pub(crate) fn view_after(
    shared: &StoreInner,
    checkpoint: Checkpoint,
) -> Result<Box<dyn EngineSnapshot>, Error> {
    // Without a log position, no complete checkpoint is unwritten, and the engine has everything.
    let Some(applied) = checkpoint.applied else {
        return shared.engine.committed_snapshot();
    };

    let mut batch: Batch = checkpoint.system;
    batch.put(Keyspace::System, APPLIED_KEY, &applied);
    let changes = shared.recent.read().first_unpersisted()..checkpoint.end;
    encode_changes(shared, changes, usize::MAX, &mut batch, &mut Vec::new());

    let mut overlay = Overlay {
        // A large transaction is written in parts. This snapshot includes the parts of an
        // unfinished one, because the checkpoint can contain the rest of it.
        written: shared.engine.snapshot()?,
        unwritten: Default::default(),
    };
    for operation in batch.operations() {
        let (space, key, value) = match operation {
            Operation::Put { space, key, value } => (space, key, Some(value.to_vec())),
            Operation::Delete { space, key } => (space, key, None),
            Operation::DeleteRange { .. } => unreachable!("a transaction changes single rows"),
        };
        overlay.unwritten[space as usize].insert(key.to_vec(), value);
    }
    Ok(Box::new(overlay))
}

impl EngineSnapshot for Overlay {}

impl ReadRows for Overlay {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        match self.unwritten[space as usize].get(key) {
            Some(value) => Ok(value.clone()),
            None => self.written.get(space, key),
        }
    }

    fn get_many(
        &self,
        space: Keyspace,
        keys: &[&[u8]],
        _locality: &mut Locality,
    ) -> Result<Vec<Option<Vec<u8>>>, Error> {
        keys.iter().map(|key| self.get(space, key)).collect()
    }

    fn scan(
        &self,
        space: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error> {
        let unwritten = &self.unwritten[space as usize];
        let mut newer = unwritten
            .range::<[u8], _>((Bound::Included(from), Bound::Unbounded))
            .filter_map(|(key, value)| Some((key.as_slice(), value.as_deref()?)))
            .take_while(|(key, _)| to.is_none_or(|to| *key < to))
            .peekable();

        // For each row of the engine, this visits the unwritten rows before it, and then the row
        // itself unless it was replaced or deleted.
        let mut merge = |key: &[u8], value: &[u8]| {
            while let Some((key, value)) = newer.next_if(|(next, _)| *next < key) {
                visit(key, value)?;
            }
            if !unwritten.contains_key(key) {
                visit(key, value)?;
            }
            ControlFlow::Continue(())
        };

        let mut flow = ControlFlow::Continue(());
        self.written.scan(space, from, to, &mut |key, value| {
            flow = merge(key, value);
            flow
        })?;
        if flow.is_continue() {
            let _ = newer.try_for_each(|(key, value)| visit(key, value));
        }
        Ok(())
    }
}
