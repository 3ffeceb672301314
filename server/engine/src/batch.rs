//! A batch of changes in one contiguous buffer. A caller fills a batch and passes it to
//! `Engine::write`, and the engine reads the changes back with [`Batch::operations`].
//!
//! Operations take effect in the order in which they were added. Adding an operation allocates
//! memory only when the buffer grows, and a cleared batch keeps its buffer.

use crate::Keyspace;

const PUT: u8 = 0;
const DELETE: u8 = 1;
const DELETE_RANGE: u8 = 2;

/// Bytes of an operation without its key and value: kind, keyspace, and the lengths of both byte
/// strings.
const OPERATION_HEADER_BYTES: usize = 2 + 4 + 4;

/// Changes that an engine applies atomically over all keyspaces, in the order in which they were
/// added.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// For each operation: kind, keyspace, two lengths (u32 LE), and two byte strings.
    buffer: Vec<u8>,
    operations: usize,
}

/// One change of a batch, borrowed from its buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation<'a> {
    Put {
        space: Keyspace,
        key: &'a [u8],
        value: &'a [u8],
    },
    Delete {
        space: Keyspace,
        key: &'a [u8],
    },
    /// Deletes the rows with `from <= key < to`.
    DeleteRange {
        space: Keyspace,
        /// The first key that is deleted.
        from: &'a [u8],
        /// The first key that is not deleted.
        to: &'a [u8],
    },
}

impl Batch {
    /// Creates an empty batch without allocating a buffer.
    pub fn new() -> Self {
        Self::default()
    }

    pub fn with_capacity(bytes: usize) -> Self {
        Self {
            buffer: Vec::with_capacity(bytes),
            operations: 0,
        }
    }

    /// Sets `key` to `value`.
    ///
    /// # Panics
    /// Panics if the key or the value has 4 GiB or more.
    pub fn put(&mut self, space: Keyspace, key: &[u8], value: &[u8]) {
        self.add(PUT, space, key, value);
    }

    /// Deletes `key`, if it exists.
    pub fn delete(&mut self, space: Keyspace, key: &[u8]) {
        self.add(DELETE, space, key, &[]);
    }

    /// Deletes all rows with `from <= key < to`.
    pub fn delete_range(&mut self, space: Keyspace, from: &[u8], to: &[u8]) {
        self.add(DELETE_RANGE, space, from, to);
    }

    /// Returns the number of operations.
    pub fn len(&self) -> usize {
        self.operations
    }

    /// Returns the bytes of the buffer in use: the keys, the values and ten bytes for each
    /// operation.
    pub fn byte_len(&self) -> usize {
        self.buffer.len()
    }

    pub fn is_empty(&self) -> bool {
        self.operations == 0
    }

    /// Removes all operations and keeps the buffer.
    pub fn clear(&mut self) {
        self.buffer.clear();
        self.operations = 0;
    }

    /// Returns the operations in the order in which they were added.
    pub fn operations(&self) -> Operations<'_> {
        Operations { rest: &self.buffer }
    }

    /// Appends an operation. `first` and `second` are a key and its value, or the bounds of a
    /// range.
    fn add(&mut self, kind: u8, space: Keyspace, first: &[u8], second: &[u8]) {
        let length = |bytes: &[u8]| {
            u32::try_from(bytes.len())
                .expect("keys and values are below 4 GiB")
                .to_le_bytes()
        };
        self.buffer
            .reserve(OPERATION_HEADER_BYTES + first.len() + second.len());
        self.buffer.extend_from_slice(&[kind, space as u8]);
        self.buffer.extend_from_slice(&length(first));
        self.buffer.extend_from_slice(&length(second));
        self.buffer.extend_from_slice(first);
        self.buffer.extend_from_slice(second);
        self.operations += 1;
    }
}

/// An iterator that decodes the operations of a [`Batch`].
#[derive(Clone, Debug)]
pub struct Operations<'a> {
    rest: &'a [u8],
}

impl<'a> Iterator for Operations<'a> {
    type Item = Operation<'a>;

    fn next(&mut self) -> Option<Operation<'a>> {
        let (head, body) = self.rest.split_first_chunk::<OPERATION_HEADER_BYTES>()?;
        let [kind, space, a, b, c, d, e, f, g, h] = *head;
        let first_len = u32::from_le_bytes([a, b, c, d]) as usize;
        let second_len = u32::from_le_bytes([e, f, g, h]) as usize;

        let (first, body) = body.split_at(first_len);
        let (second, rest) = body.split_at(second_len);
        self.rest = rest;

        let space = Keyspace::ALL[usize::from(space)];
        Some(match kind {
            PUT => Operation::Put {
                space,
                key: first,
                value: second,
            },
            DELETE => Operation::Delete { space, key: first },
            _ => Operation::DeleteRange {
                space,
                from: first,
                to: second,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_keep_their_order() {
        let mut batch = Batch::new();
        batch.put(Keyspace::Record, b"k", b"");
        batch.delete(Keyspace::Meta, b"");
        batch.delete_range(Keyspace::System, b"a", b"b");
        assert_eq!(batch.len(), 3);
        assert_eq!(batch.byte_len(), 3 * OPERATION_HEADER_BYTES + 3);
        let operations: Vec<_> = batch.operations().collect();
        assert_eq!(
            operations,
            [
                Operation::Put {
                    space: Keyspace::Record,
                    key: b"k",
                    value: b""
                },
                Operation::Delete {
                    space: Keyspace::Meta,
                    key: b""
                },
                Operation::DeleteRange {
                    space: Keyspace::System,
                    from: b"a",
                    to: b"b"
                },
            ]
        );
        batch.clear();
        assert!(batch.is_empty());
        assert_eq!(batch.operations().next(), None);
    }
}
