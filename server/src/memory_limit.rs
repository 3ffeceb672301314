//! The memory limit of this process, from its control group, and the sizes that follow from it.

use std::path::Path;

/// The limit for which the defaults of the flags are made.
const USUAL_LIMIT_BYTES: u64 = 1 << 30;
/// The caches follow the limit within these bounds.
const MIN_LIMIT_BYTES: u64 = 256 << 20;
const MAX_LIMIT_BYTES: u64 = 4 << 30;
/// cgroup v1 reports a number near `i64::MAX` if there is no limit.
const UNLIMITED_BYTES: u64 = 1 << 60;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryLimit(pub Option<u64>);

impl MemoryLimit {
    /// Returns the lowest limit of the process's control group and its visible parents.
    pub fn detect() -> Self {
        let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        Self::read(&groups, Path::new("/sys/fs/cgroup"))
    }

    fn read(groups: &str, mount: &Path) -> Self {
        let limits = groups.lines().filter_map(|line| {
            let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
            let (root, file) = match controllers {
                "" => (mount.to_owned(), "memory.max"),
                _ if controllers.split(',').any(|name| name == "memory") => {
                    (mount.join("memory"), "memory.limit_in_bytes")
                }
                _ => return None,
            };
            // In a container the group can be mounted as the root, which is the last of its ancestors.
            let ancestors = Path::new(group.trim_start_matches('/')).ancestors();
            let read = |group| {
                std::fs::read_to_string(root.join(group).join(file))
                    .ok()?
                    .trim()
                    .parse::<u64>()
                    .ok()
            };
            ancestors.filter_map(read).min()
        });
        Self(limits.min().filter(|limit| *limit < UNLIMITED_BYTES))
    }

    /// Returns the size of a cache that has `usual_bytes` with a limit of 1 GiB, and without a limit.
    pub fn cache_bytes(self, usual_bytes: usize) -> usize {
        let limit = self
            .0
            .unwrap_or(USUAL_LIMIT_BYTES)
            .clamp(MIN_LIMIT_BYTES, MAX_LIMIT_BYTES);
        (usual_bytes as u64 * limit / USUAL_LIMIT_BYTES) as usize
    }

    /// Returns the memory for unsent responses.
    pub fn response_bytes(self) -> u64 {
        (self.0.unwrap_or(u64::MAX) / 4).clamp(32 << 20, 1 << 30)
    }

    /// Returns the maximum memory for one response. The largest message of gRPC needs 4 GiB while it is built.
    pub fn max_response_bytes(self) -> u64 {
        (self.0.unwrap_or(u64::MAX) / 3 * 2).min(4 << 30)
    }

    /// Returns the size of the writes that may wait for the log, and also of those that may wait for the engine.
    pub fn write_queue_bytes(self) -> usize {
        (self.0.unwrap_or(u64::MAX) / 8).clamp(32 << 20, 256 << 20) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (path, content) in files {
            let path = mount.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{content}\n")).unwrap();
        }
        MemoryLimit::read(groups, mount.path()).0
    }

    #[test]
    fn finds_the_lowest_limit_in_both_versions_of_control_groups() {
        let nested = [
            ("a/memory.max", "5000"),
            ("a/b/memory.max", "max"),
            ("c/memory.max", "1"),
        ];
        assert_eq!(read("0::/a/b\n", &nested), Some(5000));
        assert_eq!(read("0::/\n", &[("memory.max", "7000")]), Some(7000));
        assert_eq!(read("0::/\n", &[("memory.max", "max")]), None);
        let container = "5:cpu:/x\n4:memory:/kubepods/pod/container\n0::/\n";
        let v1 = |limit| read(container, &[("memory/memory.limit_in_bytes", limit)]);
        assert_eq!((v1("9000"), v1("9223372036854771712")), (Some(9000), None));
        assert_eq!(read("", &[]), None);
    }

    #[test]
    fn the_sizes_follow_the_limit_within_bounds() {
        let mib = |limit: Option<u64>| {
            let limit = MemoryLimit(limit.map(|mib| mib << 20));
            [
                limit.cache_bytes(64 << 20) as u64,
                limit.response_bytes(),
                limit.write_queue_bytes() as u64,
            ]
            .map(|bytes| bytes >> 20)
        };
        assert_eq!(mib(None), [64, 1024, 256]);
        assert_eq!(mib(Some(100)), [16, 32, 32]);
        assert_eq!(mib(Some(1024)), [64, 256, 128]);
        assert_eq!(mib(Some(65536)), [256, 1024, 256]);
    }
}
