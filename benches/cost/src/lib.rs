//! The cost of operations for the members: instructions, counted by callgrind.
//!
//! Guarantees: the result does not depend on the speed of the machine, on other processes or on timers. The members are
//! idle before each request, their clock is stopped, and followers respond in a fixed order. gungraun is not used,
//! because it counts a binary from its start to its end, and a client cannot start the counting when a load begins.

mod callgrind;
mod client;
mod clock;
mod measure;
mod settle;
mod table;

pub use measure::{Binaries, Load};
pub use table::{Difference, Table};
