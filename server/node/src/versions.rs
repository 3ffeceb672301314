//! The versions that a member reports to clients and to other members, and the type with which it
//! compares them for the cluster version and for downgrades.

use std::fmt;

use metastore_state_machine::StateView;

/// The versions of this server. Clients parse them, so each must be a plain semantic version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versions {
    /// The etcd release whose API this server implements.
    pub server: String,
    /// The version of MetaStore.
    pub metastore: String,
}

impl Versions {
    /// Returns the version that a cluster has if all its members run this binary: major and minor
    /// of the server version.
    pub fn cluster_version(&self) -> String {
        Version::read(&self.server).unwrap_or_default().to_string()
    }
}

/// The part of a version that members must agree on: major and minor. It is displayed with the
/// patch number 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    major: u32,
    minor: u32,
}

impl Version {
    /// Parses `major.minor.patch`, optionally followed by a pre-release.
    pub fn read(text: &str) -> Option<Self> {
        let numbers = text.split(['-', '+']).next()?;
        let mut numbers = numbers.split('.').map(|number| number.parse().ok());
        let version = Self {
            major: numbers.next()??,
            minor: numbers.next()??,
        };
        let _patch: u32 = numbers.next()??;
        numbers.next().is_none().then_some(version)
    }

    /// Returns the cluster version, or `None` if none is set yet.
    pub(crate) fn of_cluster(view: &StateView) -> Option<Self> {
        Self::read(view.members().cluster_version()?)
    }

    /// Returns the previous minor version, the only one to which a cluster can be downgraded.
    pub(crate) fn previous_minor(self) -> Option<Self> {
        let minor = self.minor.checked_sub(1)?;
        Some(Self { minor, ..self })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.0", self.major, self.minor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_version_has_no_patch() {
        let versions = Versions {
            server: "3.7.5".into(),
            metastore: "0.1.0".into(),
        };
        assert_eq!(versions.cluster_version(), "3.7.0");
    }

    #[test]
    fn reads_versions_with_three_numbers() {
        let read = |text| Version::read(text).map(|version| version.to_string());
        assert_eq!(read("3.10.2-rc.1").as_deref(), Some("3.10.0"));
        for text in ["3.7", "3.7.0.0", "v3.7.0", "3.x.0", ""] {
            assert_eq!(read(text), None, "{text}");
        }
        let previous_minor = |text| Version::read(text).and_then(Version::previous_minor);
        assert_eq!(previous_minor("3.7.5"), Version::read("3.6.0"));
        assert_eq!(previous_minor("4.0.0"), None);
    }
}
