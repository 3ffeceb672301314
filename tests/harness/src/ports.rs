//! Loopback ports that are reserved for one test.
//!
//! The ports are below the kernel's ephemeral range, so that no outgoing connection can use one before the member
//! listens. A lock file reserves a port until the [`Port`] is dropped.

use std::fs::{self, File, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::{Context, Result, bail};

const FIRST: u16 = 12_000;
const COUNT: u16 = 18_000;

static NEXT: AtomicU16 = AtomicU16::new(0);

/// A port of 127.0.0.1, which is reserved until this value is dropped.
#[derive(Debug)]
pub struct Port {
    number: u16,
    _lock: File,
}

impl Port {
    /// Reserves a port on which no process listens and that no other test on this machine has reserved.
    pub fn reserve() -> Result<Self> {
        let directory = std::env::temp_dir().join("metastore-test-ports");
        fs::create_dir_all(&directory).context("the folder of port locks")?;
        // Tests of all users share the directory. Only its owner can change the mode, and has done so.
        let _ = fs::set_permissions(&directory, Permissions::from_mode(0o1777));
        let start = (std::process::id() % u32::from(COUNT)) as u16;
        for _ in 0..COUNT {
            let step = NEXT.fetch_add(1, Ordering::Relaxed);
            let number = FIRST
                + (u32::from(start) * 7 + u32::from(step)).rem_euclid(u32::from(COUNT)) as u16;
            let path = directory.join(number.to_string());
            // The file of another user cannot be written, but it can be locked.
            let lock = File::create(&path).or_else(|_| File::open(&path));
            let lock = lock.context("a port's lock file")?;
            if lock.try_lock().is_ok() && TcpListener::bind(("127.0.0.1", number)).is_ok() {
                return Ok(Self {
                    number,
                    _lock: lock,
                });
            }
        }
        bail!("no free port between {FIRST} and {}", FIRST + COUNT)
    }

    /// Returns the port number.
    pub fn number(&self) -> u16 {
        self.number
    }
}
