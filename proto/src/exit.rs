//! The exit codes and the texts of errors with which a member that stops because of its data tells
//! the operator why. The operator may delete a volume on this evidence, and reads it from members
//! of all releases, so no value may change.

/// The exit code of a member whose files must be replaced: `EX_DATAERR` of `sysexits.h`.
pub const DATA_CORRUPT_CODE: u8 = 65;

/// The exit code of all other errors, as in etcd.
pub const ERROR_CODE: u8 = 1;

/// Part of the error of a member that has lost all its data: it starts without any, although its
/// cluster knows that it has run before. etcd has the same text.
pub const ALREADY_BOOTSTRAPPED: &str = "has already been bootstrapped";

/// The start of the error of a member whose history is not that of a quorum.
pub const DIFFERS_FROM_QUORUM: &str = "this member differs from a quorum";

/// The start of the error of a member that has served alone while its cluster had other members.
pub const WRONGLY_ALONE: &str = "this member takes itself for the only voter";
