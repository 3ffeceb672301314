//! The entry point of the binary `metastore-archive`, which the operator's Jobs run. It only starts
//! the runtime. The library's documentation lists the commands.

use std::process::ExitCode;

/// Few worker threads suffice: the main thread processes the data, and the workers only drive its
/// connections.
const MAX_WORKERS: usize = 4;

fn main() -> anyhow::Result<ExitCode> {
    let runtime = metastore_machine::runtime_builder(MAX_WORKERS)?.build()?;
    Ok(runtime.block_on(metastore_archive::run()))
}
