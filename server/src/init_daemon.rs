//! Notifies systemd over the socket in `NOTIFY_SOCKET`. A member sends one notification when it
//! serves requests, and another kind while its start takes long, as during an import or a repair.
//!
//! The notification of readiness follows `notifySystemd` in etcd's `server/etcdmain/main.go`.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

const READY: &[u8] = b"READY=1";
/// This message lets systemd wait for another minute. The number is in microseconds.
const STILL_STARTING: &[u8] = b"EXTEND_TIMEOUT_USEC=60000000";

/// Tells the init daemon that the member is ready. Without an init daemon, this only writes the log
/// lines. A member calls it after logging `ready to serve client requests`.
pub fn notify_ready() {
    tracing::info!("notifying init daemon");
    match notify(READY) {
        Ok(()) => tracing::info!("successfully notified init daemon"),
        Err(error) => tracing::error!(%error, "failed to notify systemd for readiness"),
    }
}

/// Keeps systemd from stopping a member that is still starting. The caller must repeat this at
/// least once a minute.
pub fn notify_still_starting() {
    if let Err(error) = notify(STILL_STARTING) {
        tracing::debug!(%error, "cannot notify systemd that the member is still starting");
    }
}

fn notify(state: &[u8]) -> io::Result<()> {
    let socket = std::env::var_os("NOTIFY_SOCKET").filter(|path| !path.is_empty());
    socket.map_or(Ok(()), |path| send(&path, state))
}

/// Sends one message. A `path` of the form `@name` is an abstract socket, and anything else is a
/// file.
fn send(path: &OsStr, state: &[u8]) -> io::Result<()> {
    let address = match path.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(path)?,
    };
    UnixDatagram::unbound()?
        .send_to_addr(state, &address)
        .map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn received(socket: &UnixDatagram) -> Vec<u8> {
        let mut buffer = [0; 64];
        let length = socket.recv(&mut buffer).expect("received");
        buffer[..length].to_vec()
    }

    #[test]
    fn systemd_is_notified_through_a_socket_file() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("notify");
        let socket = UnixDatagram::bind(&path).expect("bound");
        send(path.as_os_str(), READY).expect("sent");
        assert_eq!(received(&socket), READY);
    }

    #[test]
    fn systemd_is_notified_through_an_abstract_socket() {
        let name = format!("metastore-test-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name).expect("an address");
        let socket = UnixDatagram::bind_addr(&address).expect("bound");
        send(OsStr::new(&format!("@{name}")), READY).expect("sent");
        assert_eq!(received(&socket), READY);
    }
}
