//! Runs real member processes and disturbs them: kills, pauses, full disks, power cuts, dropped connections.
//!
//! [`load`] writes and records each acknowledged write, and [`revision_watcher`] checks that no endpoint returns a lower
//! revision than before. Then [`verify`] checks that all acknowledged writes exist and that all members have the same
//! data. The faults are signals ([`faults`]), a small file system that fills up ([`disk`]), a file system that loses
//! unsynced data ([`power`]), slow or closed connections ([`proxy`]), and connections that are dropped by their
//! sender ([`filter`]). A wall clock can step ([`clock`]). `tests/linearizability` checks whether
//! the responses to concurrent clients are linearizable.
//!
//! Of MetaStore's implementation, the tests know only the names of its files.

pub mod client;
pub mod clock;
pub mod control_group;
pub mod disk;
pub mod distance;
pub mod faults;
pub mod filter;
pub mod load;
pub mod memory_limit;
pub mod mistakes;
pub mod power;
pub mod proxy;
pub mod revision_watcher;
pub mod soak;
pub mod verify;

use rand::SeedableRng;
use rand::rngs::StdRng;

/// A flag for cases that need the same leader throughout, or that do not repeat failed requests: a busy machine does not
/// stall a member for this long. The first election and the one after a kill do not wait for the timeout.
pub const STABLE_LEADER: &str = "--election-timeout=10000";

/// Flags for cases that measure memory. Without them, the caches follow the memory limit of the machine that runs the
/// tests.
pub const ENGINE_MEMORY: &str = "--engine-memory-bytes=67108864";
pub const VALUE_CACHE: &str = "--value-cache-bytes=41943040";

/// Returns the source of a case's random choices. Prints the seed, which is shown if the case fails.
pub fn seeded_random() -> StdRng {
    let seed = metastore_harness::seed();
    eprintln!("METASTORE_SEED={seed}");
    StdRng::seed_from_u64(seed)
}

/// Fails for an ordinary user, even on a machine that would let one mount or create control groups.
fn ensure_root() -> anyhow::Result<()> {
    anyhow::ensure!(
        rustix::process::geteuid().is_root(),
        "this case needs root: it belongs in the module `privileged`, which tests/cluster/run.sh --privileged runs"
    );
    Ok(())
}
