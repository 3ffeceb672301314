//! What a load runs on.

use crate::cluster::{Cluster, Programs};

/// The share of each load: 1.0 is the full size.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scale(pub(crate) f64);

impl Scale {
    pub(crate) fn of(self, total: u64) -> u64 {
        ((total as f64 * self.0) as u64).max(100)
    }
}

/// The environment of a load.
pub(crate) struct Bench<'a> {
    pub(crate) programs: &'a Programs,
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) scale: Scale,
    pub(crate) runtime: &'a tokio::runtime::Runtime,
}
