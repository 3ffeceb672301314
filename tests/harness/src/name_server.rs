//! A DNS server for tests on a loopback address, and commands that let binaries use only this server.
//!
//! Port 53 and a mount namespace with another `/etc/resolv.conf` need privileges, which [`in_network_namespace`] gives
//! to the test of an ordinary user.

use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use simple_dns::rdata::{A, RData, SRV};
use simple_dns::{CLASS, Name, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};
use tempfile::TempDir;

use crate::ports::Port;

/// Runs a binary with the files of a directory mounted over those in `/etc`.
const REPLACE: &str = r#"
for file in "$0"/*; do
  ! [ -e "/etc/${file##*/}" ] || mount --bind "$file" "/etc/${file##*/}" || exit 1
done
exec "$@"
"#;

/// Runs a binary after it has enabled the loopback interface. An ordinary user's `PATH` can lack the directory of `ip`.
const ENABLE_LOOPBACK: &str = r#"PATH="$PATH:/usr/sbin:/sbin" ip link set lo up && exec "$0" "$@""#;
/// The variable that is set for a test in its namespaces.
const IN_NAMESPACE: &str = "METASTORE_TEST_IN_NAMESPACE";

/// Runs the body of the calling test in a new process, as root of a user namespace whose network has only loopback.
#[allow(clippy::print_stdout)]
pub fn in_network_namespace(body: impl FnOnce() -> Result<()>) -> Result<()> {
    if env::var_os(IN_NAMESPACE).is_some() {
        return body();
    }
    let thread = std::thread::current();
    let test = thread.name().context("the name of the test")?;
    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "--net"])
        .args(["sh", "-c", ENABLE_LOOPBACK])
        .arg(env::current_exe()?)
        .args(["--exact", "--include-ignored", "--color=never"])
        .args(["--show-output", test])
        .env(IN_NAMESPACE, "1")
        .stderr(Stdio::inherit())
        .output()
        .context("starting unshare (util-linux)")?;
    let report = String::from_utf8_lossy(&output.stdout);
    ensure!(
        report.contains("running 1 test"),
        "{test} did not run; it needs unprivileged user namespaces and ip (iproute2)\n{report}"
    );
    ensure!(output.status.success(), "{report}");
    for result in report.lines().filter(|line| line.starts_with("soak: ")) {
        println!("{result}");
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameServerFault {
    /// The server responds that no name exists.
    NoNames,
    /// The server does not respond.
    Silent,
}

/// A running server. Dropping it stops it.
pub struct NameServer {
    address: Ipv4Addr,
    etc: TempDir,
    stop: Arc<AtomicBool>,
    fault: Arc<OnceLock<NameServerFault>>,
    thread: Option<JoinHandle<()>>,
    _number: Port,
}

/// An SRV record: the name of the service, host and port.
type ServiceRecord = (String, String, u16);

impl NameServer {
    /// Serves the SRV records, and 127.0.0.1 for each of their hosts.
    pub fn start(records: &[(&str, &str, u16)]) -> Result<Self> {
        let number = Port::reserve()?;
        let [high, low] = number.number().to_be_bytes();
        let address = Ipv4Addr::new(127, 53, high, low);
        let socket = UdpSocket::bind((address, 53));
        let socket = socket
            .with_context(|| format!("port 53 of {address}, which needs in_network_namespace"))?;
        let etc = tempfile::tempdir().context("a directory")?;
        fs::write(
            etc.path().join("resolv.conf"),
            format!("nameserver {address}\n"),
        )?;
        // Otherwise the C library can use a system service that has read the original file.
        fs::write(etc.path().join("nsswitch.conf"), "hosts: files dns\n")?;
        let to_owned_record = |(name, host, port): &(&str, &str, u16)| {
            ((*name).to_owned(), (*host).to_owned(), *port)
        };
        let records: Vec<ServiceRecord> = records.iter().map(to_owned_record).collect();
        let stop = Arc::new(AtomicBool::new(false));
        let fault = Arc::new(OnceLock::new());
        let (stopped, failed) = (stop.clone(), fault.clone());
        let thread = std::thread::spawn(move || serve(&socket, &records, &stopped, &failed));
        Ok(Self {
            address,
            etc,
            stop,
            fault,
            thread: Some(thread),
            _number: number,
        })
    }

    /// Lets the binaries that use this server ask `second` if it does not respond.
    pub fn set_fallback(&self, second: &Self) -> Result<()> {
        let servers = format!(
            "nameserver {}\nnameserver {}\n",
            self.address, second.address
        );
        Ok(fs::write(self.etc().join("resolv.conf"), servers)?)
    }

    /// Replaces `/etc/hosts` for the binaries that use this server.
    pub fn set_hosts_file(&self, text: &str) -> Result<()> {
        Ok(fs::write(self.etc().join("hosts"), text)?)
    }

    /// Lets the server fail from now on. Only the first call has an effect.
    pub fn fail(&self, fault: NameServerFault) {
        self.fault.get_or_init(|| fault);
    }

    /// Files that replace those in `/etc` for members that use only this name server.
    pub(crate) fn etc(&self) -> &Path {
        self.etc.path()
    }

    /// Returns a command that runs `binary` with this name server.
    pub fn command(&self, binary: &Path) -> Command {
        with_etc(self.etc(), binary)
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // Any datagram wakes the thread.
        let sent = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))
            .and_then(|socket| socket.send_to(&[0], (self.address, 53)));
        if let (Ok(_), Some(thread)) = (sent, self.thread.take()) {
            let _ = thread.join();
        }
    }
}

/// Returns a command that runs `binary` with the files of a directory mounted over those in `/etc`.
pub(crate) fn with_etc(directory: &Path, binary: &Path) -> Command {
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "sh", "-c", REPLACE])
        .arg(directory)
        .arg(binary);
    command
}

fn serve(
    socket: &UdpSocket,
    records: &[ServiceRecord],
    stop: &AtomicBool,
    fault: &OnceLock<NameServerFault>,
) {
    let mut request = [0; 1500];
    while let Ok((length, from)) = socket.recv_from(&mut request) {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let records = match fault.get() {
            None => records,
            Some(NameServerFault::NoNames) => &[],
            Some(NameServerFault::Silent) => continue,
        };
        if let Some(response) = respond(&request[..length], records) {
            // The client can have closed its socket.
            let _ = socket.send_to(&response, from);
        }
    }
}

fn respond(request: &[u8], services: &[ServiceRecord]) -> Option<Vec<u8>> {
    let request = Packet::parse(request).ok()?;
    let query = request.questions.first()?;
    let name = query.qname.to_string().to_ascii_lowercase();
    let is_host = services.iter().any(|(_, host, _)| *host == name);
    let matching = services.iter().filter(|(service, ..)| *service == name);
    let srv = |(_, host, port): &ServiceRecord| {
        RData::SRV(SRV {
            priority: 0,
            weight: 0,
            port: *port,
            target: Name::new_unchecked(host).into_owned(),
        })
    };
    let srv_records: Vec<RData<'_>> = matching.map(srv).collect();
    let mut reply = Packet::new_reply(request.id());
    reply.set_flags(PacketFlag::RECURSION_AVAILABLE | PacketFlag::AUTHORITATIVE_ANSWER);
    reply.questions = request.questions.clone();
    if !is_host && srv_records.is_empty() {
        *reply.rcode_mut() = RCODE::NameError;
    }
    let data = match query.qtype {
        QTYPE::TYPE(TYPE::SRV) => srv_records,
        QTYPE::TYPE(TYPE::A) if is_host => vec![RData::A(A {
            address: Ipv4Addr::LOCALHOST.into(),
        })],
        _ => Vec::new(),
    };
    let record = |data| ResourceRecord::new(query.qname.clone(), CLASS::IN, 60, data);
    reply.answers = data.into_iter().map(record).collect();
    reply.build_bytes_vec_compressed().ok()
}
