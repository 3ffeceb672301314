//! The keyspaces of an engine.

/// One of the ordered key-value maps of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Keyspace {
    /// Records by revision. Keys are appended in ascending order, then deleted once.
    Record = 0,
    /// Index rows by revision. Keys are appended in ascending order, then deleted once.
    Meta = 1,
    /// A few thousand named rows, which can be overwritten.
    System = 2,
}

impl Keyspace {
    /// All keyspaces. The index of each one is its number on disk.
    pub const ALL: [Keyspace; 3] = [Keyspace::Record, Keyspace::Meta, Keyspace::System];
}
