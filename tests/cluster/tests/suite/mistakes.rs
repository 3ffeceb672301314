//! Generated sequences of administrators' mistakes and disk damage.

use std::env;
use std::num::NonZeroUsize;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::{mistakes, soak};

/// `METASTORE_MISTAKES` selects seeds, such as `1..1001` or `7,12`, and `METASTORE_MISTAKES_PARALLEL` how many run at a time.
#[test]
#[ignore = "takes minutes, and needs the previous release"]
fn soak_serves_the_right_data_or_none() -> Result<()> {
    let seeds = match env::var("METASTORE_MISTAKES") {
        Ok(text) => {
            parse_seeds(&text).context("METASTORE_MISTAKES must be like 1..1001 or 7,12")?
        }
        Err(_) => {
            let (first, count) = (
                metastore_harness::seed(),
                soak::duration().as_secs().div_ceil(2),
            );
            (0..count)
                .map(|offset| first.wrapping_add(offset))
                .collect()
        }
    };
    ensure!(!seeds.is_empty(), "no seed is selected");
    let parallel = match env::var("METASTORE_MISTAKES_PARALLEL") {
        Ok(text) => text
            .parse::<NonZeroUsize>()
            .context("METASTORE_MISTAKES_PARALLEL")?
            .get(),
        Err(_) => 24,
    };
    mistakes::run(&seeds, parallel)
}

fn parse_seeds(text: &str) -> Result<Vec<u64>> {
    let mut seeds = Vec::new();
    for part in text.split(',').map(str::trim) {
        match part.split_once("..") {
            Some((first, end)) => seeds.extend(first.parse::<u64>()?..end.parse()?),
            None => seeds.push(part.parse()?),
        }
    }
    Ok(seeds)
}
