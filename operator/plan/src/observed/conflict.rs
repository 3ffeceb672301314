//! The part of the observation that describes conflicts: objects of a cluster that the operator
//! could not create or update. `object_conflict.rs` decides what follows from them.

/// An object that could not be created or updated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectConflict {
    pub kind: String,
    pub name: String,
    pub cause: ConflictCause,
}

/// Why an object could not be created or updated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConflictCause {
    /// Another object, which does not belong to the cluster, has the name.
    NameTaken,
    /// An object of a deleted cluster with the same name still exists and is about to be deleted.
    Terminating,
    /// The request failed with this error.
    Rejected(String),
}
