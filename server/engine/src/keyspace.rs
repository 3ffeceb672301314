//! The keyspaces of an engine. Every read and write names one of them. The crate `mvcc` defines
//! what their rows mean.

/// One of the ordered key-value maps of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Keyspace {
    /// The records, each with its revision as the key. So rows are appended in ascending order and
    /// never overwritten, until a compaction deletes them.
    Record = 0,
    /// For each record, a row with the same key and with the record's fields except its value. The
    /// store loads its in-memory index of keys from these rows. They are appended and deleted like
    /// those of `Record`.
    Meta = 1,
    /// A few thousand named rows, which can be overwritten.
    System = 2,
}

impl Keyspace {
    /// All keyspaces. The index of each one is its number on disk.
    pub const ALL: [Keyspace; 3] = [Keyspace::Record, Keyspace::Meta, Keyspace::System];
}
