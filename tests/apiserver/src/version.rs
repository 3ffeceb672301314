//! Versions of Kubernetes.

use std::fmt;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use metastore_harness::cache_directory;

/// A minor version of Kubernetes that `tests/apiserver/build.sh` builds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// 1.34, which lists in pages.
    V1_34,
    /// 1.37, which lists through RangeStream.
    V1_37,
    /// A release candidate of 1.38, which also answers a GET from its cache. It runs only if it is selected.
    V1_38,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::V1_34 => "1.34",
            Self::V1_37 => "1.37",
            Self::V1_38 => "1.38",
        })
    }
}

impl Version {
    pub const ALL: [Self; 3] = [Self::V1_34, Self::V1_37, Self::V1_38];

    /// Whether recursive lists of the store are streamed (gate `EtcdRangeStream`).
    pub fn streams_lists(self) -> bool {
        self != Self::V1_34
    }

    pub fn named(name: &str) -> Result<Self> {
        Self::ALL
            .into_iter()
            .find(|version| version.to_string() == name)
            .with_context(|| format!("no Kubernetes {name} here; there are 1.34, 1.37 and 1.38"))
    }

    /// Returns the path of `kube-apiserver` or `kubectl` of this version, or an error with instructions if it was not
    /// built.
    pub fn binary(self, name: &str) -> Result<PathBuf> {
        let path = cache_directory()?
            .join("kubernetes")
            .join(self.to_string())
            .join(name);
        if !path.is_file() {
            bail!(
                "no {}: run tests/apiserver/build.sh {self} first",
                path.display()
            );
        }
        Ok(path)
    }
}
