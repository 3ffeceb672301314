//! The binary `metastore-volume`. It runs in the two init containers of a member's pod, and keeps
//! the member from starting on a volume that is not meant for it. Its commands are:
//!
//! - `look VOLUME REPORT` writes `used <member ID>`, `blank <volume ID>` or `copied <host>` into
//!   the file REPORT.
//! - `wait VOLUME ASSIGNED` exits when VOLUME contains a member's data, or when the file ASSIGNED
//!   has the volume's ID.
//! - `forget VOLUME` deletes the data that in-place restores have replaced. This command is for
//!   users.
//!
//! If the environment variables `POD_NAME` and `HALTED` are equal, `wait` does not exit: a user
//! wants to inspect the volume while no member runs.
//!
//! If the environment variable `INCARNATION` has a number, `look` first switches the volume to the
//! data of that incarnation.
//!
//! An empty volume gets a random ID, which is stored on it in the file `VOLUME`. The operator
//! assigns a member's identity to this ID. So no other volume can use the identity, and neither can
//! this volume after its content was deleted. A volume with a member's data needs no assignment, so
//! pods restart even if no operator runs.
//!
//! If the data on the volume was made for a pod with another DNS name, `look` reports that name,
//! and `wait` does not exit.
//!
//! If the file with the member's identity is corrupt, both commands exit with the same code as a
//! member with corrupt data, and the operator replaces the volume.
//!
//! The binary only reads and writes files: the kubelet copies REPORT into the pod's status, and an
//! annotation of the pod into ASSIGNED.

mod address;
mod files;
mod incarnation;

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread::sleep;
use std::time::Duration;

use signal_hook::consts::SIGTERM;
use signal_hook::flag::register_conditional_shutdown;

use files::{IDENTITY, VOLUME_ID_FILE, with_path, write_durably};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Exit code of a process that SIGTERM has terminated, as a shell reports it.
const EXIT_SIGTERM: i32 = 143;

const USAGE: &str = "usage: metastore-volume look VOLUME REPORT
       metastore-volume wait VOLUME ASSIGNED
       metastore-volume forget VOLUME";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let command: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let result = match command[..] {
        ["look", volume, report] => inspect_volume(Path::new(volume), Path::new(report)),
        ["wait", volume, assigned] => wait_for_assignment(Path::new(volume), Path::new(assigned)),
        ["forget", volume] => incarnation::delete_former_data(Path::new(volume)),
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };

    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("metastore-volume: {error}");
            // `InvalidData` means that a file on the volume is corrupt, such as that with the
            // member's identity.
            match error.kind() {
                io::ErrorKind::InvalidData => {
                    ExitCode::from(metastore_proto::exit::DATA_CORRUPT_CODE)
                }
                _ => ExitCode::FAILURE,
            }
        }
    }
}

/// Runs the command `look`.
fn inspect_volume(volume: &Path, report: &Path) -> io::Result<()> {
    let incarnation = std::env::var("INCARNATION").unwrap_or_default();
    if !incarnation.is_empty() {
        let incarnation = incarnation.parse::<i64>().map_err(io::Error::other)?;
        incarnation::switch_data(volume, incarnation)?;
    }

    let state = match member(volume)? {
        Some(member) => inspect_data(volume, &member),
        None => {
            address::record_host(volume)?;
            format!("blank {}", id(volume)?)
        }
    };
    fs::write(report, state).map_err(|error| with_path(report, &error))
}

/// Returns the report about a volume with a member's data. Unless the volume is a copy, this also
/// records on it that it belongs to this pod.
fn inspect_data(volume: &Path, member: &str) -> String {
    if let Some(host) = address::original_host(volume) {
        return format!("copied {host}");
    }
    // A failure is only logged, so that a member starts on a full disk, too.
    if let Err(error) = address::record_host(volume) {
        eprintln!("metastore-volume: {error}; the next pod tries again");
    }
    format!("used {member}")
}

/// Runs the command `wait`.
fn wait_for_assignment(volume: &Path, assigned: &Path) -> io::Result<()> {
    // The kernel ignores SIGTERM for the first process of a container unless a handler is
    // registered.
    // The flag is always true, so SIGTERM always ends the process.
    let is_enabled = Arc::new(AtomicBool::new(true));
    register_conditional_shutdown(SIGTERM, EXIT_SIGTERM, is_enabled)?;

    if is_halted() {
        eprintln!("this member is halted: its volume is {}", volume.display());
        wait_for_sigterm();
    }

    if member(volume)?.is_some() {
        if let Some(host) = address::original_host(volume) {
            eprintln!(
                "this volume was made for {host}: its member would join the original cluster, and does not start"
            );
            wait_for_sigterm();
        }
        return Ok(());
    }

    let id = id(volume)?;
    eprintln!("volume {id} is blank: waiting until the operator assigns it to a member");
    loop {
        match fs::read_to_string(assigned) {
            Ok(text) if text.trim() == id => return Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(with_path(assigned, &error));
            }
            _ => sleep(POLL_INTERVAL),
        }
    }
}

fn wait_for_sigterm() -> ! {
    loop {
        sleep(POLL_INTERVAL);
    }
}

/// Returns whether an annotation names this pod as halted.
fn is_halted() -> bool {
    let name = |variable| std::env::var(variable).unwrap_or_default();
    let halted = name("HALTED");
    !halted.is_empty() && halted == name("POD_NAME")
}

/// Returns the ID of the member whose data is on a volume, as 16 hexadecimal digits; `None` if the
/// volume has no member's data.
fn member(volume: &Path) -> io::Result<Option<String>> {
    let path = volume.join(IDENTITY);
    let text = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => text.map_err(|error| with_path(&path, &error))?,
    };

    let identity: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    let id = identity["member_id"]
        .as_str()
        .and_then(|id| u64::from_str_radix(id, 16).ok());
    let corrupt = io::Error::new(io::ErrorKind::InvalidData, "no member id");
    let id = id.ok_or_else(|| with_path(&path, &corrupt))?;
    Ok(Some(format!("{id:016x}")))
}

/// Returns the volume's own ID, and generates it if it is missing.
fn id(volume: &Path) -> io::Result<String> {
    let path = volume.join(VOLUME_ID_FILE);
    match fs::read_to_string(&path) {
        Ok(id) => return Ok(id.trim().to_owned()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(with_path(&path, &error));
        }
        Err(_) => {}
    }

    let mut random = [0; 8];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    let id = format!("{:016x}", u64::from_le_bytes(random));
    write_durably(volume, &path, &id).map_err(|error| with_path(&path, &error))?;
    Ok(id)
}
