//! The plan for made-up states, and runs against an API server in memory.

mod fixtures;
mod plans;
mod runs;
