//! Records the responses to concurrent clients, and checks that they are linearizable for each key.
//!
//! [`Registers`] are clients that write, read and swap a few keys concurrently and record every response. [`check`]
//! searches for an order in which each response is correct. Depends on etcd's protocol, but not on which server
//! responds or on the failures during the test. Tests of both workspaces use it.
//!
//! [`Writers`] write new keys and record which were acknowledged, so that a test can find lost writes.

mod registers;
mod search;
mod writers;

pub use registers::{Registers, Shape};
pub use search::{Action, Operation, Recording, Value, check};
pub use writers::{Acknowledged, Acknowledgements, Client, Writers, Writes, value_of};
