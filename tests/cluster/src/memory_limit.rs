//! A control group with a memory limit, like that of a container.

use std::ops::Deref;

use anyhow::Result;

use crate::control_group::ControlGroup;

pub struct MemoryLimit(ControlGroup);

impl MemoryLimit {
    /// Creates a control group with a memory limit in MiB and without swap.
    pub fn new(mebibytes: u64) -> Result<Self> {
        let group = ControlGroup::new("memory")?;
        let bytes = (mebibytes << 20).to_string();
        let (memory, swap, swap_bytes) = if group.has("memory.max") {
            ("memory.max", "memory.swap.max", "0")
        } else {
            (
                "memory.limit_in_bytes",
                "memory.memsw.limit_in_bytes",
                &*bytes,
            )
        };
        group.set(memory, &bytes)?;
        // Without swap accounting, the file is missing.
        if group.has(swap) {
            group.set(swap, swap_bytes)?;
        }
        Ok(Self(group))
    }
}

impl Deref for MemoryLimit {
    type Target = ControlGroup;

    fn deref(&self) -> &ControlGroup {
        &self.0
    }
}
