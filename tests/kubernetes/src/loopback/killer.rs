//! Kills a client between a write and its answer. The requests go through `kubectl proxy`, so that
//! a relay sees them in plain text.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{sleep, spawn};
use std::time::Duration;

use anyhow::{Result, ensure};

use super::process::{Process, free_port};
use crate::{SHORT_TIMEOUT, wait_until};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Killer {
    _proxy: Process,
    port: u16,
    log: PathBuf,
}

pub(super) struct Relay<'a> {
    killer: &'a Killer,
    listener: TcpListener,
}

impl Killer {
    pub(super) fn start(kubeconfig: &Path, directory: &Path) -> Result<Self> {
        let port = free_port()?;
        let mut command = Command::new("kubectl");
        command.args(["proxy", &format!("--port={port}"), "--kubeconfig"]);
        let mut proxy = Process::start(command.arg(kubeconfig), &directory.join("proxy.log"))?;
        wait_until("kubectl proxy", SHORT_TIMEOUT, || {
            proxy.check()?;
            Ok(proxy.log().contains("Starting to serve").then_some(()))
        })?;
        Ok(Self {
            _proxy: proxy,
            port,
            log: directory.join("killed.log"),
        })
    }

    pub(super) fn relay(&self) -> Result<Relay<'_>> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        listener.set_nonblocking(true)?;
        Ok(Relay {
            killer: self,
            listener,
        })
    }
}

impl Relay<'_> {
    pub(super) fn url(&self) -> Result<String> {
        Ok(format!("http://{}", self.listener.local_addr()?))
    }

    /// Returns whether the client was killed, and fails if it does.
    pub(super) fn kill_after_a_write(&self, client: &mut Command) -> Result<bool> {
        let log = std::fs::File::create(&self.killer.log)?;
        client.stdin(Stdio::null());
        let mut client = client.stdout(log.try_clone()?).stderr(log).spawn()?;
        let has_written = Arc::new(AtomicBool::new(false));
        loop {
            if let Ok((connection, _)) = self.listener.accept() {
                let server = TcpStream::connect(("127.0.0.1", self.killer.port))?;
                forward(connection, server, has_written.clone())?;
            }
            if has_written.load(Ordering::SeqCst) {
                client.kill()?;
                client.wait()?;
                return Ok(true);
            }
            if let Some(status) = client.try_wait()? {
                let output = std::fs::read_to_string(&self.killer.log)?;
                ensure!(status.success(), "{output}");
                return Ok(false);
            }
            sleep(POLL_INTERVAL);
        }
    }
}

/// Forwards both directions, except for the answer to a successful write.
fn forward(client: TcpStream, server: TcpStream, has_written: Arc<AtomicBool>) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let is_writing = Arc::new(AtomicBool::new(false));

    let requests = is_writing.clone();
    let from_client = client.try_clone()?;
    let to_server = server.try_clone()?;
    spawn(move || {
        copy_while(from_client, &to_server, |bytes| {
            requests.store(!bytes.starts_with(b"GET "), Ordering::SeqCst);
            true
        })?;
        to_server.shutdown(Shutdown::Both)
    });

    spawn(move || {
        copy_while(server, &client, |bytes| {
            let is_fatal = is_writing.load(Ordering::SeqCst) && bytes.starts_with(b"HTTP/1.1 2");
            has_written.fetch_or(is_fatal, Ordering::SeqCst);
            !is_fatal
        })
    });
    Ok(())
}

fn copy_while(
    mut from: TcpStream,
    mut to: &TcpStream,
    inspect: impl Fn(&[u8]) -> bool,
) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 16];
    loop {
        let length = from.read(&mut buffer)?;
        if length == 0 || !inspect(&buffer[..length]) {
            return Ok(());
        }
        to.write_all(&buffer[..length])?;
    }
}
