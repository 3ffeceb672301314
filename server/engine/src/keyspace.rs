//! The keyspaces of an engine. Every read and write names one of them. The crate `mvcc` defines
//! what their rows mean.

/// One of the ordered key-value maps of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Keyspace {
    /// The records, each under its revision. Keys are appended in ascending order, and are deleted
    /// once.
    Record = 0,
    /// For each record, a row without the value and under the same revision. The key index is
    /// loaded from these rows. Keys are appended in ascending order, and are deleted once.
    Meta = 1,
    /// A few thousand named rows, which can be overwritten.
    System = 2,
}

impl Keyspace {
    /// All keyspaces. The index of each one is its number on disk.
    pub const ALL: [Keyspace; 3] = [Keyspace::Record, Keyspace::Meta, Keyspace::System];
}
