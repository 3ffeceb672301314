//! The seed of random tests.

use std::env::{self, VarError};

const DEFAULT_SEED: u64 = 1;

/// Returns the value of `METASTORE_SEED`, or a constant if it is not set, so that each run tests the same.
///
/// # Panics
///
/// If the value is not a `u64`.
pub fn seed() -> u64 {
    match env::var("METASTORE_SEED") {
        Err(VarError::NotPresent) => DEFAULT_SEED,
        given => match given.as_deref().map(str::parse) {
            Ok(Ok(seed)) => seed,
            _ => panic!(
                "METASTORE_SEED must be a number from 0 to {}: {given:?}",
                u64::MAX
            ),
        },
    }
}
