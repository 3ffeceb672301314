//! Defines how keys are grouped by their prefix, and the types that say how much of the store a
//! group or a key uses. The index counts the usage, and quotas and usage reports read it.

/// Maximum number of groups. Further ones are counted together.
pub const MAX_GROUPS: usize = 4096;
/// Maximum length of a group's prefix. The longest names of Kubernetes resources fit.
pub(crate) const MAX_PREFIX_BYTES: usize = 384;
/// The default prefix of kube-apiserver.
const REGISTRY: &[u8] = b"/registry/";

/// How keys are grouped. A segment of a key ends with a slash, and a leading slash belongs to the
/// first one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grouping {
    /// Keys below `/registry/` are grouped by their Kubernetes resource, and other keys by this
    /// number of segments. If the prefix has several segments and the last one is an API group, the
    /// resource after it belongs to the prefix, too, as in `/registry/example.com/widgets/`.
    Resources(usize),
    /// All keys are grouped by this number of segments.
    Segments(usize),
}

impl Default for Grouping {
    fn default() -> Self {
        Self::Resources(1)
    }
}

impl Grouping {
    /// Returns the prefix of a key's group. If the key has too few segments, the prefix consists of
    /// those that it has.
    pub fn prefix(self, key: &[u8]) -> &[u8] {
        self.split(key).0
    }

    /// Returns the prefix of a key's group, and whether all keys with this prefix are in the group.
    /// They are not if the key has too few segments, because longer keys then form groups of their
    /// own.
    pub(crate) fn split(self, key: &[u8]) -> (&[u8], bool) {
        let key = &key[..key.len().min(MAX_PREFIX_BYTES)];
        let (depth, has_resources) = match self {
            Self::Resources(_) if key.starts_with(REGISTRY) => (2, true),
            Self::Resources(depth) => (depth, depth > 1),
            Self::Segments(depth) => (depth, false),
        };

        let mut end = 0;
        let mut remaining = depth;
        let mut may_extend = has_resources;
        while remaining > 0 {
            // The search skips the first byte of the key, because a leading slash ends no segment.
            let start = end.max(1).min(key.len());
            let Some(length) = key[start..].iter().position(|byte| *byte == b'/') else {
                return (&key[..end], false);
            };
            let segment = &key[start..start + length];
            end = start + length + 1;
            remaining -= 1;

            // The resource is in the next segment if this one is an API group, whose name has a
            // dot. The same holds for `services/`, below which Services and Endpoints are stored.
            if remaining == 0 && may_extend && (segment.contains(&b'.') || segment == b"services") {
                remaining = 1;
                may_extend = false;
            }
        }
        // With the depth 0 the prefix is empty, and keys below `/registry/` may still be in other
        // groups.
        (&key[..end], depth > 0)
    }
}

/// What some keys use. Sizes are those that count towards the quota.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Number of existing keys.
    pub keys: u64,
    /// Size of the current revisions.
    pub bytes: u64,
    /// Size of the old revisions and deletions.
    pub history_bytes: u64,
    /// Number of puts and deleted keys.
    pub writes: u64,
}

impl Usage {
    pub fn total_bytes(&self) -> u64 {
        self.bytes + self.history_bytes
    }
}

impl std::ops::AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.keys += other.keys;
        self.bytes += other.bytes;
        self.history_bytes += other.history_bytes;
        self.writes += other.writes;
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// `None` for the sum of the groups beyond [`MAX_GROUPS`].
    pub prefix: Option<Box<[u8]>>,
    pub usage: Usage,
}

/// A key and its usage, in which `writes` is the number of its revisions that are not compacted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyUsage {
    pub key: Box<[u8]>,
    pub usage: Usage,
}

/// How a put would change the current data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Growth {
    /// Number of created keys.
    pub keys: u64,
    /// By how much the current revisions get larger; 0 if they do not.
    pub bytes: u64,
}

impl std::ops::AddAssign for Growth {
    fn add_assign(&mut self, other: Self) {
        self.keys += other.keys;
        self.bytes += other.bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_grouped_by_resource_or_by_segments() {
        use Grouping::{Resources, Segments};
        for (grouping, key, prefix) in [
            (
                Resources(1),
                "/registry/pods/default/web",
                "/registry/pods/",
            ),
            (
                Resources(0),
                "/registry/a.io/widgets/b.c/d",
                "/registry/a.io/widgets/",
            ),
            (
                Resources(1),
                "/registry/services/specs/x/y",
                "/registry/services/specs/",
            ),
            (Resources(1), "/registry/health", "/registry/"),
            (Resources(1), "compact_rev_key", ""),
            (Resources(1), "/kubernetes.io/pods/x", "/kubernetes.io/"),
            (
                Resources(2),
                "/tenant/a.io/widgets/x",
                "/tenant/a.io/widgets/",
            ),
            (Resources(1), "locks/a/b", "locks/"),
            (Resources(0), "/private/x", ""),
            (
                Segments(3),
                "/registry/pods/default/web",
                "/registry/pods/default/",
            ),
            (Segments(2), "/registry/a.io/widgets/x", "/registry/a.io/"),
            (Segments(9), "/a//b", "/a//"),
            (Segments(1), "/", ""),
            (Segments(1), "", ""),
        ] {
            assert_eq!(grouping.prefix(key.as_bytes()), prefix.as_bytes(), "{key}");
        }
        let long = format!("/a/{}/b", "x".repeat(MAX_PREFIX_BYTES));
        assert_eq!(Segments(2).prefix(long.as_bytes()), b"/a/");
    }
}
