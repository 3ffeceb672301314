//! Has no code. cargo derives the features of each dependency from the selected packages, so the
//! tests of a single crate would compile many dependencies again. With this package selected too,
//! the features are those of the whole workspace.
