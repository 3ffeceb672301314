//! The binary with the services of clouds: whose identity it uses, and what its uploads contain.

// A panic is how a test fails.
#![allow(clippy::unwrap_used)]

mod checksums;
mod identity;
mod service;
