//! Earlier releases, whose binaries and charts `run.sh` builds and packs.

use anyhow::{Context as _, Result};

use crate::helm::install_or_upgrade;

/// A released commit, by its first seven digits.
#[derive(Clone, Copy)]
pub struct Release(pub &'static str);

impl Release {
    /// Returns the version under which `run.sh` packs its images.
    pub fn version(self) -> Result<String> {
        self.variable("VERSION")
    }

    /// Installs its operator and its CRDs, and waits until the operator runs.
    pub fn install_operator(self) -> Result<()> {
        let tag = format!("--set=image.tag={}", self.version()?);
        install_or_upgrade("install", &self.variable("CHART")?, &[&tag])
    }

    fn variable(self, name: &str) -> Result<String> {
        let variable = format!("E2E_{name}_{}", self.0);
        let value = std::env::var(&variable);
        value.with_context(|| format!("{variable} is not set: start this case by run.sh"))
    }
}
