//! Detects how much memory this process may use, from its control groups (cgroups) and from the
//! size of the machine, and derives the sizes of caches and budgets from that limit. A member does
//! this at its start, and again whenever the limit changes.

use std::io;
use std::path::Path;
use std::time::Duration;

use metastore_mvcc::MemorySizes;

/// The limit for which the defaults of the flags are made.
const USUAL_LIMIT_BYTES: u64 = 1 << 30;
/// The caches follow the limit only between these two bounds.
const MIN_LIMIT_BYTES: u64 = 256 << 20;
const MAX_LIMIT_BYTES: u64 = 4 << 30;
/// cgroup v1 reports a number near `i64::MAX` if there is no limit.
const UNLIMITED_BYTES: u64 = 1 << 60;
/// The limit is polled, because the kernel does not report that a process was moved to another
/// group, or that the machine's memory has changed.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryLimit {
    /// The lowest limit of the process's control group and its visible ancestors.
    group: Option<u64>,
    /// The total memory of the machine.
    machine: Option<u64>,
}

impl MemoryLimit {
    /// Returns the current limit. A file that is missing or that this process may not read sets no
    /// limit.
    ///
    /// # Errors
    /// A file cannot be read now, for example because no descriptor is left.
    pub fn detect() -> io::Result<Self> {
        Self::read(Path::new("/proc"), Path::new("/sys/fs/cgroup"))
    }

    fn read(proc: &Path, mount: &Path) -> io::Result<Self> {
        let mut lowest = UNLIMITED_BYTES;
        let groups = read_if_visible(&proc.join("self/cgroup"))?;
        for line in groups.lines() {
            // A line has the form `id:controllers:group`. With cgroup v2 it names no controllers.
            let Some((_, rest)) = line.split_once(':') else {
                continue;
            };
            let Some((controllers, group)) = rest.split_once(':') else {
                continue;
            };
            let (root, files): (_, &[_]) = match controllers {
                "" => (mount.to_owned(), &["memory.max", "memory.high"]),
                _ if controllers.split(',').any(|name| name == "memory") => {
                    (mount.join("memory"), &["memory.limit_in_bytes"])
                }
                _ => continue,
            };

            // The limits of all ancestors apply too. In a container, the group itself can be
            // mounted as the root, which is the last of these ancestors.
            for ancestor in Path::new(group.trim_start_matches('/')).ancestors() {
                for file in files {
                    let text = read_if_visible(&root.join(ancestor).join(file))?;
                    lowest = lowest.min(text.trim().parse().unwrap_or(UNLIMITED_BYTES));
                }
            }
        }

        Ok(Self {
            group: (lowest < UNLIMITED_BYTES).then_some(lowest),
            machine: parse_total_memory(&read_if_visible(&proc.join("meminfo"))?),
        })
    }

    /// Returns the lower one of the group's limit and the machine's memory, or none if neither is
    /// known.
    pub fn bytes(self) -> Option<u64> {
        self.group.into_iter().chain(self.machine).min()
    }

    /// Returns the memory budget for the requests of a member or a proxy. The messages that this
    /// budget has let in may use a third of it, which is as much as fits into the queue of writes.
    /// So many simultaneous writes wait for this budget, instead of being rejected by that queue.
    pub fn request_bytes(self) -> usize {
        3 * self.write_queue_bytes()
    }

    fn write_queue_bytes(self) -> usize {
        (self.bytes().unwrap_or(u64::MAX) / 8).clamp(32 << 20, 256 << 20) as usize
    }

    /// Waits until the limit differs from this one, and returns it.
    pub async fn wait_changed(self) -> Self {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if let Ok(limit) = Self::detect()
                && limit != self
            {
                return limit;
            }
        }
    }

    /// Returns the size of a cache under this limit. Without a limit of the control group, the
    /// caches do not grow beyond their defaults even on a large machine, because their memory is
    /// always in use, and the machine's memory is not meant for this process alone.
    fn cache_bytes(self, size: CacheSize) -> usize {
        let limit = self
            .group
            .unwrap_or(USUAL_LIMIT_BYTES)
            .min(self.machine.unwrap_or(u64::MAX))
            .clamp(MIN_LIMIT_BYTES, MAX_LIMIT_BYTES);
        match size {
            CacheSize::Fixed(bytes) => bytes,
            CacheSize::Proportional(bytes) => (bytes as u64 * limit / USUAL_LIMIT_BYTES) as usize,
        }
    }
}

/// Returns the content of a file, or an empty text if the file is missing or may not be read.
fn read_if_visible(path: &Path) -> io::Result<String> {
    use io::ErrorKind::{NotFound, PermissionDenied};
    match std::fs::read_to_string(path) {
        Err(error) if matches!(error.kind(), NotFound | PermissionDenied) => Ok(String::new()),
        result => result,
    }
}

fn parse_total_memory(meminfo: &str) -> Option<u64> {
    let total = meminfo
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = total.strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1 << 10)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CacheSize {
    /// A flag has set the size.
    Fixed(usize),
    /// The size follows the limit. The number is the size for a limit of 1 GiB.
    Proportional(usize),
}

/// Divides the memory limit between the parts of a member. A size that a flag has set does not
/// follow the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryBudget {
    pub limit: MemoryLimit,
    /// --value-cache-bytes.
    pub value_cache: CacheSize,
    /// --engine-memory-bytes.
    pub engine: CacheSize,
    /// --response-memory-bytes, or none if that size follows the limit.
    pub responses: Option<u64>,
}

impl MemoryBudget {
    pub fn store_sizes(&self) -> MemorySizes {
        MemorySizes {
            value_cache_bytes: self.limit.cache_bytes(self.value_cache),
            engine_bytes: self.limit.cache_bytes(self.engine),
            pending_bytes: self.write_queue_bytes(),
        }
    }

    /// Returns the memory for unsent responses.
    pub fn response_bytes(&self) -> u64 {
        self.responses
            .unwrap_or((self.limit_bytes() / 4).clamp(32 << 20, 1 << 30))
    }

    /// Returns the maximum memory for one response. The largest message of gRPC needs 4 GiB while
    /// it is built.
    pub fn max_response_bytes(&self) -> u64 {
        (self.limit_bytes() / 3 * 2).min(4 << 30)
    }

    /// Returns how many bytes of writes may wait for the log. The same number of bytes may wait for
    /// the engine.
    pub fn write_queue_bytes(&self) -> usize {
        self.limit.write_queue_bytes()
    }

    fn limit_bytes(&self) -> u64 {
        self.limit.bytes().unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn try_read(groups: &str, files: &[(&str, &str)]) -> io::Result<MemoryLimit> {
        let mount = tempfile::tempdir().unwrap();
        for (path, content) in files.iter().chain(&[("self/cgroup", groups)]) {
            let path = mount.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{content}\n")).unwrap();
        }
        MemoryLimit::read(mount.path(), mount.path())
    }

    fn read(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        try_read(groups, files).unwrap().bytes()
    }

    #[test]
    fn finds_the_lowest_limit_in_both_versions_of_control_groups() {
        let nested = [
            ("a/memory.max", "5000"),
            ("a/b/memory.max", "max"),
            ("a/b/memory.high", "6000"),
            ("a/c/memory.high", "4000"),
            ("c/memory.max", "1"),
        ];
        assert_eq!(read("0::/a/b\n", &nested), Some(5000));
        assert_eq!(read("0::/a/c/d\n", &nested), Some(4000));
        assert_eq!(read("0::/\n", &[("memory.max", "7000")]), Some(7000));
        assert_eq!(read("0::/\n", &[("memory.max", "max")]), None);
        let container = "5:cpu:/x\n4:memory:/kubepods/pod/container\n0::/\n";
        let v1 = |limit| read(container, &[("memory/memory.limit_in_bytes", limit)]);
        assert_eq!((v1("9000"), v1("9223372036854771712")), (Some(9000), None));
        assert_eq!(read("", &[]), None);
        let machine = ("meminfo", "MemTotal:      4 kB\nMemFree:       1 kB");
        assert_eq!(
            read("0::/\n", &[machine, ("memory.max", "7000")]),
            Some(4096)
        );
    }

    #[test]
    fn a_failed_read_does_not_lift_the_limit() {
        assert!(try_read("0::/\n", &[("memory.max/in-a-directory", "")]).is_err());
    }

    #[test]
    fn the_sizes_follow_the_limit_within_bounds_unless_they_are_set() {
        let mib = |group: Option<u64>, machine: u64| {
            let mut budget = MemoryBudget {
                limit: MemoryLimit {
                    group: group.map(|mib| mib << 20),
                    machine: Some(machine << 20),
                },
                value_cache: CacheSize::Fixed(7),
                engine: CacheSize::Proportional(64 << 20),
                responses: Some(8),
            };
            let store = budget.store_sizes();
            assert_eq!((store.value_cache_bytes, budget.response_bytes()), (7, 8));
            budget.responses = None;
            [
                store.engine_bytes as u64,
                budget.response_bytes(),
                store.pending_bytes as u64,
            ]
            .map(|bytes| bytes >> 20)
        };
        assert_eq!(mib(None, 65536), [64, 1024, 256]);
        assert_eq!(mib(None, 2048), [64, 512, 256]);
        assert_eq!(mib(None, 512), [32, 128, 64]);
        assert_eq!(mib(Some(100), 65536), [16, 32, 32]);
        assert_eq!(mib(Some(1024), 65536), [64, 256, 128]);
        assert_eq!(mib(Some(65536), 1024), [64, 256, 128]);
        assert_eq!(mib(Some(65536), 65536), [256, 1024, 256]);
    }
}
