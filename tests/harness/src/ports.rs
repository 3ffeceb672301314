//! Loopback ports that are reserved for one test.
//!
//! The ports are below the kernel's ephemeral range, so that no outgoing connection can use one before the member
//! listens. A lock file reserves a port until the [`Port`] is dropped.

use std::fs::{self, File, Permissions};
use std::io;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::{Context, Result, bail};
use tokio::net::TcpSocket;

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
        fs::create_dir_all(&directory).context("the directory of port locks")?;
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
            if lock.try_lock().is_ok() && probe(number).is_ok() {
                return Ok(Self {
                    number,
                    _lock: lock,
                });
            }
        }
        bail!("no free port between {FIRST} and {}", FIRST + COUNT)
    }

    pub fn number(&self) -> u16 {
        self.number
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.number)
    }
}

/// Binds a socket to the port, which fails if a process listens there.
///
/// A child process that another thread is starting holds a copy of the socket until it executes its binary. The socket
/// does not listen, so that this copy cannot keep a listener from the port.
fn probe(number: u16) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, number).into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_probe_detects_a_listener_and_does_not_prevent_one() -> Result<()> {
        let port = Port::reserve()?;
        let _inherited = probe(port.number())?;
        let _listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port.number()))?;
        let error = probe(port.number()).expect_err("a process listens");
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        Ok(())
    }
}
