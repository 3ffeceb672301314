//! The seeds of random tests.

use std::env;

/// Returns the seeds below `count`, after as many from `METASTORE_SEED` on if it is set. The fixed ones remain, because some
/// tests rely on what happens with them. Prints each seed, so that the output of a failed test ends with the one that failed.
pub(crate) fn seeds(count: u64) -> impl Iterator<Item = u64> {
    let first = env::var_os("METASTORE_SEED").map(|value| {
        let seed = value.to_str().and_then(|value| value.parse::<u64>().ok());
        seed.expect("METASTORE_SEED must be a u64")
    });
    let selected = first.map(|first| (0..count).map(move |offset| first.wrapping_add(offset)));
    let all = selected.into_iter().flatten().chain(0..count);
    all.inspect(|seed| eprintln!("METASTORE_SEED={seed}"))
}
